"""Prints the slowest files in each JUnit file of pytest, with the seconds of all their tests."""

# ruff: noqa: T201

import sys
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

SHOWN = 8


def main(paths: list[str]) -> None:
    for path in filter(Path.exists, map(Path, paths)):
        milliseconds = Counter[str]()
        for case in ElementTree.parse(path).iter("testcase"):
            module = case.get("classname", "").partition(".Test")[0]
            milliseconds[module] += round(1000 * float(case.get("time", 0)))
        print(f"+ the slowest files of {path.stem}")
        for module, total in milliseconds.most_common(SHOWN):
            print(f"{total / 1000:6.0f} s  {module.replace('.', '/')}.py")


if __name__ == "__main__":
    main(sys.argv[1:])
