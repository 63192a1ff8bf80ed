"""The table of metrics of a process: what each is called, what it means, and how it is read. Pure.

Names follow the conventions of Prometheus: base units, and counters end with ``_total``. Labels
have few values, which nobody outside of the cluster can choose.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum

from msgspec import Struct

from tracker_raft.support.histogram import Histogram

Reading = float | Histogram | Mapping[str, float] | None
"""The value of a metric: a number, a histogram, a number for each value of its label, or None if it
has no value at present."""


class MetricKind(StrEnum):
    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"


class Metric[State](Struct, frozen=True):
    """One Prometheus metric: its name, its help text, and the function that reads its value."""

    name: str
    help: str
    read: Callable[[State], Reading]
    label: str = ""
    is_histogram: bool = False

    @property
    def kind(self) -> MetricKind:
        if self.is_histogram:
            return MetricKind.HISTOGRAM
        return MetricKind.COUNTER if self.name.endswith("_total") else MetricKind.GAUGE


def documented[State](metrics: Iterable[Metric[State]]) -> str:
    """Return the Markdown table of ``metrics`` for the manual."""
    rows = ["| metric | meaning |", "|---|---|"]
    for one in metrics:
        label = f"{{{one.label}}}" if one.label else ""
        rows.append(f"| `{one.name}{label}` | {'histogram: ' * one.is_histogram}{one.help} |")
    return "\n".join(rows) + "\n"
