"""The plan and the score of ``python -m bench month``."""

from __future__ import annotations

from collections import Counter

import pytest

from bench.month.events import Events
from bench.month.plan import AT_ZERO, BROKEN, Quality, plan
from bench.month.score import Fault, Score, untruths


@pytest.mark.parametrize("seed", range(3))
def test_each_seed_has_every_event_and_every_broken_version(seed: int) -> None:
    days = plan(seed)
    assert days == plan(seed) != plan(seed + 1)
    assert {day.event for day in days} == {one for one in vars(Events) if one[0] != "_"}
    assert Counter(day.quality for day in days) == {Quality.GOOD: 21, **dict.fromkeys(BROKEN, 3)}
    assert {day.quality in BROKEN for day in days if day.event == AT_ZERO} == {True, False}


@pytest.mark.parametrize("fault", Fault)
def test_only_a_death_in_a_turn_is_excused(fault: Fault) -> None:
    score = Score(faults=[(fault, "")])
    assert score.meets_goal == (fault is Fault.EXCUSED)
    assert score.figures()[fault] == 1


def test_a_broken_version_may_reach_one_host() -> None:
    assert Score(broken={2: 1, 3: 1}).meets_goal
    assert not Score(broken={2: 1, 3: 2}).meets_goal


@pytest.mark.parametrize(
    ("shown", "answers", "is_true"),
    [
        ({}, {"a": 2}, True),
        ({}, {"a": 1}, False),
        ({}, {}, False),
        ({"down": True}, {"a": 2}, False),
        ({"presence": "absent"}, {"a": 2}, False),
        ({"presence": "absent"}, {}, True),
        ({"state": "gone"}, {"a": 2}, False),
        ({"state": "gone"}, {}, True),
    ],
)
def test_a_status_must_agree_with_the_answers(shown, answers, is_true: bool) -> None:
    row = {"host": "a", "state": "has", "presence": "serving", "runs": 2, "down": False} | shown
    assert any(untruths({"hosts": [row]}, answers)) != is_true
