"""Which statements prove two histories, and how a directory keeps its own."""

import errno
from copy import replace

import pytest
from journal_driver import IDENTITY, Memory

from tracker_raft.errors import BadRequest, Damaged
from tracker_raft.raft.log.journal import NO_OP, SegmentJournal
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.membership.stored_history import NAME, Origin, StoredHistory
from tracker_raft.raft.startup.load import recover
from tracker_raft.raft.startup.unused import forget_other_name


def firm(mark="", **founders):
    return History(mark, True, tuple(founders.items()))


@pytest.mark.parametrize(
    ("one", "other", "are_foreign"),
    [
        (firm("x", a="1"), firm("y", a="1"), True),
        (firm("x", a="1"), firm("x", a="2"), False),
        (firm("x", a="1", b="1"), firm(a="1", b="2"), True),
        (firm("x", a="1"), firm(a="1", b="2"), False),
        (firm(a="1", b="1"), firm(a="2", b="2"), True),
        (firm(a="1", b="1"), firm(a="1", b="2"), False),
        (firm(a="1"), firm(b="2"), False),
    ],
)
def test_marks_decide_and_otherwise_the_founders_do(one, other, are_foreign):
    assert one.is_foreign(other) == other.is_foreign(one) == are_foreign
    assert not replace(one, firm=False).is_foreign(other), "it may still become a follower"
    assert History.from_wire(one.to_wire()) == one


@pytest.mark.parametrize(
    "wrong", [{"mark": "x" * 17}, {"firm": 1}, {"founders": {"a": 1}}, {"founds": ["a\nb"]}]
)
def test_a_malformed_statement_is_refused(wrong):
    with pytest.raises(BadRequest, match="malformed history"):
        History.from_wire(firm("x").to_wire() | wrong)


def test_the_file_counts_only_beside_its_own_journal():
    storage = Memory()
    StoredHistory(storage, "first").keep("x", Origin.ALONE)
    own, beside_another = StoredHistory(storage, "first"), StoredHistory(storage, "second")
    assert (own.mark, own.origin) == ("x", Origin.ALONE)
    assert (beside_another.mark, beside_another.origin) == ("", None)
    storage.files[NAME][-1] ^= 1
    with pytest.raises(Damaged, match=NAME):
        StoredHistory(storage, "first")


@pytest.mark.parametrize("call", ["write", "sync"])
def test_a_failed_write_leaves_no_history_and_can_be_repeated(call):
    storage = Memory()
    storage.fails[call] = errno.ENOSPC
    with pytest.raises(OSError, match="fails"):
        StoredHistory(storage, "id").keep("a longer mark", Origin.FOUNDER)
    assert StoredHistory(storage, "id").origin is None
    storage.fails.clear()
    StoredHistory(storage, "id").keep("x", Origin.JOINED)
    assert StoredHistory(storage, "id").mark == "x" and storage.names() == [NAME]


def journal_with(entries):
    storage = Memory()
    journal = SegmentJournal(storage, IDENTITY, segment_bytes=600)
    for index in range(1, entries + 1):
        journal.add(NO_OP, index, index - 1)
    journal.sync()
    return storage


@pytest.mark.parametrize("failing", ["sync_names", "delete", None])
def test_a_blank_directory_takes_another_name_even_after_a_failure(failing):
    storage, renamed = journal_with(1), replace(IDENTITY, cluster="restored")
    if failing:
        storage.fails[failing] = errno.EIO
        with pytest.raises(OSError, match="fails"):
            forget_other_name(storage, renamed.cluster)
        storage.fails.clear()
    forget_other_name(storage, renamed.cluster)
    assert recover(storage, renamed, segment_bytes=600).journal.identity == renamed


def test_a_directory_with_entries_keeps_its_name():
    storage = journal_with(2)
    before = storage.copy()
    forget_other_name(storage, "restored")
    assert storage.copy() == before
