"""If a test here fails, a fetch succeeds with other bytes than were published, or fails for data
that is right."""

from __future__ import annotations

import os
import random
import shutil
from pathlib import Path

import pytest
from fake_client import FakeClient
from peer_world import no_source
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.open_files import OpenFiles
from peer.files.partials.partial import PartialChanged
from peer.files.source import hash_cache, scan
from peer.files.source.shared_files import SharedFiles
from peer.transfer.download import downloader
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import stamps

LARGE = random.Random(1).randbytes(1_500_000)


@pytest.fixture
def source(tmp_path):
    top = tmp_path / "source"
    (top / "sub").mkdir(parents=True)
    (top / "empty").mkdir()
    (top / "sub/large").write_bytes(LARGE)
    (top / "small").write_bytes(b"small")
    (top / "small").chmod(0o755)
    return top


@pytest.fixture
def trackers(source):
    trackers = FakeClient()
    with Peer(client=trackers, watch_s=3600) as seeder:
        assert seeder.share(source, "tree").record.piece_bytes < len(LARGE)
        seeder.share(source / "sub/large", "file")
        yield trackers


@pytest.fixture
def peer(trackers):
    with Peer(client=trackers, agent=False) as peer:
        yield peer


def same(one, other):
    return scan.scan(one).manifest == scan.scan(other).manifest


def rot(path):
    """Other bytes under the same size, inode and modification time."""
    before = stamps.status(path)

    def write():
        with path.open("r+b") as file:
            file.write(b"\0\0\0")
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        return stamps.status(path).st_ctime_ns > before.st_ctime_ns

    wait_until(write, "a tick")


def put_in_place(path, data):
    path.with_name("new").write_bytes(data)
    path.with_name("new").chmod(path.stat().st_mode)
    path.with_name("new").replace(path)


def append(path):
    with path.open("ab") as file:
        file.write(b"more")


OF_A_FILE = {
    "removed": Path.unlink,
    "truncated": lambda path: os.truncate(path, 2),
    "longer": append,
    "rotten": rot,
    "replaced": lambda path: put_in_place(path, b"x" * path.stat().st_size),
    "a link": lambda path: (path.unlink(), path.symlink_to("/dev/zero")),
    "a pipe": lambda path: (path.unlink(), os.mkfifo(path)),
}
OF_A_TREE = {
    "all removed": shutil.rmtree,
    "directory removed": lambda top: shutil.rmtree(top / "sub"),
    "empty directory removed": lambda top: (top / "empty").rmdir(),
    "file added": lambda top: (top / "sub/stray").write_bytes(b"stray"),
    "mode changed": lambda top: (top / "small").chmod(0o644),
    **{f"small {how}": lambda top, do=do: do(top / "small") for how, do in OF_A_FILE.items()},
    **{f"large {how}": lambda top, do=do: do(top / "sub/large") for how, do in OF_A_FILE.items()},
}


def before_finish(monkeypatch, change, times=1):
    """Change the partial when its last piece has arrived. Returns the stores that got so far."""
    finish, stores = IncomingFiles.finish, []

    def changed(store, *args):
        stores.append(store)
        if len(stores) <= times:
            change(store.part)
        finish(store, *args)

    monkeypatch.setattr(IncomingFiles, "finish", changed)
    return stores


@pytest.mark.parametrize("how", OF_A_TREE)
def test_a_partial_tree_that_changes_is_repaired(peer, source, tmp_path, monkeypatch, how):
    before_finish(monkeypatch, OF_A_TREE[how])
    assert same(peer.fetch("tree", tmp_path / "copy").path, source)
    assert sorted(one.name for one in (tmp_path / "copy").iterdir()) == ["empty", "small", "sub"]
    assert not list(tmp_path.glob(".copy*"))


@pytest.mark.parametrize("how", ["removed", "truncated", "longer", "rotten", "replaced"])
def test_a_partial_file_that_changes_is_repaired(peer, tmp_path, monkeypatch, how):
    before_finish(monkeypatch, OF_A_FILE[how])
    assert peer.fetch("file", tmp_path / "copy").path.read_bytes() == LARGE


