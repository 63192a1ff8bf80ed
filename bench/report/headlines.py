"""The README's table: a few rows of the report, including some where a rival wins. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from bench.report import page
from bench.report.figure import Measured


@dataclass(frozen=True, slots=True)
class Headline:
    """One row of a case, in words for a reader who has not seen the other rows."""

    case: str
    position: int
    """The row's place in its case, from 0. So the row's own words may change."""
    text: str

    def line(self, cases: Mapping[str, Measured]) -> str:
        rows = cases[self.case].rows if self.case in cases else ()
        if self.position >= len(rows):
            return f"| {self.text} | not measured | | |"
        row = rows[self.position]
        ours, theirs = page.shown(row.ours, row.unit), page.shown(row.theirs, row.unit)
        return f"| {self.text} | {ours} | {row.beside}: {theirs} | {row.ratio:.2f} |"


RESUME = "writes resume after the trackers' leader"
HEADLINES = (
    Headline("failed-leader", 0, f"{RESUME} is killed"),
    Headline("failed-leader", 3, f"{RESUME} hangs, both at an election time-out of 50 ms"),
    Headline("writes", 0, "three trackers store one write on their disks"),
    Headline("idle", 1, "the memory of three idle trackers"),
    Headline("swarm", 1, "a file of 100 MB reaches 8 machines with uplinks of 40 Mbit/s"),
    Headline("swarm-32", 1, "a file of 40 MB reaches 32 machines with uplinks of 10 Mbit/s"),
    Headline("large-file", 0, "one machine downloads a file of 1 GiB from another"),
    Headline("edit", 4, "an edit of 1 of 10,000 shared files reaches a colleague"),
    Headline("edit", 3, "the CPU time for that edit"),
)


def _releases(cases: Mapping[str, Measured]) -> str:
    releases = {cases[one.case].release for one in HEADLINES if one.case in cases}
    if len(releases) > 1:
        return f"The rows were measured with the releases {', '.join(sorted(releases))}."
    return "".join(f"The rows were measured with release {one}." for one in releases)


def section(cases: Mapping[str, Measured]) -> str:
    """The table and the releases that it shows, between the markers of :mod:`page`."""
    head = "| case | tracker-raft | compared with | ratio |", "|---|--:|---|--:|"
    table = "\n".join((*head, *(one.line(cases) for one in HEADLINES)))
    return "\n\n".join((page.BEGIN, table, _releases(cases), page.END))
