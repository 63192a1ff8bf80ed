"""The rows of docs/performance.md: their arithmetic, and replacing some of them."""

from __future__ import annotations

import shutil
from copy import replace
from pathlib import Path

import pytest

from bench.harness.measure import ROOT
from bench.report import headlines, page, published
from bench.report.command import CASES
from bench.report.figure import Figure, Measured, Row

PLOT = published.PAGE.parent / page.PLOT
FILES = published.RECORD, published.PAGE, PLOT, published.README


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for path in FILES:
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / path, tmp_path / path)
    return tmp_path


def test_a_ratio_is_the_quotient_of_the_values_in_its_row() -> None:
    row = Figure("a read", "nginx", "s", [1.0, 1.134, 2.0], [1.126, 1.3, 0.5]).row()
    assert page.line(row, "1.0") == "| a read | 1.13 s | nginx | 1.13 s | **1.00** | 3 | 1.0 |"


def test_a_value_of_zero_makes_no_row() -> None:
    with pytest.raises(RuntimeError, match="raise --scale"):
        Figure("CPU", "a loop", "s/GiB", [1.0], [0.0]).row()


def test_a_ceiling_is_one_gib_divided_by_its_cost() -> None:
    rows = [Row("a", "b", "s/GiB", 0.5, 1, 1, limit="a core"), Row("c", "d", "s", 1, 1, 1)]
    _, table, _ = page.ceilings(rows)
    assert table.splitlines()[2:] == ["| a core | 0.5 s/GiB | 2.15 GB/s | 17.2 Gbit/s |"]


def test_the_pages_and_the_plot_show_the_stored_figures(checkout: Path) -> None:
    published.update(checkout, {}, list(published.load(checkout)))
    for path in FILES:
        assert (checkout / path).read_bytes() == (ROOT / path).read_bytes()


def test_measuring_one_case_replaces_only_its_rows(checkout: Path) -> None:
    cases = published.load(checkout)
    new = Measured("9.9.9", "96 cores", [Row("a tiny get", "curl", "s", 0.25, 0.125, 3)])
    published.update(checkout, {"small-file": new}, list(cases))
    assert published.load(checkout) == {**cases, "small-file": new}
    after = (checkout / published.PAGE).read_text("utf-8")
    assert "| a tiny get | 250 ms | curl | 125 ms | **2.00** | 3 | 9.9.9 |" in after
    assert "- Release 9.9.9 on 96 cores: `small-file`." in after
    assert "a tiny get" in (checkout / PLOT).read_text("utf-8")


@pytest.mark.parametrize(
    ("release", "machine", "has_column", "has_list"),
    [("1", "m", False, False), ("1", "other", False, True), ("2", "m", True, True)],
)
def test_releases_and_cases_are_listed_only_if_they_mix(release, machine, has_column, has_list):
    rows = [Row("a", "b", "s", 1, 1, 1)]
    text = page.section(
        {"swarm": Measured("1", "m", rows), "turn": Measured(release, machine, rows)}
    )
    assert ("| release |" in text, "`swarm`" in text) == (has_column, has_list)
    assert "release 1 on m" in text.lower()
    assert "## Fleets" in text and "## Mirrors" not in text


def test_every_case_has_one_heading() -> None:
    shown = [name for names in page.GROUPS.values() for name in names]
    assert sorted([*shown, *page.FOR_TUNING]) == sorted(CASES)


def test_the_first_table_is_short_and_from_one_release_with_wins_and_losses() -> None:
    cases = published.load(ROOT)
    rows = page.rows_of(cases)
    assert len(rows) == sum(map(len, page.GLANCE.values())) <= 20
    assert len({cases[name].release for name in page.GLANCE}) == 1
    assert {row.ratio < 1 for row in rows} == {True, False}


def test_one_copy_is_singular() -> None:
    shown = [page.shown(value, "copies") for value in (1, 1.001, 1.01)]
    assert shown == ["1 copy", "1 copy", "1.01 copies"]


def test_the_headlines_are_published_rows_with_wins_and_losses() -> None:
    cases = published.load(ROOT)
    rows = [cases[one.case].rows[one.position] for one in headlines.HEADLINES]
    assert [row.unit for row in rows] == ["ms", "ms", "ms", "MiB", "s", "s", "s", "s", "s"]
    assert {row.ratio < 1 for row in rows} == {True, False}


def test_the_readme_leads_with_failover_and_shows_what_was_not_measured(checkout: Path) -> None:
    readme = checkout / published.README
    readme.write_text(f"before\n{page.BEGIN}\nold\n{page.END}\nafter\n", "utf-8")
    killed = [Row("a killed leader", "etcd", "ms", 20, 1000, 1, "left out")]
    large = [Row("a large file", "curl", "s", 0.5, 0.25, 1)]
    new = {"failed-leader": Measured("9", "m", killed), "large-file": Measured("9", "m", large)}
    published.update(checkout, new, list(new))
    lines = readme.read_text("utf-8").splitlines()
    _, _, first, second, *others = (line for line in lines if line.startswith("|"))
    assert (lines[0], lines[-1]) == ("before", "after")
    assert first == f"| {headlines.HEADLINES[0].text} | 20 ms | etcd: 1,000 ms | 0.02 |"
    assert second == f"| {headlines.HEADLINES[1].text} | not measured | | |"
    assert any(line.endswith("| 500 ms | curl: 250 ms | 2.00 |") for line in others)


def test_the_readme_names_each_release_of_its_rows():
    cases = published.load(ROOT)
    alike = {name: replace(one, release="0.9.0") for name, one in cases.items()}
    assert "with release 0.9.0." in headlines.section(alike)
    mixed = {**alike, "failed-leader": replace(cases["failed-leader"], release="0.6.0")}
    assert "with the releases 0.6.0, 0.9.0." in headlines.section(mixed)
