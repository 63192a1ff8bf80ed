"""The report of a run under faults: one HTML file that needs nothing else. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from html import escape
from math import ceil
from typing import Final

from tracker_raft.support.output.escape import shown
from tracker_raft.testing.campaign import CampaignRun
from tracker_raft.testing.evidence import Finding, Outage, outages
from tracker_raft.testing.linearizability import FaultInterval, TimedOperation
from tracker_raft.testing.resources import RESOURCES, Usage, columns, peaks
from tracker_raft.testing.schedule import STOPPING

WIDTH: Final = 1040
GUTTER: Final = 78
CHART: Final = 190
"""The height of the chart. Like the other sizes here, it is in pixels."""
LANE: Final = 22
COLUMNS_MAX: Final = 480
TICKS: Final = 8
CHAR: Final = 6.4
LANES: Final = {
    "processes": ("kill", "pause", "restart", "rolling"),
    "network": ("isolate", "bridge", "mute", "delay", "loss"),
    "disks": ("slow", "hanging", "full", "failing", "flip", "lose"),
    "clocks": ("drift",),
    "members": ("add", "replace"),
    "agents": ("agent", "store"),
}
"""The rows of the fault timeline, each with the words that select it. The last word of a fault's
name decides, or else the first."""

STYLE: Final = """
:root{color-scheme:light dark;--paper:#fff;--card:#f6f8fa;--ink:#1f2328;--soft:#59636e;
--line:#d9dee3;--area:#1a7f5a;--fault:#d98e1b;--stop:#c9372c;--good:#1a7f5a;--bad:#c01c28}
@media (prefers-color-scheme:dark){:root{--paper:#0d1117;--card:#161b22;--ink:#e6edf3;
--soft:#9198a1;--line:#30363d;--area:#3fb68b;--fault:#e3a13a;--stop:#f0695e;--good:#4cc38a;--bad:#ff7b72}}
*{box-sizing:border-box}
body{margin:0;background:var(--paper);color:var(--ink);
font:15px/1.5 system-ui,"Segoe UI",Helvetica,Arial,sans-serif}
main{max-width:1104px;margin:0 auto;padding:40px 32px 64px}
h1{font-size:30px;line-height:1.2;margin:0 0 6px;letter-spacing:-.01em}
h2{font-size:18px;margin:40px 0 12px}
.good{color:var(--good)}.bad{color:var(--bad)}.soft{color:var(--soft)}
.counts{display:flex;flex-wrap:wrap;gap:12px;margin:28px 0 8px;padding:0}
.counts div{flex:1 1 150px;background:var(--card);border:1px solid var(--line);border-radius:8px;
padding:12px 16px}
.counts b{display:block;font-size:24px;line-height:1.25;font-variant-numeric:tabular-nums}
.counts span{color:var(--soft);font-size:13px}
table{border-collapse:collapse;width:100%}
th{text-align:left;font-weight:600;color:var(--soft);font-size:13px}
td,th{padding:8px 14px 8px 0;border-bottom:1px solid var(--line);vertical-align:top}
td.n,th.n{text-align:right;font-variant-numeric:tabular-nums;white-space:nowrap}
td.mark{width:28px;font-weight:700}
pre{background:var(--card);border:1px solid var(--line);border-radius:8px;padding:14px 16px;
overflow:auto;font:13px/1.5 ui-monospace,SFMono-Regular,Menlo,Consolas,"DejaVu Sans Mono",monospace;
white-space:pre-wrap}
figure{margin:0;overflow-x:auto}svg{display:block;width:100%;min-width:720px;height:auto}
svg text{font:12px system-ui,"Segoe UI",Helvetica,Arial,sans-serif;fill:var(--soft)}
svg .name{fill:var(--ink);font-size:11px}svg .took{font-size:11px}
svg .grid{stroke:var(--line)}svg .area{fill:var(--area);fill-opacity:.28}
svg .edge{fill:none;stroke:var(--area);stroke-width:1.5}
svg .band{fill:var(--fault);fill-opacity:.13}svg .band.stop{fill:var(--stop);fill-opacity:.16}
svg .bar{fill:var(--fault);fill-opacity:.45}svg .bar.stop{fill:var(--stop);fill-opacity:.5}
.key i{display:inline-block;width:12px;height:12px;border-radius:3px;margin:0 6px 0 18px;
vertical-align:-1px;opacity:.5}.key i:first-child{margin-left:0}
@media (max-width:700px){main{padding:24px 16px}table{display:block;overflow-x:auto}}
"""


def report(run: CampaignRun, findings: Sequence[Finding]) -> str:
    """Return the HTML report of a run. ``findings`` is the result of
    :func:`~tracker_raft.testing.evidence.judge`."""
    broken = [finding for finding in findings if not finding.kept]
    verdict = (
        f'<span class="bad">{len(broken)} of {len(findings)} promises broken</span>'
        if broken
        else f'<span class="good">All {len(findings)} promises kept</span>'
    )
    operations = list(run.history)
    found = outages(run.history)
    title = f"Chaos run {run.plan.seed}"
    return "".join(
        [
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width,initial-scale=1">',
            f"<title>{title}: {'failed' if broken else 'passed'}</title><style>{STYLE}</style>",
            f"</head><body><main><h1>{verdict}</h1>",
            f'<div class="soft">{title} of tracker-raft {escape(run.software)}, begun ',
            f"{escape(run.began.replace('T', ' ').removesuffix('+00:00'))} UTC</div>",
            _counts(run, operations, found),
            "<h2>Acknowledged operations a second</h2><figure>",
            _Timeline(operations, found).svg(),
            "</figure>",
            _key(run.history.faults),
            "<h2>What was promised, and what was found</h2>",
            _promises(findings),
            "<h2>Faults</h2>",
            _faults(found),
            "<h2>The largest tracker</h2><figure>",
            _resources(run.evidence.samples),
            "</figure>",
            f"<h2>Repeat it</h2><pre>{escape(run.plan.command)}</pre>",
            '<p class="soft">The seed fixes the order of the faults and how long each lasts. How ',
            "they meet with operations is up to the machine.</p></main></body></html>\n",
        ]
    )


def _text(value: object) -> str:
    return escape(shown(value))


def _counts(run: CampaignRun, operations: Sequence[TimedOperation], found: Sequence[Outage]) -> str:
    answered = sum(one.returned is not None for one in operations)
    worst = max((one.counted_s for one in found), default=0.0)
    rows = [
        (f"{run.plan.nodes}", "trackers"),
        (f"{run.plan.minutes:g} min", "under load and faults"),
        (f"{len(found)}", "fault" if len(found) == 1 else "faults"),
        (f"{answered:,}", "operations acknowledged"),
        (f"{len(operations) - answered + len(run.evidence.refused):,}", "failed or unknown"),
        (f"{worst:.2f} s", "longest recovery"),
    ]
    cells = "".join(f"<div><b>{value}</b><span>{name}</span></div>" for value, name in rows)
    return f'<div class="counts">{cells}</div>'


def _promises(findings: Iterable[Finding]) -> str:
    """Return the HTML table of the promises, with the broken ones first."""
    rows = []
    for one in sorted(findings, key=lambda one: one.kept):
        first, _, more = one.found.partition("\n")
        mark = '<td class="mark good">✓' if one.kept else '<td class="mark bad">✗'
        rest = f"<pre>{escape(more)}</pre>" if more else ""
        rows.append(
            f"<tr>{mark}</td><td>{escape(one.promise)}</td>"
            f'<td class="soft">{_text(first)}{rest}</td></tr>'
        )
    return f"<table>{''.join(rows)}</table>"


def _faults(found: Iterable[Outage]) -> str:
    """Return the HTML table of the faults and their outages. It has one row for each kind, because
    a long run has hundreds."""
    found = list(found)
    times = Counter(one.fault.name for one in found)
    head = (
        '<tr><th>fault</th><th class="n">times</th><th class="n">longest time without a write</th>'
        '<th class="n">longest recovery</th></tr>'
    )
    rows = []
    for name, count in sorted(times.items()):
        same = [one for one in found if one.fault.name == name]
        whole, counted = (max(map(key, same)) for key in (_longest, _counted))
        rows.append(
            f'<tr><td>{_text(name)}</td><td class="n">{count}</td><td class="n">{whole:.2f} s</td>'
            f'<td class="n">{counted:.2f} s</td></tr>'
        )
    return f"<table>{head}{''.join(rows)}</table>"


def _longest(outage: Outage) -> float:
    return outage.longest_s


def _counted(outage: Outage) -> float:
    return outage.counted_s


def _resources(samples: Sequence[Usage]) -> str:
    """Return an SVG with one small chart for each resource, which shows the highest use of any
    tracker over time."""
    width, height, gap = WIDTH / len(RESOURCES), 56, 20
    end_s = max([1.0, *(sample.at_s for sample in samples)])
    column_s = max(1.0, end_s / 200)
    last, peak, parts = ceil(end_s / column_s), peaks(samples), []
    for at, resource in enumerate(RESOURCES):
        left, top = width * at, peak.get(resource.name) or 1
        points = " ".join(
            f"{left + (width - gap) * column / last:.1f},{26 + height * (1 - value / top):.1f}"
            for column, value in sorted(columns(samples, resource, column_s).items())
        )
        title = f"{resource.name}: up to {resource.text(top)}"
        parts.append(
            f'<text class="name" x="{left:g}" y="14">{title}</text>'
            f'<path class="grid" d="M{left:g} {26 + height}h{width - gap:g}"/>'
            f'<polyline class="edge" points="{points}"/>'
        )
    return (
        f'<svg viewBox="0 0 {WIDTH} {30 + height}" role="img" aria-label="Memory, descriptors, '
        f'threads and disk space over the run">{"".join(parts)}</svg>'
    )


def _key(faults: Iterable[FaultInterval]) -> str:
    stopping = any(fault.name in STOPPING for fault in faults)
    return (
        '<p class="key soft"><i style="background:var(--fault)"></i>a majority survives: writes '
        "must go on"
        + ('<i style="background:var(--stop)"></i>no majority is left' if stopping else "")
        + "<br>On top of each band: the longest time without an acknowledged write.</p>"
    )


class _Timeline:
    """The chart of operations per second during the run, with a row for each kind of fault below
    it."""

    def __init__(self, operations: Sequence[TimedOperation], found: Sequence[Outage]) -> None:
        self._returned = [one.returned for one in operations if one.returned is not None]
        self._outages = found
        self._faults = faults = [one.fault for one in found]
        self._end_s = max([1.0, *self._returned, *(one.ended or 0.0 for one in faults)])
        used = {_lane(fault.name) for fault in faults}
        self._lanes = [name for name in (*LANES, "others") if name in used]

    def _x(self, at_s: float) -> float:
        return GUTTER + (WIDTH - GUTTER - 8) * at_s / self._end_s

    def svg(self) -> str:
        height = 16 + CHART + 30 + LANE * len(self._lanes) + 6
        return (
            f'<svg viewBox="0 0 {WIDTH} {height}" role="img" '
            f'aria-label="Acknowledged operations a second, with faults as bands">'
            f"{self._bands()}{self._rates()}{self._axis()}{self._bars()}</svg>"
        )

    def _bands(self) -> str:
        """Return an SVG band for each fault. Where there is room, its label gives the longest time
        without a write."""
        parts = []
        for outage in self._outages:
            one, took = outage.fault, f"{outage.longest_s:.2f} s"
            x, width = self._x(one.began), self._width(one)
            parts.append(
                f'<rect class="band{_stops(one)}" x="{x:.1f}" y="16" width="{width:.1f}" '
                f'height="{CHART}"/>'
            )
            if width > CHAR * len(took):
                parts.append(
                    f'<text class="took" x="{x + width / 2:.1f}" y="30" text-anchor="middle">'
                    f"{took}</text>"
                )
        return "".join(parts)

    def _width(self, fault: FaultInterval) -> float:
        ended_s = self._end_s if fault.ended is None else fault.ended
        return max(1.5, self._x(ended_s) - self._x(fault.began))

    def _rates(self) -> str:
        """Return the SVG area chart of operations per second, with its scale."""
        column_s = max(0.25, self._end_s / COLUMNS_MAX)
        columns = Counter(int(at_s / column_s) for at_s in self._returned)
        rates = [columns[at] / column_s for at in range(ceil(self._end_s / column_s))]
        top = _round_up(max([1.0, *rates]), (1, 1.2, 1.6, 2, 2.4, 3, 4, 5, 6, 8))
        edge, parts = [], []
        for at, rate in enumerate(rates):
            y = 16 + CHART * (1 - rate / top)
            left, right = self._x(at * column_s), self._x(min(self._end_s, (at + 1) * column_s))
            edge.append(f"{left:.1f},{y:.1f} {right:.1f},{y:.1f}")
        for share in (0.0, 0.5, 1.0):
            y = 16 + CHART * (1 - share)
            parts.append(
                f'<line class="grid" x1="{GUTTER}" x2="{WIDTH - 8}" y1="{y:g}" y2="{y:g}"/>'
                f'<text x="{GUTTER - 10}" y="{y + 4:g}" text-anchor="end">{top * share:,g}</text>'
            )
        line = " ".join(edge)
        bottom = 16 + CHART
        area = f"{GUTTER},{bottom} {line} {WIDTH - 8},{bottom}"
        return (
            "".join(parts)
            + f'<polygon class="area" points="{area}"/><polyline class="edge" points="{line}"/>'
        )

    def _axis(self) -> str:
        step_s = _round_up(self._end_s / TICKS)
        unit, name = (60, " min") if step_s >= 60 else (1, " s")
        if unit == 60:
            step_s = 60 * ceil(step_s / 60)
        ticks = range(int(self._end_s / step_s) + 1)
        return "".join(
            f'<text x="{self._x(at * step_s):.1f}" y="{16 + CHART + 18}" '
            f'text-anchor="{"start" if not at else "middle"}">{at * step_s / unit:g}{name}</text>'
            for at in ticks
            if self._x(at * step_s) < WIDTH - 24
        )

    def _bars(self) -> str:
        parts = []
        for row, lane in enumerate(self._lanes):
            top = 16 + CHART + 30 + LANE * row
            parts.append(f'<text x="{GUTTER - 10}" y="{top + 14}" text-anchor="end">{lane}</text>')
            for one in self._faults:
                if _lane(one.name) != lane:
                    continue
                x, width, name = self._x(one.began), self._width(one), _text(one.name)
                lasted = f"{(one.ended or self._end_s) - one.began:.1f} s"
                parts.append(
                    f'<rect class="bar{_stops(one)}" x="{x:.1f}" y="{top}" width="{width:.1f}" '
                    f'height="{LANE - 4}" rx="3"><title>{name}, {lasted}</title></rect>'
                )
                if width > CHAR * len(one.name) + 8:
                    parts.append(f'<text class="name" x="{x + 5:.1f}" y="{top + 13}">{name}</text>')
        return "".join(parts)


def _stops(fault: FaultInterval) -> str:
    return " stop" if fault.name in STOPPING else ""


def _lane(nemesis: str) -> str:
    ends = nemesis.rpartition("-")[2], nemesis.partition("-")[0]
    return next((lane for end in ends for lane, words in LANES.items() if end in words), "others")


def _round_up(value: float, factors: Sequence[float] = (1, 2, 5)) -> float:
    """Round ``value`` up to one of ``factors`` times a power of ten."""
    step = 1.0
    while True:
        for factor in factors:
            if step * factor >= value:
                return step * factor
        step *= 10