def test_a_directory_that_goes_before_its_pieces_is_made_again(peer, source, tmp_path, monkeypatch):
    make, stores = IncomingFiles.__init__, []

    def made(store, *args, **options):
        make(store, *args, **options)
        stores.append(store)
        if len(stores) == 1:
            (store.part / "sub").rmdir()

    monkeypatch.setattr(IncomingFiles, "__init__", made)
    assert same(peer.fetch("tree", tmp_path / "copy").path, source)


def test_new_times_and_inodes_cost_no_transfer(peer, source, tmp_path, monkeypatch):
    def restore(top):
        put_in_place(top / "sub/large", LARGE)
        os.utime(top / "small", (0, 0))

    stores = before_finish(monkeypatch, restore)
    assert same(peer.fetch("tree", tmp_path / "copy").path, source)
    assert len(stores) == 1


def test_a_partial_that_always_changes_replaces_nothing_and_is_not_seeded(
    peer, trackers, tmp_path, monkeypatch
):
    (tmp_path / "copy").write_bytes(b"old")
    stores = before_finish(monkeypatch, rot, times=99)
    with pytest.raises(PartialChanged, match="1 of its pieces"):
        peer.fetch("file", tmp_path / "copy", update=True, seed=True)
    assert (tmp_path / "copy").read_bytes() == b"old"
    assert peer.id not in [one.peer for one in trackers.peers(stores[0].id).peers if one.complete]


def test_the_verification_is_reported_and_can_be_stopped(peer, tmp_path, monkeypatch):
    def stop(moment):
        if moment.phase == "verifying":
            raise KeyboardInterrupt

    before_finish(monkeypatch, lambda _: monkeypatch.setattr(downloader, "TICK_S", 0))
    with pytest.raises(KeyboardInterrupt):
        peer.fetch("file", tmp_path / "copy", progress=stop, verify=True)
    assert peer.fetch("file", tmp_path / "copy").bytes_resumed == len(LARGE)


@pytest.mark.parametrize("how", OF_A_FILE)
def test_a_partial_that_changed_between_two_fetches(peer, source, tmp_path, monkeypatch, how):
    def interrupt(top):
        raise KeyboardInterrupt

    stores = before_finish(monkeypatch, interrupt)
    with pytest.raises(KeyboardInterrupt):
        peer.fetch("tree", tmp_path / "copy")
    OF_A_FILE[how](stores[0].part / "sub/large")
    fetched = peer.fetch("tree", tmp_path / "copy")
    assert same(fetched.path, source)
    assert 0 < fetched.bytes_resumed < fetched.bytes


@pytest.mark.parametrize("how", [how for how in OF_A_TREE if how != "all removed"])
def test_a_damaged_destination_is_not_already_there(peer, source, tmp_path, how):
    copy = Path(shutil.copytree(source, tmp_path / "copy"))
    assert peer.fetch("tree", copy).already_there
    OF_A_TREE[how](copy)
    with pytest.raises(LocalError, match="exists"):
        peer.fetch("tree", copy)
    assert not peer.fetch("tree", copy, update=True, delete=True).already_there
    assert same(copy, source)


def test_a_destination_that_changes_while_it_is_hashed(peer, source, tmp_path):
    copy, changes = Path(shutil.copytree(source, tmp_path / "copy")), [Path.unlink]

    def hashed(moment):
        if moment.bytes_done == moment.bytes_total and changes:
            changes.pop()(copy / "small")

    assert not peer.fetch("tree", copy, update=True, progress=hashed).already_there
    assert same(copy, source)


def test_a_neighbour_with_a_rotten_partial_passes_nothing_on(peer, trackers, tmp_path, monkeypatch):
    def neighbour(part):
        rot(part)
        with Peer(client=trackers, agent=False) as other:
            other.fetch("file", tmp_path / "second")

    before_finish(monkeypatch, neighbour)
    peer.fetch("file", tmp_path / "first")
    assert (tmp_path / "first").read_bytes() == (tmp_path / "second").read_bytes() == LARGE


