"""When the listing of a watched path may be published."""

import math

import pytest

from peer.content.manifest import Kind
from peer.files.selection import Selection
from peer.transfer.watching.settling import (
    AFTER_DELETION_S,
    QUIET_S,
    WARN_S,
    WHILE_OPEN_S,
    Settling,
    State,
    Step,
    WatchedSelection,
)


def state(kind=Kind.TREE, **files):
    """Each file has its text as its stamps. None is an empty directory."""
    return State(kind, files, frozenset(path for path, text in files.items() if text))


FIRST = state(a="1", b="1")


def seen(settling, now, at_s, written=(), is_served=False):
    return settling.seen(now, written, at_s, is_served=is_served)


@pytest.mark.parametrize(
    ("now", "written", "quiet_s"),
    [
        (state(a="2", b="1"), (), QUIET_S),
        (state(a="1", b="1", c="1"), (), QUIET_S),
        (state(a="2", b="1"), ("b", "excluded"), QUIET_S),
        (state(a="1"), (), AFTER_DELETION_S),
        (state(a="1", b=""), (), AFTER_DELETION_S),
        (state(a="1", b=None), (), AFTER_DELETION_S),
        (state(a="2", b="1"), ("a",), WHILE_OPEN_S),
    ],
)
def test_a_change_is_published_once_it_has_rested(now, written, quiet_s):
    settling = Settling("/top", FIRST)
    assert seen(settling, now, 100, written) == Step(quiet_s)
    assert seen(settling, now, 99 + quiet_s, written) == Step(1)
    assert seen(settling, now, 100 + quiet_s, written) == Step(0)
    settling.done(now)
    assert seen(settling, now, 200, is_served=True) == Step(math.inf)


def test_the_steps_of_a_save_make_one_version_without_the_wait_of_a_deletion():
    settling = Settling("/top", FIRST)
    for at_s, step in enumerate([state(b="1"), state(a="", b="1"), state(a="2", b="1")]):
        assert seen(settling, step, at_s).wait_s >= QUIET_S
    assert seen(settling, step, 2 + QUIET_S) == Step(0)


@pytest.mark.parametrize(
    "gone", [state(), state(sub=None), state(**{".p2pignore": "1"}), state(Kind.FILE, a="1")]
)
def test_a_path_without_its_files_is_never_published_and_may_come_back(gone):
    settling = Settling("/top", FIRST)
    assert not seen(settling, gone, 0).warning
    step = seen(settling, gone, 10**6)
    assert step.wait_s == math.inf and "waits until it is back" in step.warning
    assert seen(settling, FIRST, 2 * 10**6) == Step(QUIET_S)
    assert seen(settling, FIRST, 3 * 10**6) == Step(0, rehash=False)


def test_a_folder_that_was_shared_empty_gets_its_first_file():
    settling = Settling("/top", state())
    seen(settling, state(a="1"), 0)
    assert seen(settling, state(a="1"), QUIET_S) == Step(0)


def test_an_unreadable_path_warns_only_if_it_lasts_and_then_settles_anew():
    settling, edited = Settling("/top", FIRST), state(a="2", b="1")
    seen(settling, edited, 0)
    assert settling.unreadable("it is gone", 1) == ""
    assert settling.unreadable("it is gone", 1 + QUIET_S).startswith("it is gone")
    assert seen(settling, edited, 50) == Step(QUIET_S)


def test_bytes_that_changed_under_their_stamps_are_all_hashed_again():
    settling = Settling("/top", FIRST)
    assert seen(settling, FIRST, 0) == Step(QUIET_S)
    assert seen(settling, FIRST, QUIET_S) == Step(0, rehash=True)


def test_a_file_that_never_rests_is_named():
    settling = Settling("/top", FIRST)
    steps = [seen(settling, state(a="1", b=f"line {n}"), n) for n in range(int(WARN_S) + 2)]
    assert all(step.wait_s for step in steps) and not steps[int(WARN_S) - 1].warning
    assert "/top/b keeps changing" in steps[-1].warning


@pytest.mark.parametrize("is_ever_served", [False, True])
def test_a_file_that_changes_with_each_version_is_named_too(is_ever_served):
    settling, warnings = Settling("/top", FIRST), set()
    for at_s in range(0, 2 * int(WARN_S), 10):
        now = state(a="1", b=f"line {at_s}")
        warnings.add(seen(settling, now, at_s).warning)
        assert seen(settling, now, at_s + QUIET_S) == Step(0)
        settling.done(now)
        if is_ever_served:
            seen(settling, now, at_s + QUIET_S + 1, is_served=True)
    assert any(warnings) != is_ever_served


def test_the_files_of_editors_are_left_out_beside_the_users_patterns():
    selection = WatchedSelection(Selection((), "*.tmp"))
    left = ["a.tmp", ".a.txt.swp", "d/.a.swo", "#a#", "d/.#a", ".~lock.a.odt#", "~$a.docx"]
    taken = ["a.txt", "movie.swf", "a.swp", "#1 hits.txt", "#drafts#/a", "a~"]
    assert [*filter(selection.takes, left + taken)] == taken
