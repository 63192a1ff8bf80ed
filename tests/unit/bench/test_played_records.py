"""What the benchmark of played hosts accepts, and what it concludes from the trackers' records."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from bench.played.command import agents
from bench.played.records import Elections, Records, Step, judged, profile


def test_a_fault_explains_only_the_first_election_after_it() -> None:
    steps = [Step(29.5, 0.2), Step(39.5, 0.01)]
    assert judged([5.0, 11.0, 30.0, 40.0], steps, fault_s=10.0) == Elections(1, 1, 2)


def test_each_whole_line_is_read_once(tmp_path) -> None:
    records, file = Records(tmp_path), tmp_path / "1"
    file.write_text('["step", 1.0, 0.02, []]\n["election", 2.0')
    assert records.take() == ([Step(1.0, 0.02, [])], [])
    file.write_text(file.read_text() + ', "elected"]\n')
    assert records.take() == ([], [2.0])


def test_a_profile_counts_a_recursive_function_once() -> None:
    step = Step(1.0, 0.04, [(0.03, ["inner", "inner", "outer"]), (0.01, ["outer"])])
    assert profile([step], 2)[1:] == ["100.0  25.0  outer", " 75.0  75.0  inner"]


@pytest.mark.parametrize(
    ("line", "words"),
    [("idel", "is no phase"), ("turns:3", "take seconds"), ("--trackers 1 leader", "--trackers 3")],
)
def test_a_wrong_phase_is_refused_before_anything_starts(line, words) -> None:
    result = CliRunner().invoke(agents, line.split())
    assert (result.exit_code, words in result.output) == (2, True)
