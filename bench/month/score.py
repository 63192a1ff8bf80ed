"""Counts what went wrong in a month, and compares a status with the servers' answers. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any


class Fault(StrEnum):
    GOOD_FAILED = "good releases or rollbacks that failed"
    COMMAND = "operator's commands"
    EXCUSED = "operator's commands after a server died in its turn"
    CALLED_GOOD = "broken versions called good"
    UNTRUE = "untrue statuses"
    STOPPED = "runs that could not go on"


@dataclass
class Score:
    good: int = 0
    broken: dict[int, int] = field(default_factory=dict)
    """The number of hosts that each broken version has reached."""
    faults: list[tuple[Fault, str]] = field(default_factory=list)

    @property
    def reach(self) -> int:
        return max(self.broken.values(), default=0)

    @property
    def meets_goal(self) -> bool:
        return self.reach <= 1 and all(fault is Fault.EXCUSED for fault, _ in self.faults)

    def figures(self) -> dict[str, int]:
        found = [fault for fault, _ in self.faults]
        return {
            "good releases": self.good,
            "broken releases": len(self.broken),
            "most hosts that one broken version reached": self.reach,
            **{fault.value: found.count(fault) for fault in Fault},
        }


def untruths(status: Mapping[str, Any], answers: Mapping[str, int]) -> Iterator[str]:
    """Compare the output of ``rollout --json`` with the version that each host answers with."""
    rows = {row["host"]: row for row in status["hosts"] if row["state"] != "gone"}
    for host in sorted(answers.keys() - rows.keys()):
        yield f"{host} answers, but is gone or not listed"
    for host, row in rows.items():
        shown = f"{row['presence']!r} at v{row['runs']}{', down' if row['down'] else ''}"
        if host not in answers:
            if row["presence"] not in ("", "absent"):
                yield f"{host} has no server, but is shown as {shown}"
        elif (row["presence"], row["runs"], row["down"]) != ("serving", answers[host], False):
            yield f"{host} answers v{answers[host]}, but is shown as {shown}"
