"""Fits the names and tables of ``top`` to the width of the screen. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.printing import aligned

NAME_CHARS_MIN = 20
Stats = Mapping[str, Any]


def named_table(
    titles: Sequence[str], names: Iterable[str], rows: Iterable[Sequence[object]], columns: int
) -> list[str]:
    """The lines of a table of figures, with names that are cut to fit."""
    figures, _ = aligned(titles[1:], rows, columns)
    width = max(columns - max(map(len, figures)) - 2, NAME_CHARS_MIN)
    first = [titles[0], *(_cut(shown(name), width) for name in names)]
    width = max(map(len, first))
    return [f"{name:<{width}}  {rest}" for name, rest in zip(first, figures, strict=True)]


def _cut(text: str, width: int) -> str:
    """Shorten a name to ``width`` by cutting out its middle, which tells less than its end."""
    if len(text) <= width:
        return text
    kept = width - 1
    return f"{text[: kept - kept // 2]}…{text[-(kept // 2) :]}"


def cut_at_end(text: str, width: int) -> str:
    """``text`` escaped, and cut at its end."""
    text = shown(text)
    return text if len(text) <= width else f"{text[: width - 1]}…"
