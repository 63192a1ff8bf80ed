"""A base that a push leaves outlasts the user's files, and costs the store nothing of value."""

from __future__ import annotations

import errno
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest
from fleet.content_store_driver import put, random_file, stored_files
from store_driver import PIECE, make_tree
from waiting import LIMIT_S

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.agent.fetches import ContentFetch
from peer.fleet.agent.transfers import PeerTransfers
from peer.fleet.store import bases, copying, reserve
from peer.fleet.store.disk import Disk
from peer.fleet.store.reserve import Reserve
from peer.fleet.store.store import ContentStore
from peer.tasks import Cancel
from peer.transfer.delta.base import Base
from tracker_raft.errors import Damaged, LocalError


@pytest.fixture(autouse=True)
def _spare(monkeypatch):
    monkeypatch.setattr(reserve, "DEFAULT_RESERVE", Reserve(size_bytes=PIECE, is_firm=False))


@pytest.fixture
def store(tmp_path):
    return ContentStore(tmp_path / "store", limit_bytes=2 * PIECE)


def id_of(scanned):
    return content_id(scanned.manifest.encode())


def add(store, path, name="m", **how):
    scanned = random_file(path)
    return id_of(scanned) if store.bases.add(scanned, name, **how) else None


def test_a_base_outlasts_the_files_and_is_no_stored_copy(tmp_path):
    store, scanned = ContentStore(tmp_path / "store"), make_tree(tmp_path / "source")
    data = Base.scanned(scanned).read(0, scanned.manifest.size)
    assert store.bases.add(scanned, "m")
    for source in scanned.sources:
        assert Path(source.path).stat().st_nlink == 1
        Path(source.path).write_bytes(b"the next step")
    found = ContentStore(store.directory).bases.find(id_of(scanned))
    assert Base.scanned(found).read(0, len(data)) == data
    store.sync()
    here = store.snapshot()
    assert (here.bases, dict(here.stored), here.durable) == ({id_of(scanned)}, {}, set())


def test_only_new_files_are_copied_also_through_links(tmp_path, monkeypatch):
    store, top = ContentStore(tmp_path / "store"), tmp_path / "top"
    top.mkdir()
    (top / "frozen").write_bytes(b"frozen")
    store.bases.add(scan(top), "m")
    (tmp_path / "elsewhere").write_bytes(b"trained")
    (top / "a").symlink_to(tmp_path / "elsewhere")
    (top / "b").write_bytes(b"trained")
    (top / "c").symlink_to(tmp_path / "elsewhere")
    written, write = [], copying.write_all
    monkeypatch.setattr(copying, "write_all", lambda *a: (written.append(bytes(a[1])), write(*a)))
    monkeypatch.setattr(copying._Copier, "_cloned", lambda *_: False)
    scanned = scan(top, follow_links=True)
    store.bases.add(scanned, "m")
    assert written == [b"trained"]
    assert Base.scanned(store.bases.find(id_of(scanned))).read(0, 99) == b"trained" * 3 + b"frozen"


def test_a_base_evicts_only_bases_and_only_when_asked(store, tmp_path):
    version, first = put(store, random_file(tmp_path / "v")), add(store, tmp_path / "1")
    assert add(store, tmp_path / "2") is None
    assert store.snapshot().bases == {first}
    second = add(store, tmp_path / "2", evict_bases=True)
    assert (store.snapshot().bases, [*store.snapshot().stored]) == ({second}, [version])
    put(store, random_file(tmp_path / "w"))
    assert store.find(version) is not None, "the newer base went first"
    assert add(store, tmp_path / "3", evict_bases=True) is None
    assert (len(store.contents()), store.unfinished()) == (2, [])


@pytest.mark.parametrize(("free", "fits"), [(2 * PIECE - 1, False), (2 * PIECE, True)])
def test_a_base_leaves_others_their_part_of_the_disk(tmp_path, free, fits):
    store = ContentStore(tmp_path / "store", limit_bytes=9 * PIECE, free=lambda _: free)
    assert bool(add(store, tmp_path / "1")) is fits


