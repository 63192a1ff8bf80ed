"""If a test here fails, a watched share publishes something else than a full scan would."""

import os
import random
import shutil
import sys
from contextlib import ExitStack, closing, suppress
from functools import partial

import pytest
from further_cases import extended
from reports import all_reported

from peer.files.source import hash_cache, scan
from peer.files.source.exclusions import Exclusions
from peer.files.source.listing import walk
from peer.files.source.selection import Selection
from peer.sharing import hashes
from peer.sharing.hashes import Hashes
from peer.sharing.known_disks import KnownDisks
from peer.sharing.settling import entries_of
from peer.sharing.tree import Tree
from peer.tasks import path_events
from peer.tasks.directory_watch import DirectoryWatch
from tracker_raft.config import MIB
from tracker_raft.errors import P2PError
from tracker_raft.support.system import inotify
from tracker_raft.support.system import real_time as time

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs inotify")
NAMES = ["a", "b", "c", "A", "d.tmp", "é"]
RULES = ["", "a\n", "b/\n", "*\n!a\n!.p2pignore\n", "!a\n", "/c\n", "c/a\n", "[[:digit:]]\n"]


class Followed:
    """A tree and its hashes, driven as a watched share drives them."""

    def __init__(self, top, ends, follow_links=False, selection=None):
        self.terms = top, follow_links, selection or Selection((), "*.tmp")
        first, began_ns = walk(*self.terms), time.time_ns()
        self.hashes = Hashes(first.top, scan.hashed(first, False, None), began_ns)
        watch = ends.enter_context(closing(DirectoryWatch(lambda: None)))
        self.tree = Tree(first, watch, KnownDisks(first))
        self.hashes.note(self.tree.look())

    def look(self):
        all_reported()
        self.hashes.note(self.tree.look())

    def manifest(self):
        self.look()
        self.hashes.note(self.tree.look(self.tree.unreported()))
        if self.tree.error is None:
            self.hashes.update(self.tree.entries, trusts_inodes=True)
            return self.hashes.scanned.manifest
        return None

    def scanned(self):
        with suppress(P2PError):
            return scan.hashed(walk(*self.terms), True, None).manifest
        return None


@pytest.fixture
def ends(monkeypatch):
    monkeypatch.setattr(path_events, "MOUNTS", os.devnull)
    monkeypatch.setattr(path_events, "GAP_S", 0.0)
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def top(tmp_path):
    for number in range(30):
        (path := tmp_path / f"top/{'abc'[number % 3]}/{number}").parent.mkdir(0o755, True, True)
        path.write_text(str(number))
    return tmp_path / "top"


def remove(path):
    shutil.rmtree(path) if path.is_dir() and not path.is_symlink() else path.unlink()


def edit(top, dice, followed):
    """Make one random change, which the system may refuse."""

    def append(path):
        with path.open("a") as file:
            file.write(text)

    def link():
        """Only checks in turn find a new hard link that lies in an excluded directory, or that has
        gone before the next look."""
        if followed.scanned() is not None and str(new.parent) in walk(*followed.terms).entered:
            os.link(old, new, follow_symlinks=False)
            followed.look()

    outside, present = top.with_name("outside"), sorted(top.rglob("*"))
    directories = [top, *(one for one in present if one.is_dir() and not one.is_symlink())]
    new, text = dice.choice(directories) / dice.choice(NAMES), "x" * dice.randrange(4)
    old, away = dice.choice(present or [new]), outside / dice.choice(NAMES)
    dice.choice(
        [
            lambda: new.write_text(text),
            lambda: append(old),
            lambda: ((outside / "saved").write_text(text), (outside / "saved").replace(old)),
            lambda: new.joinpath(*dice.sample(NAMES, dice.randrange(3))).mkdir(parents=True),
            lambda: old.rename(new),
            lambda: dice.choice(directories[1:] or [old]).rename(new),
            lambda: old.rename(away),
            lambda: away.rename(new),
            lambda: remove(old),
            lambda: (remove(old), old.mkdir()),
            lambda: old.chmod(0o700 if old.is_dir() else 0o644),
            lambda: old.chmod(0o755),
            link,
            lambda: new.symlink_to(os.path.relpath(old, new.parent)),
            lambda: (dice.choice(directories) / ".p2pignore").write_text(dice.choice(RULES)),
        ]
    )()


def mend(top):
    """Remove what may keep a tree from being shared."""
    for path in sorted(top.rglob("*"), reverse=True):
        if path.is_symlink() or path.name == ".p2pignore":
            remove(path)


@pytest.mark.full
@pytest.mark.parametrize("follow_links", [False, True])
@pytest.mark.parametrize("seed", [1, 2, *extended(*range(3, 20))])
def test_the_manifest_equals_that_of_a_full_scan(top, ends, monkeypatch, seed, follow_links):
    dice, equal = random.Random(seed), 0
    top.with_name("outside").mkdir()
    selection = Selection(("a", "b/**", "c") if seed % 4 == 2 else (), "*.tmp")
    followed, events = Followed(top, ends, follow_links, selection), inotify.Inotify.events
    for _ in range(120):
        with monkeypatch.context() as patch:
            if dice.random() < 0.05:
                lost = [(-1, inotify.OVERFLOW, b"")]
                patch.setattr(inotify.Inotify, "events", lambda q, o=lost: [*events(q)][-2:] + o)
            for _ in range(dice.randrange(1, 5)):
                with suppress(OSError):
                    edit(top, dice, followed)
                if dice.random() < 0.3:
                    followed.look()
            all_reported()
        manifest = followed.manifest()
        assert manifest == followed.scanned()
        if manifest is None:
            if dice.random() < 0.5:
                mend(top)
        else:
            equal += 1
            assert followed.tree.entries == entries_of(walk(*followed.terms))
            assert manifest.id == followed.scanned().id
    assert equal > 40