@pytest.mark.full
def test_a_stale_hash_cache_gives_no_wrong_bytes(peer, trackers, tmp_path, monkeypatch):
    monkeypatch.setenv(hash_cache.ENVIRONMENT, str(tmp_path / "cache"))
    monkeypatch.setattr(scan, "CONTENT_BYTES_MIN", 0)
    for module in ("listing", "scanned"):
        monkeypatch.setattr(
            f"peer.files.source.{module}.stamps_of", lambda _: hash_cache.stamps_of(first)
        )
    monkeypatch.setattr(hash_cache, "is_settled", lambda *_: True)
    path = tmp_path / "cached"
    path.write_bytes(LARGE[::-1])
    first = path.stat()
    with Peer(client=trackers) as seeder:
        content = seeder.share(path).content
    rot(path)
    with pytest.raises(LocalError, match="exists"):
        peer.fetch("cached", path)
    with Peer(client=trackers) as seeder:
        assert seeder.share(path).content == content, "the cache is deceived"
        with no_source("sent wrong bytes for"):
            peer.fetch("cached", tmp_path / "copy", stall_timeout_s=0.2)
    assert not (tmp_path / "copy").exists()


@pytest.mark.parametrize("how", ["touched", "restored"])
def test_a_shared_file_with_the_same_bytes_stays_shared(tmp_path, how):
    trackers, path, withdrawn = FakeClient(), tmp_path / "shared", []
    path.write_bytes(LARGE)
    with Peer(client=trackers, watch_s=0.01) as seeder, Peer(client=trackers) as peer:
        content = seeder.share(path, on_withdrawn=withdrawn.append).content
        (source,) = parts_of(seeder).service.contents[content]._sources
        peer.fetch("shared", tmp_path / "before")
        if how == "restored":
            put_in_place(path, LARGE)
        os.utime(path, ns=(700, 700))
        wait_until(lambda: withdrawn or source.mtime_ns == 700, "the file to be hashed again")
        assert peer.fetch("shared", tmp_path / "after").path.read_bytes() == LARGE
        assert not withdrawn


@pytest.mark.parametrize(
    ("change", "times", "is_kept"),
    [(os.utime, 1, True), (os.utime, 99, False), (rot, 1, False)],
    ids=["touched", "touched again and again", "rotten"],
)
def test_a_shared_file_that_changes_while_it_is_hashed_again(tmp_path, change, times, is_kept):
    path, changes = tmp_path / "shared", iter(range(times))
    path.write_bytes(b"one piece")
    content = SharedFiles(scan.scan(path), OpenFiles(1))

    def stopped():
        if next(changes, None) is not None:
            before = stamps.status(path).st_ctime_ns
            wait_until(lambda: change(path) or stamps.status(path).st_ctime_ns > before, "a tick")
        return False

    assert content.renew(0, stopped) is is_kept
    if is_kept:
        content.check(0)


@pytest.mark.parametrize("how", ["rotten", "truncated", "directory removed"])
def test_an_open_file_is_repaired_when_it_is_read(peer, tmp_path, monkeypatch, how):
    temporary = tmp_path / "tmp"
    temporary.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(temporary))
    with peer.open("file") as file:
        wait_until(lambda: list(temporary.glob("*/content")), "the download to end")
        (data,) = temporary.glob("*/content")
        OF_A_FILE.get(how, lambda path: shutil.rmtree(path.parent))(data)
        assert file.read() == LARGE
    assert not list(temporary.iterdir())


def test_a_content_that_is_shared_again_is_served_from_its_new_file(tmp_path):
    trackers, path = FakeClient(), tmp_path / "shared"
    path.write_bytes(LARGE)
    with Peer(client=trackers, watch_s=3600) as seeder, Peer(client=trackers) as peer:
        seeder.share(path)
        peer.fetch("shared", tmp_path / "before")
        rot(path)
        put_in_place(path, LARGE)
        seeder.share(path)
        assert peer.fetch("shared", tmp_path / "after").path.read_bytes() == LARGE