def test_old_bases_go_by_name_and_by_number(tmp_path, monkeypatch):
    monkeypatch.setattr(bases, "BASES_MAX", 2)
    store, ids = ContentStore(tmp_path / "store"), []
    for number, name in enumerate(["pinned", "a", "b", "m", "m"], 1):
        ids.append(add(store, tmp_path / str(number), name))
        os.utime(store.directory / "incoming" / ids[-1].hex() / "manifest", (number, number))
    store.pin(ids[0])
    ContentStore(store.directory).bases.prune("m", {ids[4]})
    assert store.snapshot().bases == {ids[0], ids[2], ids[4]}
    assert len(stored_files(store)) == 3


def test_a_fetch_takes_over_the_files_of_a_base(store, tmp_path):
    scanned = random_file(tmp_path / "1")
    store.bases.add(scanned, "m")
    assert store.room_for(id_of(scanned), scanned.manifest) == 0
    store.adopt(id_of(scanned))
    assert store.bases.add(scanned, "m")
    store.bases.prune("m", ())
    assert store.find(id_of(scanned)) and store.bases.find(id_of(scanned))


@pytest.mark.parametrize("fault", ["changed", "full disk"])
def test_a_failed_copy_leaves_nothing(store, tmp_path, monkeypatch, fault):
    def no_space(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    scanned = random_file(tmp_path / "1")
    if fault == "changed":
        (tmp_path / "1").write_bytes(b"x" * PIECE)
    else:
        monkeypatch.setattr(copying._Copier, "_cloned", no_space)
    with pytest.raises(Damaged if fault == "changed" else LocalError):
        store.bases.add(scanned, "m")
    assert not [*(store.directory / "incoming").iterdir(), *stored_files(store)]


@pytest.mark.parametrize("then", ["repeated", "pruned"])
def test_what_a_kill_leaves_is_no_base_and_does_not_stay(store, tmp_path, monkeypatch, then):
    scanned = random_file(tmp_path / "1")
    with monkeypatch.context() as killed:
        killed.setattr(copying.Delivery, "move", lambda _: None)  # the partial stays
        store.bases.add(scanned, "m")
    assert store.bases.find(id_of(scanned)) is None
    if then == "repeated":
        assert store.bases.add(scanned, "m") and store.bases.find(id_of(scanned))
    else:
        store.bases.prune("m", ())
    assert not [*store.directory.glob("incoming/*/*content*")]


@pytest.mark.parametrize("intact", [True, False])
def test_a_base_is_hashed_after_a_restart(store, tmp_path, monkeypatch, intact):
    content = add(store, tmp_path / "1")
    if not intact:
        file = store.bases.find(content).sources[0]
        Path(file.path).chmod(0o600)
        Path(file.path).write_bytes(bytes(file.size))
        os.utime(file.path, ns=(file.mtime_ns, file.mtime_ns))
    monkeypatch.setattr(Disk, "boot_id", lambda _: b"another boot")
    assert bool(ContentStore(store.directory).bases.find(content)) is intact


def test_a_fetch_that_waits_for_its_manifest_keeps_its_place(store, tmp_path):
    scanned = random_file(tmp_path / "1")
    place = store.incoming(id_of(scanned))
    assert ContentStore(store.directory).bases.add(scanned, "m")
    assert not [*place.parent.iterdir(), *stored_files(store)]


def test_an_agent_fetches_only_after_the_push_has_moved_its_files(tmp_path, monkeypatch):
    """Broken if a rollout fails on the machine of the push, because the destination exists."""
    store, scanned = ContentStore(tmp_path / "store"), make_tree(tmp_path / "source")
    fetch, copy_out = ContentFetch(id_of(scanned), "m", work=None), bases.copy_out
    fetch.cancel, copied, may_move = Cancel(), threading.Event(), threading.Event()

    def copy_and_pause(*arguments, **named):
        copy_out(*arguments, **named)
        copied.set()
        may_move.wait(LIMIT_S)

    monkeypatch.setattr(bases, "copy_out", copy_and_pause)
    monkeypatch.setattr(fetch, "report", lambda _: may_move.set())
    fetcher = SimpleNamespace(fetch=lambda request: request.dest.exists())
    into = store.directory / "incoming" / fetch.content.hex() / "content"
    with ThreadPoolExecutor() as pool:
        added = pool.submit(ContentStore(store.directory).bases.add, scanned, "m")
        assert copied.wait(LIMIT_S) and into.exists()
        met_files = PeerTransfers(fetcher, store).fetch(fetch, into, lambda _: True)
        may_move.set()
        assert added.result() and not met_files
    assert store.room_for(fetch.content, scanned.manifest) == 0
    assert store.adopt(fetch.content)
