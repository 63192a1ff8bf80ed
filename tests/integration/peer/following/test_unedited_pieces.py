"""A follower announces exactly the pieces that its destination has, and sends no other byte."""

import math
import os
import random
import shutil
from contextlib import closing, suppress

import pytest
from edited_trees import LARGE, OLD, edited, published
from store_driver import PIECE
from waiting import wait_until

from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.stamps import file_clock_after
from peer.files.open_files import OpenFiles
from peer.files.source.scan import scan
from peer.following import intact_pieces
from peer.following.intact_pieces import IntactPieces
from peer.tasks import path_events
from tracker_raft.errors import Unavailable
from tracker_raft.support.system.native import stamps as stats


@pytest.fixture
def top(tmp_path):
    published(tmp_path / "copy", OLD)
    return tmp_path / "copy"


@pytest.fixture
def files(top, monkeypatch):
    monkeypatch.setattr(intact_pieces, "AGAIN_BYTES_S", math.inf)
    with closing(OpenFiles(8)) as opened, closing(IntactPieces(top, opened, lambda: None)) as one:
        yield one


@pytest.fixture
def hashed(top, monkeypatch):
    """The paths of the files that were hashed."""
    paths, real = [], intact_pieces._hashed

    def counted(source, *more):
        paths.append(os.path.relpath(source.path, top).replace(os.sep, "/"))
        return real(source, *more)

    monkeypatch.setattr(intact_pieces, "_hashed", counted)
    return paths


def manifest_of(place):
    return scan(place, piece_bytes=PIECE).manifest


def version(top, entries):
    published(top.with_name("source"), entries)
    return manifest_of(top.with_name("source"))


def lost(files, *, samples=False):
    """Take a step, and return the pieces that are not announced, by path and number."""
    files.look()
    if samples:
        files.sample()
    files.hash_due(math.inf, lambda: False)
    manifest = files.content.manifest
    spans = manifest.pieces.spans(0, manifest.pieces.count)
    missing = (one for one in spans if not files.content.has(one.piece, 1))
    return {(manifest.files[one.file].path, one.piece_of_file) for one in missing}


def sent(content, span):
    with suppress(Unavailable):
        content.require([span])
        content.read(span, view := memoryview(bytearray(span.length)))
        return bytes(view)
    return None


def overwrite(place, at, data):
    before = place.stat()
    with place.open("r+b") as file:
        file.seek(at)
        file.write(data)
    os.utime(place, ns=(before.st_atime_ns, before.st_mtime_ns))


def test_an_edit_takes_only_its_piece_away_until_the_bytes_return(files, top):
    files.turn_to(manifest_of(top))
    assert lost(files) == set()
    overwrite(top / "large", PIECE, b"x")
    wait_until(lambda: lost(files, samples=True) == {("large", 1)}, "one piece is lost")
    (top / "large").write_text(LARGE + "a line more", newline="")
    wait_until(lambda: not lost(files, samples=True), "it is back")


def test_any_file_may_be_edited_absent_or_old_at_the_start(files, top):
    (top / "top").write_text("T")
    (top / "b/four").unlink()
    (top / ".p2pignore").write_text("*\n")
    files.turn_to(version(top, edited(OLD, {"a/one": "n", "d/new": "n"})))
    assert lost(files) == {("top", 0), ("b/four", 0), ("a/one", 0), ("d/new", 0)}
    assert sent(files.content, next(files.content.manifest.pieces.spans(1, 1))) == b"2"


@pytest.mark.parametrize("path", ["a/one", "a", ""])
@pytest.mark.parametrize("kind", ["edit", "symlink", "pipe"])
def test_a_request_gets_no_other_bytes_before_the_change_is_noticed(files, top, path, kind):
    files.turn_to(manifest := manifest_of(top))
    assert lost(files) == set()
    published(own := top.with_name("own"), {"a/one": "S"})
    (top / path).rename(top.with_name("away"))
    if kind == "edit":
        (own / path).rename(top / path)
    elif kind == "symlink":
        (top / path).symlink_to(own / path)
    else:
        os.mkfifo(top / path)
    first = manifest.pieces.pieces_of(manifest.number_of("a/one")).first
    assert sent(files.content, next(manifest.pieces.spans(first, 1))) is None


