"""When the listing of a watched path may be published."""

import math

import pytest

from peer.content.manifest import Kind
from peer.files.source.listing import ListedFile, SourceFile
from peer.files.source.selection import Selection
from peer.sharing.left_out import WatchedSelection
from peer.sharing.settling import (
    AFTER_DELETION_S,
    EMPTY,
    QUIET_S,
    WARN_S,
    WHILE_OPEN_S,
    Settling,
    Step,
    is_file,
)


def state(**files):
    """Each file has its text as its stamps. None is an empty directory."""
    return {
        path: EMPTY if text is None else ListedFile(SourceFile(path, len(text), 0), False, text)
        for path, text in files.items()
    }


FIRST = state(a="1", b="1")


class Folder(Settling):
    def __init__(self, first=FIRST):
        self.entries = first
        super().__init__("/top", Kind.TREE, has_files=bool(first))


def seen(folder, now, at_s, written=(), is_served=True, kind=Kind.TREE, changed_s=None):
    before, folder.entries = folder.entries, now
    both = {path: (before.get(path), now.get(path)) for path in {*before, *now}}
    changes = {path: (old, new) for path, (old, new) in both.items() if old != new}
    folder.changed(changes, at_s if changed_s is None else changed_s)
    has_files = any(is_file(*one) for one in now.items())
    return folder.seen(kind, written, at_s, has_files=has_files, is_served=is_served)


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
    settling = Folder()
    assert seen(settling, now, 100, written) == Step(quiet_s)
    assert seen(settling, now, 99 + quiet_s, written) == Step(1)
    assert seen(settling, now, 100 + quiet_s, written) == Step(0)
    settling.done(has_files=True)
    assert seen(settling, now, 200) == Step(math.inf)


def test_the_steps_of_a_save_make_one_version_without_the_wait_of_a_deletion():
    settling = Folder()
    for at_s, step in enumerate([state(b="1"), state(a="", b="1"), state(a="2", b="1")]):
        assert seen(settling, step, at_s).wait_s >= QUIET_S
    assert seen(settling, step, 2 + QUIET_S) == Step(0)


def test_the_quiet_time_counts_from_the_change():
    assert seen(Folder(), state(a="2", b="1"), 10.5, changed_s=10) == Step(QUIET_S - 0.5)


@pytest.mark.parametrize(
    ("gone", "kind"),
    [
        (state(), Kind.TREE),
        (state(sub=None), Kind.TREE),
        (state(**{".p2pignore": "1"}), Kind.TREE),
        (state(**{"": "1"}), Kind.FILE),
    ],
)
def test_a_path_without_its_files_is_never_published_and_may_come_back(gone, kind):
    settling = Folder()
    assert not seen(settling, gone, 0, kind=kind).warning
    step = seen(settling, gone, 10**6, kind=kind)
    assert step.wait_s == math.inf and "waits until it is back" in step.warning
    assert seen(settling, FIRST, 2 * 10**6) == Step(math.inf)


def test_a_folder_that_was_shared_empty_gets_its_first_file():
    settling = Folder(state())
    seen(settling, state(a="1"), 0)
    assert seen(settling, state(a="1"), QUIET_S) == Step(0)


def test_an_unreadable_path_warns_only_if_it_lasts_and_then_settles_anew():
    settling, edited = Folder(), state(a="2", b="1")
    seen(settling, edited, 0)
    assert settling.unreadable("it is gone", 1) == ""
    assert settling.unreadable("it is gone", 1 + QUIET_S).startswith("it is gone")
    assert seen(settling, edited, 50) == Step(QUIET_S)


def test_bytes_that_changed_under_their_stamps_make_a_version():
    settling = Folder()
    settling.doubt("a", 0)
    assert seen(settling, FIRST, 0) == Step(QUIET_S)
    assert seen(settling, FIRST, QUIET_S) == Step(0)


def test_a_version_that_is_not_served_is_published_again():
    settling = Folder()
    assert seen(settling, FIRST, 0, is_served=False) == Step(QUIET_S)
    assert seen(settling, FIRST, QUIET_S, is_served=False) == Step(0)


def test_a_file_that_never_rests_is_named():
    settling = Folder()
    steps = [seen(settling, state(a="1", b=f"line {n}"), n) for n in range(int(WARN_S) + 2)]
    assert all(step.wait_s for step in steps) and not steps[int(WARN_S) - 1].warning
    assert "/top/b keeps changing" in steps[-1].warning
    assert "name it in /top/.p2pignore" in steps[-1].warning
    assert steps[-1].warning.endswith("share them with --live")


def test_a_file_that_changes_with_each_version_causes_no_warning():
    settling = Folder()
    for at_s in range(0, 2 * int(WARN_S), 10):
        now = state(a="1", b=f"line {at_s}")
        assert seen(settling, now, at_s) == Step(QUIET_S)
        assert seen(settling, now, at_s + QUIET_S) == Step(0)
        settling.done(has_files=True)


def test_the_files_of_editors_are_left_out_beside_the_users_patterns(tmp_path):
    selection = WatchedSelection(Selection((), "*.tmp"), tmp_path, None)
    left = ["a.tmp", ".a.txt.swp", "d/.a.swo", "#a#", "d/.#a", ".~lock.a.odt#", "~$a.docx"]
    taken = ["a.txt", "movie.swf", "a.swp", "#1 hits.txt", "#drafts#/a", "a~"]
    assert [*filter(selection.takes, left + taken)] == taken
