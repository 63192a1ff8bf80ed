"""Lines of the log that others can cause."""

from __future__ import annotations

from tracker_raft.support.output import rare_log
from tracker_raft.support.output.rare_log import RareLog


class Clock:
    now_s = 5.0

    def __call__(self) -> float:
        return self.now_s


def test_a_line_is_due_once_in_a_while_and_says_how_many_were_left_out() -> None:
    """Broken: who repeats a mistake fills the log, or the log hides how often it was made."""
    clock = Clock()
    links = RareLog(clock, every_s=10)
    assert [links.due("a") for _ in range(4)] == ["", None, None, None]
    assert links.due("b") == ""
    clock.now_s += 10
    assert links.due("a") == " (3 more like it before)"


def test_more_keys_than_are_known_share_one_line() -> None:
    """Broken: who comes from a thousand addresses gets a line for each, and a table of them."""
    clock = Clock()
    links = RareLog(clock, every_s=10)
    said = [links.due(f"address {number}") for number in range(4 * rare_log.KEYS_MAX)]
    assert len([line for line in said if line is not None]) == rare_log.KEYS_MAX + 1
    clock.now_s += 10
    assert links.due("another") == ""
    assert len(links._next_s) + len(links._left_out) < 4