def test_a_new_version_costs_only_the_files_that_it_changes(files, top, hashed):
    (top / "top").write_text("T")
    files.turn_to(version(top, OLD))
    assert lost(files) == {("top", 0)}
    hashed.clear()
    (top / "a/one").write_text("new")
    files.turn_to(version(top, edited(OLD, {"a/one": "new"})))
    assert (lost(files, samples=True), hashed) == ({("top", 0)}, ["a/one"])


def test_a_start_hashes_only_what_the_fetch_has_not_recorded(files, top, hashed, monkeypatch):
    monkeypatch.setenv("P2P_HASH_CACHE", str(top.with_name("hashes")))
    monkeypatch.setattr("peer.files.deliveries.inventory.are_reliable", lambda top: True)
    monkeypatch.setattr("peer.files.deliveries.inventory.show_writes", lambda *_: True)
    manifest = manifest_of(top)
    inventory = Inventory(top, manifests={manifest.id: manifest})
    assert not any(inventory.absent_and_different(manifest, lambda: None, needs_all=True))
    inventory.save(manifest)
    (top / "top").write_text("longer")
    files.turn_to(manifest)
    assert (lost(files), hashed) == ({("top", 0)}, ["top"])


def test_a_file_that_keeps_changing_rests_between_two_hashings(files, top, hashed, monkeypatch):
    monkeypatch.setattr(intact_pieces, "AGAIN_BYTES_S", 1)
    files.turn_to(manifest_of(top))
    lost(files)
    (top / "large").write_text(LARGE + "more")
    lost(files, samples=True)
    assert hashed.count("large") == 1
    assert 0 < files.hash_due(math.inf, lambda: False) < math.inf


def test_a_single_file_is_followed_too(top):
    with (
        closing(OpenFiles(8)) as opened,
        closing(IntactPieces(top / "large", opened, list)) as files,
    ):
        files.turn_to(manifest_of(top / "large"))
        assert lost(files) == set()
        os.truncate(top / "large", 2 * PIECE + 1)
        assert lost(files) == {("", 2)}


def _disturb(rng, top, entries):
    place = top / rng.choice([*entries, "a", "b", "b/c"])
    away = top.with_name(f"away{rng.random()}")
    with suppress(OSError):
        match rng.randrange(7):
            case 0:
                overwrite(place, rng.randrange(max(place.stat().st_size, 1)), b"?")
            case 1:
                os.truncate(place, rng.randrange(3 * PIECE))
            case 2:
                place.rename(away)
            case 3:
                place.rename(away)
                place.symlink_to(away)
            case 4:
                published(top, entries)
            case _:
                source = top.with_name("source") / place.relative_to(top)
                with suppress(OSError):
                    place.rename(away)
                (shutil.copytree if source.is_dir() else shutil.copy)(source, place)


def _wrong(top, entries):
    def piece(path, number):
        place = top / path
        if place.resolve() == top.resolve() / path and place.is_file():
            return place.read_bytes()[number * PIECE :][:PIECE]
        return b""

    return {
        (path, at // PIECE)
        for path, text in entries.items()
        for at in range(0, len(text), PIECE)
        if not piece(path, at // PIECE).startswith(text[at : at + PIECE].encode())
    }


@pytest.mark.full
@pytest.mark.parametrize("is_watched", [True, False])
@pytest.mark.parametrize("seed", range(3))
def test_the_announced_pieces_become_the_right_ones(files, top, seed, is_watched, monkeypatch):
    if not is_watched:
        monkeypatch.setattr(path_events, "join", lambda hear: None)
    rng, paths = random.Random(seed), ["top", "a/one", "a/two", "a.b", "b/c/three", "b/four"]
    entries = dict.fromkeys(paths, "text") | {"large": LARGE}
    files.turn_to(version(top, entries))

    def is_true():
        return lost(files, samples=not files._watch.sees_all) == _wrong(top, entries)

    for step in range(60):
        if not is_watched:  # only the times show a write then
            file_clock_after(stats.file_clock_ns() + 5_000_000)
        if rng.random() < 0.2:
            entries[rng.choice(paths)] = rng.choice([f"t{step}", LARGE[step:]])
            entries.pop(rng.choice(paths), None)
            files.turn_to(version(top, entries))
        else:
            _disturb(rng, top, entries)
        wait_until(is_true, f"the pieces are right after step {step}")
