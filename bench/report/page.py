"""The report as text: the table of ``docs/performance.md``, and its plot. Pure."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from html import escape

from bench.report.figure import Measured, Row

BEGIN, END = "<!-- python -m bench report: begin -->", "<!-- python -m bench report: end -->"
PLOT = "pictures/performance.svg"
ROW_PX, LABELS_PX, HALF_PX = 36, 480, 190
OCTAVES = 5
"""The plot reaches from 1/32 to 32."""
CEILINGS = (
    "Each ceiling is one GiB divided by the measured seconds; no transfer was timed at that rate. "
    "The ceilings of cores add up. The interpreter lock limits one process, however many cores it "
    "has. Disks, memory bandwidth and contention for the lock can set lower limits."
)


def shown(value: float, unit: str) -> str:
    if unit == "s" and value < 1:
        value, unit = 1000 * value, "ms"
    return f"{value:,.0f} {unit}" if value >= 100 else f"{value:.3g} {unit}"


def rows_of(cases: Mapping[str, Measured]) -> list[Row]:
    return [row for measured in cases.values() for row in measured.rows]


def line(row: Row, release: str) -> str:
    case = f"{row.case} ({row.note})" if row.note else row.case
    ours, theirs = shown(row.ours, row.unit), shown(row.theirs, row.unit)
    cells = case, ours, row.beside, theirs, f"**{row.ratio:.2f}**", str(row.rounds), release
    return f"| {' | '.join(cells)} |"


def table(cases: Mapping[str, Measured]) -> list[str]:
    return [
        "| case | ours | compared with | theirs | ratio | rounds | release |",
        "|---|--:|---|--:|--:|--:|---|",
        *(line(row, one.release) for one in cases.values() for row in one.rows),
    ]


def ceilings(rows: Sequence[Row]) -> list[str]:
    """The paragraphs on the rates that follow from costs per GiB; none without such costs."""
    lines = []
    for row in rows:
        if row.limit:
            rate = 2**30 / 1e9 / row.ours
            cost = shown(row.ours, row.unit)
            lines.append(f"| {row.limit} | {cost} | {rate:.2f} GB/s | {8 * rate:.1f} Gbit/s |")
    if not lines:
        return []
    head = "| limit | measured | computed ceiling | as a link |", "|---|--:|--:|--:|"
    return ["### Ceilings (computed)", "\n".join((*head, *lines)), CEILINGS]


def section(cases: Mapping[str, Measured]) -> str:
    """What stands between :data:`BEGIN` and :data:`END`."""
    names: dict[str, list[str]] = {}
    for name, one in cases.items():
        names.setdefault(f"Release {one.release} on {one.machine}", []).append(f"`{name}`")
    where = "\n".join(f"- {setting}: {', '.join(own)}." for setting, own in names.items())
    picture = f"![The ratios of the table as bars, on a logarithmic scale.]({PLOT})"
    parts = "\n".join(table(cases)), where, picture, *ceilings(rows_of(cases))
    return "\n\n".join((BEGIN, *parts, END))


def replaced(page: str, new_section: str) -> str:
    before, begin, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not (begin and end):
        raise ValueError(f"the page lacks {BEGIN} or {END}")
    return before + new_section + after


def plot(rows: Sequence[Row]) -> str:
    """Bars from a ratio of 1, as SVG."""
    middle, bottom = LABELS_PX + HALF_PX + 40, ROW_PX * len(rows) + 30
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {middle + HALF_PX + 50} {bottom}" '
        f'font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="{middle - 8}" y="18" text-anchor="end">ours is less</text>',
        f'<text x="{middle + 8}" y="18">ours is more</text>',
    ]
    for number, one in enumerate(rows):
        y = 30 + number * ROW_PX
        octaves = max(-OCTAVES, min(OCTAVES, math.log2(one.ratio)))
        tip = middle + round(octaves * HALF_PX / OCTAVES)
        colour, anchor, gap = ("#2a7f62", "end", -6) if tip < middle else ("#b5552d", "start", 6)
        case, beside = (escape(text.replace("`", "")) for text in (one.case, one.beside))
        parts += [
            f'<text x="8" y="{y + 14}">{case}</text>',
            f'<text x="8" y="{y + 29}" fill="#666" font-size="11">beside {beside}</text>',
            f'<rect x="{min(middle, tip)}" y="{y + 8}" width="{abs(tip - middle)}" height="18" '
            f'fill="{colour}"/>',
            f'<text x="{tip + gap}" y="{y + 22}" text-anchor="{anchor}">{one.ratio:.2f}</text>',
        ]
    parts.append(f'<path d="M{middle} 4V{bottom}" stroke="#222"/></svg>')
    return "\n".join(parts) + "\n"
