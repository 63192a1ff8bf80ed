"""The report as text: the table of ``docs/performance.md``, and its plot. Pure."""

from __future__ import annotations

import math
import statistics
from collections.abc import Mapping, Sequence
from html import escape
from typing import Any

from bench.report.figure import Figure

BEGIN, END = "<!-- python -m bench report: begin -->", "<!-- python -m bench report: end -->"
PLOT = "pictures/performance.svg"
ROW_PX, LABELS_PX, HALF_PX = 36, 440, 190
OCTAVES = 5
"""The plot reaches from 1/32 to 32."""


def _shown(values: Sequence[float], unit: str) -> str:
    value = statistics.median(values)
    if unit == "s" and value < 1:
        value, unit = 1000 * value, "ms"
    return f"{value:,.0f} {unit}" if value >= 100 else f"{value:.3g} {unit}"


def table(figures: Sequence[Figure]) -> list[str]:
    rows = ["| case | ours | beside | theirs | ratio | rounds |", "|---|--:|---|--:|--:|--:|"]
    for one in figures:
        case = f"{one.case} ({one.note})" if one.note else one.case
        ours, theirs = _shown(one.ours, one.unit), _shown(one.theirs, one.unit)
        rows.append(
            f"| {case} | {ours} | {one.beside} | {theirs} | **{one.ratio:.2f}** | {len(one.ours)} |"
        )
    return rows


def section(
    figures: Sequence[Figure], machine: Mapping[str, Any], absent: Mapping[str, str]
) -> str:
    """What stands between :data:`BEGIN` and :data:`END`."""
    where = (
        f"One run on {machine['cores']} cores ({machine['cpu']}), Linux {machine['kernel']}, "
        f"Python {machine['python']}."
    )
    lacking = [f"Not measured: {name} ({why})." for name, why in absent.items()]
    picture = f"![The ratios of the table as bars, on a logarithmic scale.]({PLOT})"
    return "\n\n".join((BEGIN, where, "\n".join(table(figures)), *lacking, picture, END))


def replaced(page: str, new_section: str) -> str:
    before, begin, rest = page.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not (begin and end):
        raise ValueError(f"the page lacks {BEGIN} or {END}")
    return before + new_section + after


def plot(figures: Sequence[Figure]) -> str:
    """Bars from a ratio of 1, as SVG."""
    middle, bottom = LABELS_PX + HALF_PX + 40, ROW_PX * len(figures) + 30
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {middle + HALF_PX + 50} {bottom}" '
        f'font-family="sans-serif" font-size="13">',
        '<rect width="100%" height="100%" fill="white"/>',
        f'<text x="{middle - 8}" y="18" text-anchor="end">ours is less</text>',
        f'<text x="{middle + 8}" y="18">ours is more</text>',
    ]
    for row, one in enumerate(figures):
        y = 30 + row * ROW_PX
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
