"""The report as text: the tables of ``docs/performance.md``, and their plot. Pure."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from html import escape

from bench.report.figure import Measured, Row

BEGIN, END = "<!-- python -m bench report: begin -->", "<!-- python -m bench report: end -->"
PLOT = "pictures/performance.svg"
ROW_PX, LABELS_PX, HALF_PX = 36, 480, 190
OCTAVES = 5
"""The plot reaches from 1/32 to 32."""
FIRST = "The library at a glance"
GLANCE = {
    "failed-leader": (0, 2, 3),
    "writes": (0, 1),
    "idle": (1,),
    "store": (0, 2, 7),
    "large-file": (0,),
    "small-file": (0,),
    "many-files": (0,),
    "edit": (4, 3),
    "edit-100000": (3,),
    "edit-live": (0,),
    "edit-update": (3,),
    "watches": (0,),
    "tagged": (0,),
    "wide-memory": (0,),
}
"""The cases of the first table, each with the positions of the rows that the page shows."""
FOR_TUNING = "cpu", "lock", "lock-shard", "model-5-core", "model-16-core", "edit-large"
"""The cases that the page does not show."""
GROUPS = {
    FIRST: tuple(GLANCE),
    "A hanging disk": ("hanging-disk",),
    "A store inside a service": ("store-20000",),
    "One download": ("capped-flows", "far-seeder", "memory", "send"),
    "New versions": ("step", "deltas", "data-set"),
    "Fleets": (
        *("swarm", "swarm-16", "swarm-16-slow", "swarm-32"),
        *("first-push", "turn", "lost-copy", "sick-host"),
    ),
    "Two zones": ("zones", "zones-trunk"),
    "A model on fast links": ("model-5", "model-9", "model-16", "model-16-shard", "model-32"),
    "Busy fleets": ("names-40", "names-400", "hosts-40", "hosts-100", "hosts-200"),
    "Thousands of played hosts, which move no files": ("played-10000", "played-3000"),
    "Mirrors": ("mirror", "image-fleet", "image-requests", "image-alone", "image-memory"),
}
"""The headings of the page, and the cases under each."""
OTHERS = "Other cases"
CEILINGS = (
    "Each ceiling is one GiB divided by the measured seconds; no transfer was timed at that rate. "
    "The ceilings of cores add up. The interpreter lock limits one process, however many cores it "
    "has. Disks, memory bandwidth and contention for the lock can set lower limits."
)


def shown(value: float, unit: str) -> str:
    if unit == "s" and value < 1:
        value, unit = 1000 * value, "ms"
    text = f"{value:,.0f} {unit}" if value >= 100 else f"{value:.3g} {unit}"
    return "1 copy" if text == "1 copies" else text


def grouped(cases: Mapping[str, Measured]) -> dict[str, dict[str, Measured]]:
    """The cases under each heading that has any."""
    left = {name: one for name, one in cases.items() if name not in FOR_TUNING}
    for name in GLANCE.keys() & left.keys():
        rows = left[name].rows
        left[name] = replace(left[name], rows=[rows[at] for at in GLANCE[name] if at < len(rows)])
    groups = {
        heading: {name: left.pop(name) for name in names if name in left}
        for heading, names in GROUPS.items()
    }
    return {heading: own for heading, own in {**groups, OTHERS: left}.items() if own}


def rows_of(cases: Mapping[str, Measured]) -> list[Row]:
    """The rows of the first table."""
    return [row for one in grouped(cases).get(FIRST, {}).values() for row in one.rows]


def line(row: Row, release: str = "") -> str:
    case = f"{row.case} ({row.note})" if row.note else row.case
    ours, theirs = shown(row.ours, row.unit), shown(row.theirs, row.unit)
    cells = case, ours, row.beside, theirs, f"**{row.ratio:.2f}**", str(row.rounds)
    return f"| {' | '.join(cells)} |" + (f" {release} |" if release else "")


def table(cases: Mapping[str, Measured], *, with_release: bool = False) -> list[str]:
    title, rule = (" release |", "---|") if with_release else ("", "")
    lines = [
        f"| case | ours | compared with | theirs | ratio | rounds |{title}",
        f"|---|--:|---|--:|--:|--:|{rule}",
    ]
    for one in cases.values():
        lines += [line(row, one.release if with_release else "") for row in one.rows]
    return lines


def provenance(cases: Mapping[str, Measured]) -> str:
    """Names the release and the machine. If there are several, it lists the cases of each."""
    names: dict[str, list[str]] = {}
    for name, one in cases.items():
        names.setdefault(f"{one.release} on {one.machine}", []).append(f"`{name}`")
    if len(names) == 1:
        return f"Measured with release {next(iter(names))}."
    items = (f"- Release {setting}: {', '.join(own)}." for setting, own in names.items())
    return "\n".join(("The rows come from different releases or machines:", "", *items))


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
    return ["## Ceilings (computed)", "\n".join((*head, *lines)), CEILINGS]


def section(cases: Mapping[str, Measured]) -> str:
    """What stands between :data:`BEGIN` and :data:`END`."""
    parts = []
    for heading, own in grouped(cases).items():
        is_mixed = len({one.release for one in own.values()}) > 1
        parts += [f"## {heading}", "\n".join(table(own, with_release=is_mixed)), provenance(own)]
        if heading == FIRST:
            parts.append(f"![These ratios as bars, on a logarithmic scale.]({PLOT})")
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
        octaves = min(OCTAVES, math.log2(max(one.ratio, 2**-OCTAVES)))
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
