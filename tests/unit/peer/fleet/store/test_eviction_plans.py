"""What leaves the store for its limit and the disk's reserve, and with whose consent."""

from unittest.mock import Mock

import pytest

from peer.fleet.store import eviction
from peer.fleet.store.consent import released, with_consent
from peer.fleet.store.eviction import Holding, Space
from tracker_raft.errors import Unavailable
from tracker_raft.protocol.deletion_rules import Rank, Worth


def files(letters):
    return {letter.encode(): 10 for letter in letters}


def stored(**oldest):
    """Three contents of 10 bytes, used at the times 1, 2 and 3. The arguments change the first."""
    return [
        Holding(b"a", files("a"), **{"used_s": 1, "kept": False, **oldest}),
        Holding(b"b", files("b"), 2, kept=False),
        Holding(b"c", files("c"), 3, kept=False),
    ]


def names(going):
    return None if going is None else "".join(one.content.decode() for one in going)


@pytest.mark.parametrize(
    ("space", "oldest", "linked", "going"),
    [
        (Space(40), {}, "", ""),
        (Space(39), {}, "", "a"),
        (Space(9), {}, "", None),
        (Space(9, limit_bytes=50), {}, "", None),
        (Space(99, limit_bytes=9), {}, "", None),
        (Space(99, limit_bytes=20), {}, "", "ab"),
        (Space(30), {"base": True, "used_s": 9}, "", "a"),
        (Space(40, reserve_bytes=10), {}, "", "a"),
        (Space(40, reserve_bytes=40), {"spared": True}, "", "bc"),
        (Space(40, reserve_bytes=30, is_firm=True), {"spared": True}, "", "abc"),
        (Space(40, reserve_bytes=40, is_firm=True), {}, "", None),
        (Space(40, reserve_bytes=40, is_firm=True, lent_bytes=10), {}, "", "abc"),
        (Space(30), {}, "a", "b"),
        (Space(30), {}, "abc", None),
        (Space(30, limit_bytes=20), {}, "ab", "ca"),
    ],
)
def test_a_new_content_evicts_only_what_helps(space, oldest, linked, going):
    assert names(eviction.to_free(stored(**oldest), files("n"), space, files(linked))) == going


def test_the_shortage_counts_the_new_content_and_the_reserve():
    assert Space(42, reserve_bytes=5).short_bytes(stored(), files("n")) == 3


def test_relief_spares_what_was_used_recently():
    assert names(eviction.to_relieve(stored(), Space(10), {}, (1, 3))) == "ac"


@pytest.mark.parametrize(
    ("count", "oldest", "going"),
    [
        (3, {}, "a"),
        (4, {}, "ab"),
        (99, {"kept": True}, "bc"),
        (1, {"base": True, "used_s": 9}, "a"),
    ],
)
def test_a_lack_of_inodes_evicts_no_more_than_needed_and_nothing_kept(count, oldest, going):
    assert names(eviction.to_unlink(stored(**oldest), count)) == going


@pytest.mark.parametrize(("disk_bytes", "going"), [(30, ""), (20, "b"), (5, "bc")])
def test_garbage_collection_goes_as_far_as_it_must_and_can(disk_bytes, going):
    assert names(eviction.to_collect(stored(kept=True), Space(disk_bytes), {})) == going


class Guard:
    """Trackers that need some contents, or that fail with ``error``."""

    def __init__(self, *needed, error=None):
        self._needed, self._error, self.asked = {*needed}, error, []

    def needed(self, **_):
        return self._needed

    def worths(self, contents):
        return {}

    def release(self, contents, only_duplicates, **_):
        if self._error:
            raise self._error
        self.asked += contents
        return self._needed & contents


def evict_one(guard, **oldest):
    return with_consent(stored(**oldest), lambda o: eviction.to_evict(o, {}, 20), guard)


def test_what_the_cluster_needs_stays_and_costs_one_refusal():
    guard = Guard(b"a", b"b")
    assert names(evict_one(guard).going) == "c"
    assert guard.asked == [b"a", b"c"]


def test_without_trackers_only_what_was_never_whole_goes():
    guard = Guard(error=Unavailable("no tracker answers"))
    assert evict_one(guard).going is None
    assert evict_one(guard, whole=False, damaged=True).going is None
    assert names(evict_one(guard, whole=False, used_s=9).going) == "a"


def test_a_discard_asks_for_no_ranks_and_leaves_what_may_be_needed():
    guard = Mock(wraps=Guard(b"b"))
    assert names(released(stored(kept=True), guard)) == "c"
    guard.worths.assert_not_called()
    assert names(released(stored(whole=False), Guard(error=Unavailable("away")))) == "a"


@pytest.mark.parametrize("worths", [{}, {b"a": Worth()}])
def test_only_a_store_that_has_ranks_asks_for_surplus_copies(worths):
    guard = Mock(wraps=Guard(b"a"))
    guard.worths.return_value = worths
    evict_one(guard)
    calls = *guard.release.mock_calls, *guard.needed.mock_calls
    assert {one.kwargs["with_surplus"] for one in calls} == {bool(worths)}


def test_a_duplicate_that_has_just_become_the_last_copy_goes_after_the_others():
    class Racing(Guard):
        def release(self, contents, only_duplicates, **_):
            return last & contents if only_duplicates else ()

    last = {b"a"}
    assert names(evict_one(Racing()).going) == "b"
    last = {b"a", b"b", b"c"}
    assert names(evict_one(Racing()).going) == "a"


def test_a_duplicate_is_found_behind_many_last_copies_with_few_requests():
    class Ranking(Guard):
        def worths(self, contents):
            requests.append(contents)
            return {one: Worth(Rank.LAST_COPY) for one in contents if one != b"1500"}

    held, requests = [Holding(b"%d" % n, {b"%d" % n: 1}, n, False) for n in range(2000)], []
    consent = with_consent(held, lambda these: eviction.to_evict(these, {}, 1999), Ranking())
    assert (names(consent.going), len(requests)) == ("1500", 5)
