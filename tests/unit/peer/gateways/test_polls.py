"""When a reader that repeats a request gets a new version, on a virtual clock."""

import pytest

from peer.gateways.polls import OUTDATED_S, POLL_S, Ask, Poll


class Reader:
    """It has read ``a``, and the tag has moved since."""

    def __init__(self):
        self.poll, self.now_s = Poll(), 0.0
        self.poll.note("a", Ask.WHOLE, 0)
        self.poll.note_version(False, 0)

    def moves(self, ask, after_s=0.0, path="a"):
        self.now_s += after_s
        is_due = self.poll.is_due(path, ask, self.now_s)
        self.poll.note(path, ask, self.now_s)
        self.poll.note_version(True, self.now_s)
        return is_due


@pytest.mark.parametrize("ask", Ask)
def test_only_a_request_for_the_whole_or_its_size_moves_and_only_after_a_minute(ask):
    reader, moves = Reader(), ask in (Ask.WHOLE, Ask.SIZE)
    assert [reader.moves(ask, OUTDATED_S / 4) for _ in range(4)] == [False, False, False, moves]


def test_a_second_path_makes_a_load():
    reader = Reader()
    reader.moves(Ask.WHOLE)
    assert not reader.moves(Ask.WHOLE, OUTDATED_S, "b")
    assert not reader.moves(Ask.WHOLE, OUTDATED_S, "b")
    assert not reader.moves(Ask.WHOLE, OUTDATED_S, "a")


def test_a_read_gets_the_version_whose_size_it_has_asked_for():
    reader = Reader()
    reader.moves(Ask.WHOLE)
    assert not reader.moves(Ask.SIZE, OUTDATED_S - 1)
    assert not reader.moves(Ask.SIZE, 2)
    assert not reader.moves(Ask.WHOLE)
    assert reader.moves(Ask.SIZE)


def test_the_requests_after_one_long_read_are_no_polls():
    reader = Reader()
    assert not reader.moves(Ask.SIZE, 10 * OUTDATED_S)
    assert not reader.moves(Ask.WHOLE)
    assert not reader.moves(Ask.WHOLE, POLL_S - 1)
