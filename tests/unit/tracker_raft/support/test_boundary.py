"""The boundary: what serving raises is counted, logged seldom, and becomes a refusal."""

from __future__ import annotations

import logging

import pytest

from tracker_raft.errors import Internal, OutcomeUnknown, from_wire
from tracker_raft.support import boundary
from tracker_raft.support.boundary import (
    ELSEWHERE,
    LINE_EVERY_S,
    PLACES_MAX,
    TEXT_CHARS_MAX,
    Boundary,
)


class Clock:
    now_s = 0.0

    def __call__(self) -> float:
        return self.now_s


def fail(text: str = "x") -> None:
    raise KeyError(text)


def test_what_work_raises_is_counted_and_does_not_come_out() -> None:
    """Without it the first exception in a callback would end whoever called back."""
    met = Boundary()
    assert met.guard("lookup", lambda: None)
    assert not met.guard("lookup", fail)
    assert not met.guard("lookup", fail, "y")
    assert not met.guard("watch", fail)
    assert met.counts == {"lookup": 2, "watch": 1}


def test_a_refusal_is_one_that_an_old_client_takes_for_unknown() -> None:
    """Taken for "it did not happen" it would let a client run a write twice."""
    refusal = Boundary().met("publish", KeyError("k"))
    assert isinstance(refusal, OutcomeUnknown)
    assert type(from_wire(refusal.to_wire())) is Internal
    assert "publish" in refusal.message
    assert "KeyError" not in refusal.message  # what is inside is for the log


def test_lines_are_few_and_say_how_many_they_stand_for(caplog: pytest.LogCaptureFixture) -> None:
    """A client that makes a tracker fail a thousand times must not fill its disk with that."""
    clock = Clock()
    met = Boundary(clock)
    with caplog.at_level(logging.ERROR, boundary.log.name):
        for _ in range(1_000):
            met.guard("lookup", fail)
        clock.now_s = LINE_EVERY_S
        met.guard("lookup", fail)
    first, second = caplog.messages
    assert "test_boundary.py" in first  # where it failed
    assert "999 more" in second
    assert "test_boundary.py" not in second
    assert met.counts == {"lookup": 1_001}


def test_an_error_of_a_client_leads_to_the_log(caplog: pytest.LogCaptureFixture) -> None:
    """Broken: a user reports an internal error, and nobody finds which of many lines it was."""
    met = Boundary()
    with caplog.at_level(logging.ERROR, boundary.log.name):
        refusals = [
            met.met(where, KeyError("k")).message for where in ("publish", "publish", "list")
        ]
    published, listed = (line.partition("]")[0].removeprefix("[") for line in caplog.messages)
    assert published in refusals[0] and published in refusals[1], "also if it was not logged again"
    assert listed in refusals[2] and listed != published


def test_a_line_shows_little_of_what_was_sent(caplog: pytest.LogCaptureFixture) -> None:
    """What a client sends would else stand in the log, and run on the terminal that shows it."""
    with caplog.at_level(logging.ERROR, boundary.log.name):
        Boundary().guard("lookup", fail, "\x1b[2J\u202e" * 1_000_000)
    (line,) = caplog.messages
    assert line.isascii()
    assert "\x1b" not in line
    assert len(line.splitlines()[0]) < 4 * TEXT_CHARS_MAX


def test_the_table_of_places_is_bounded() -> None:
    """A place named after what was sent would grow the table without end."""
    met = Boundary()
    for number in range(2 * PLACES_MAX):
        met.guard(f"place {number}", fail)
    assert len(met.counts) == PLACES_MAX + 1
    assert met.counts[ELSEWHERE] == PLACES_MAX
