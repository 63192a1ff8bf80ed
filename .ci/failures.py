"""Prints the failures in JUnit files of pytest, each with its message, in a few lines."""

# ruff: noqa: T201

import re
import sys
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree

LINES_IN_ALL = 16
SHOWN = 12
WIDTH = 200
RAISED = re.compile(r"^(?:E|\s*\|)[E\s|]*\s(assert .*|[\w.]+(?:Error|Warning|Group)\b.*)$", re.M)
"""Also in the output of an inner pytest, and in a group of exceptions."""
PLACE = re.compile(r"^(\S+\.py:\d+): \w+$", re.M)


def lines_of(failure: ElementTree.Element) -> tuple[str, ...]:
    """The first line of the message, where it was raised, other exceptions, then the rest."""
    text = failure.text or ""
    message = failure.get("message", "").splitlines()
    lines = [*message[:1], *PLACE.findall(text)[-1:], *RAISED.findall(text), *message[1:]]
    return tuple(dict.fromkeys(line.strip()[:WIDTH] for line in lines if line.strip()))


def main(paths: list[str]) -> None:
    tests = defaultdict(list)
    for path in map(Path, paths):
        if not path.exists():
            print(f"{path.name} is missing: pytest ended without a report")
            continue
        for case in ElementTree.parse(path).iter("testcase"):
            for failure in (*case.iter("failure"), *case.iter("error")):
                tests[lines_of(failure)].append(f"{case.get('classname')}::{case.get('name')}")
    for lines, (first, *others) in [*tests.items()][:SHOWN]:
        print(f"* {first}" + f" and {len(others)} more" * bool(others))
        for line in lines[: max(2, LINES_IN_ALL // len(tests))]:
            print(f"    {line}")
    if len(tests) > SHOWN:
        print(f"* and {len(tests) - SHOWN} other messages")


if __name__ == "__main__":
    main(sys.argv[1:])
