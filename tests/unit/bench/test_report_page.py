"""The table and the plot that ``python -m bench report --write`` makes."""

from xml.etree import ElementTree

import pytest

from bench.harness.measure import ROOT
from bench.report import page
from bench.report.figure import Figure

SLOWER = Figure("`get` <large>", "curl", "s", [0.2, 0.9, 0.4], [0.1, 0.1, 0.4])
FASTER = Figure("failover", "etcd", "ms", [20], [80], "one fault")
MACHINE = {"cores": 2, "cpu": "Some CPU", "kernel": "6.1", "python": "3.11"}


def test_a_ratio_is_taken_within_each_round():
    assert page.table([SLOWER, FASTER])[2:] == [
        "| `get` <large> | 400 ms | curl | 100 ms | **2.00** | 3 |",
        "| failover (one fault) | 20 ms | etcd | 80 ms | **0.25** | 1 |",
    ]


def test_only_the_generated_part_of_the_manual_is_replaced():
    manual = (ROOT / "docs" / "performance.md").read_text(encoding="utf-8")
    new = page.replaced(manual, page.section([FASTER], MACHINE, {"writes": "no etcd"}))
    assert new.partition(page.BEGIN)[0] == manual.partition(page.BEGIN)[0]
    assert new.partition(page.END)[2] == manual.partition(page.END)[2]
    assert "Some CPU" in new and "Not measured: writes (no etcd)." in new
    with pytest.raises(ValueError, match="the page lacks"):
        page.replaced("# Performance", "")


def test_bars_leave_the_axis_by_the_logarithm_of_their_ratio():
    picture = ElementTree.fromstring(page.plot([SLOWER, FASTER]))
    _, twice, quarter = (one.attrib for one in picture if one.tag.endswith("rect"))
    assert int(quarter["x"]) + int(quarter["width"]) == int(twice["x"])
    assert int(quarter["width"]) == 2 * int(twice["width"])
    assert "get <large>" in [one.text for one in picture]
