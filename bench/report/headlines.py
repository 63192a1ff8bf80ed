"""The README's table: a few rows of the report, including some where a rival wins. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from bench.report import page
from bench.report.figure import Measured


@dataclass(frozen=True, slots=True)
class Headline:
    case: str
    words: str = ""
    """They choose the first row of the case that has them in its text or in its rival's name."""
    with_note: bool = False

    def line(self, cases: Mapping[str, Measured]) -> str:
        for row in cases[self.case].rows if self.case in cases else ():
            if self.words in row.case or self.words in row.beside:
                text = f"{row.case} ({row.note})" if self.with_note and row.note else row.case
                ours, theirs = page.shown(row.ours, row.unit), page.shown(row.theirs, row.unit)
                return f"| {text} | {ours} | {row.beside}: {theirs} |"
        return f"| `{self.case}` | not measured | |"


HEADLINES = (
    Headline("swarm", "libtorrent"),
    Headline("swarm-32", "libtorrent"),
    Headline("failed-leader", "killed"),
    Headline("failed-leader", "silent"),
    Headline("step", with_note=True),
    Headline("mirror", "through the mirror"),
    Headline("writes", "idle"),
    Headline("large-file", "curl"),
)


def section(cases: Mapping[str, Measured]) -> str:
    """The table, between the markers of :mod:`page`."""
    head = "| case | tracker-raft | compared with |", "|---|--:|---|"
    table = "\n".join((*head, *(one.line(cases) for one in HEADLINES)))
    return "\n\n".join((page.BEGIN, table, page.END))