@pytest.fixture
def reads(monkeypatch):
    """The paths that are listed, examined or opened."""
    paths = []

    def noted(call, path, *arguments, **named):
        paths.append(str(path))
        return call(path, *arguments, **named)

    for name in ("scandir", "stat", "lstat", "open"):
        monkeypatch.setattr(os, name, partial(noted, getattr(os, name)))
    return paths


@pytest.fixture
def settled(monkeypatch):
    """Every file counts as older than a tick of the clock."""
    monkeypatch.setattr(hash_cache, "YOUNG_NS", -(10**12))
    monkeypatch.setattr(hash_cache, "YOUNG_COARSE_NS", -(10**12))


def test_an_edit_touches_no_other_file_and_no_directory(top, ends, settled, reads):
    followed = Followed(top, ends)
    (top / "a/3").write_text("edited")
    os.utime(top / "a")
    reads.clear()
    manifest = followed.manifest()
    assert {os.path.normpath(one) for one in reads if one.startswith(str(top))} == {
        str(top),
        str(top / "a/3"),
    }
    assert manifest == followed.scanned()


def test_an_edit_through_one_name_changes_the_others_at_once(top, ends):
    followed = Followed(top, ends)
    os.link(top / "a/3", top / "b/left-out.tmp")
    (top / "b/left-out.tmp").write_text("edited")
    followed.look()
    assert followed.tree.file("a/3").size == 6


def test_a_write_through_a_name_outside_is_in_the_next_version(top, ends):
    os.link(top / "a/3", outside := top.with_name("other name"))
    followed = Followed(top, ends)
    outside.write_text("edited")
    assert followed.manifest() == followed.scanned()


def test_checks_in_turn_find_a_write_that_nothing_reports(top, ends):
    followed = Followed(top, ends)
    os.link(top / "a/3", outside := top.with_name("other name"))
    outside.write_text("edited")
    found = [followed.tree.sample(10, lambda: False) for _ in range(3)]
    assert sorted(found) == [[], [], ["a/3"]]


def test_a_replaced_top_is_found_without_a_report(top, ends):
    (link := top.with_name("link")).symlink_to(top / "a")
    followed = Followed(link, ends)
    link.unlink()
    link.symlink_to(top / "b")
    assert followed.tree.sample(1, lambda: False) == [""]
    assert followed.manifest() == followed.scanned()


@pytest.fixture
def hashed(monkeypatch):
    """The files that a scan reads, once for each piece."""
    paths, read = [], scan.read_exactly

    def noted(fd, view, offset, source):
        paths.append(source.path)
        read(fd, view, offset, source)

    monkeypatch.setattr(scan, "read_exactly", noted)
    return paths


def test_a_renamed_directory_and_a_file_that_was_hashed_early_are_not_read(
    top, ends, settled, hashed
):
    followed = Followed(top, ends)
    (top / "a").rename(top / "renamed")
    (top / "b/1").write_text("edited")
    followed.look()
    followed.hashes.of_file("b/1", followed.tree.file("b/1"), lambda: False)
    hashed.clear()
    manifest = followed.manifest()
    assert hashed == [] and manifest == followed.scanned()


def test_a_file_that_was_hashed_within_a_tick_is_hashed_again(top, ends, hashed, monkeypatch):
    monkeypatch.setattr(hashes, "is_settled", lambda *_: False)
    followed = Followed(top, ends)
    hashed.clear()
    followed.manifest()
    assert len(hashed) == 30


def test_a_new_piece_size_rehashes_only_the_files_of_several_pieces(
    top, ends, settled, hashed, monkeypatch
):
    def piece_bytes_for(largest):
        return 16_384 if largest < 50_000 else 32_768

    for module in (scan, hashes):
        monkeypatch.setattr(module, "piece_bytes_for", piece_bytes_for)
    (top / "middle").write_bytes(b"m" * 20_000)
    (top / "empty").mkdir()
    (top / "link").symlink_to("middle")
    followed = Followed(top, ends)
    (top / "large").write_bytes(b"l" * 60_000)
    hashed.clear()
    manifest = followed.manifest()
    assert {*hashed} == {str(top / "large"), str(top / "middle")}
    assert manifest == followed.scanned()


def test_the_cache_is_written_after_a_large_change_and_at_the_end(
    top, ends, settled, hashed, monkeypatch, tmp_path
):
    def restart():
        hashed.clear()
        scan.hashed(walk(*followed.terms), False, None)
        return {*hashed}

    monkeypatch.setenv(hash_cache.ENVIRONMENT, str(tmp_path / "cache"))
    followed = Followed(top, ends)
    (top / "large").write_bytes(bytes(9 * MIB))
    followed.manifest()
    assert restart() == set()
    (cache,) = (tmp_path / "cache").iterdir()
    before = cache.read_bytes()
    (top / "a/3").write_text("edited")
    followed.manifest()
    assert cache.read_bytes() == before
    followed.hashes.save()
    assert restart() == set()


@pytest.mark.parametrize("place", ["", "a"])
@pytest.mark.parametrize("rules", [*RULES[:-1], "3\n", "*\n"])
def test_a_request_excludes_the_files_that_a_listing_would(top, place, rules):
    (top / "a/a").mkdir()
    (top / "a/a/c").touch()
    before = walk(top, False, Selection())
    (top / place / ".p2pignore").write_text(rules)
    left = walk(top, False, Selection()).files
    assert {*Exclusions(str(top), before.rules).among(before.files)} == before.files.keys() - left
