"""The folders, the edits and the rows of the benchmark of an edit."""

from __future__ import annotations

import random
from pathlib import Path

import pytest

from bench.harness.meters import Usage
from bench.report import edits, page
from bench.report.transfers import Scale


@pytest.mark.parametrize("count", [1, 3, 300])
def test_two_changed_files_lie_in_different_directories_and_keep_their_sizes(count: int) -> None:
    work, chance = edits.small_files(count), random.Random(0)
    for _ in range(50):
        changes = work.changes(2, chance)
        assert len({Path(one.path).parts[0] for one in changes}) == 2
        assert all(one.offset + 40 <= work.sizes[one.path] for one in changes)


def test_contenders_get_equal_files_and_an_edit_shows_only_where_it_was_made(tmp_path) -> None:
    work, tops = edits.small_files(4), (tmp_path / "a", tmp_path / "b")
    (change,) = work.changes(1, random.Random(0))
    assert not change.is_in(tops[0])
    for top in tops:
        work.write(top)
    change.make(tops[0])
    assert [change.is_in(top) for top in tops] == [True, False]
    differing = [one for one in work.sizes if len({(top / one).read_bytes() for top in tops}) > 1]
    assert differing == [change.path]


def test_the_rows_show_medians_and_the_most_new_dates() -> None:
    ours = [edits.Sample(Usage(0.5, 4e6, n * 1e6, 9e3), 3, 0.25, n) for n in (1, 2, 9)]
    theirs = [edits.Sample(Usage(0.25, 1e6, 5e5, 3e3), 12, 0, 1)] * 3
    assert [page.line(one.row()) for one in edits.figures("e", "r", ours, theirs)] == [
        "| e: on the wire | 9 kB | r | 3 kB | **3.00** | 3 |",
        "| e: written (files with a new date: ours 9, theirs 1) "
        "| 2 MB | r | 0.5 MB | **4.00** | 3 |",
        "| e: read | 4 MB | r | 1 MB | **4.00** | 3 |",
        "| e: CPU time | 500 ms | r | 250 ms | **2.00** | 3 |",
        "| e: delay (the command took 0.25 s, after the share had published) "
        "| 3 s | r | 12 s | **0.25** | 3 |",
    ]


@pytest.mark.parametrize(
    ("case", "remedy"), [(edits.edit, "conda-forge"), (edits.edit_update, "Debian: rsync")]
)
def test_a_missing_rival_is_named_before_any_work(case, remedy, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(RuntimeError, match=remedy):
        next(case(tmp_path, Scale(1)))
    assert not [*tmp_path.iterdir()]
