"""The table of metrics."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tracker_raft.admin.monitoring.metrics import table
from tracker_raft.fleet.monitoring.metrics import fleet_metrics
from tracker_raft.support.http.metrics import Metric, MetricKind, documented

ROOT = Path(__file__).resolve().parents[5]
METRICS = table(fleet_metrics(None, 0))


@pytest.mark.parametrize(
    ("page", "metrics"),
    [("metrics.md", table(())), ("fleet/monitoring.md", fleet_metrics(None, 0))],
)
def test_the_page_has_the_same_table(page: str, metrics: tuple[Metric[Any], ...]) -> None:
    """Broken: an operator makes an alert of a metric that there is not, or misses one.

    ``documented(metrics)`` makes the table.
    """
    assert documented(metrics) in (ROOT / "docs" / page).read_text(encoding="utf-8")


def test_names_follow_the_conventions() -> None:
    """Broken: ready-made tools misread a metric."""
    names = [one.name for one in METRICS]
    assert len(set(names)) == len(names)
    for one in METRICS:
        assert (one.kind is MetricKind.COUNTER) == one.name.endswith("_total")
        assert not one.name.endswith(("_ms", "_milliseconds", "_kb", "_mb", "_count"))
