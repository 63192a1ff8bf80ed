"""A program copies a tree while the agent still fetches and stores it."""

from __future__ import annotations

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from fleet.agent_world import running_agent, socket_directory
from fleet.content_store_driver import check_store, rot
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK, Gate
from waiting import wait_until

from peer import Cancelled, Peer
from peer.assembly.fetching_peer import parts_of
from peer.fleet.fetching import early_copy, through_agent
from peer.fleet.store import copying
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError

FILES = {"a": b"first", "b": b"second", "equal": b"first", "empty": b""}


def read(top):
    return {path.name: path.read_bytes() for path in top.iterdir()}


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr(early_copy, "FILES_MIN", 1)
    trackers = MachineClient()
    with (
        socket_directory() as directory,
        Peer(client=trackers, limits=QUICK, agent=False) as giver,
        running_agent(tmp_path / "store", trackers, directory / "agent.sock") as agent,
        Peer(client=trackers, limits=QUICK, agent=str(directory / "agent.sock")) as peer,
    ):
        yield giver, agent.store, peer


def share(giver, top, files):
    top.mkdir()
    for name, data in files.items():
        (top / name).write_bytes(data)
    giver.share(top, "tree")


@pytest.fixture
def world(hosts, tmp_path, monkeypatch):
    """The agent adopts the tree only after the program has tried to copy all files."""
    arrived, copied = threading.Event(), threading.Event()
    world = SimpleNamespace(before_copy=lambda: None, before_adopt=lambda: None, copies=0)
    adopt, copy_out = ContentStore.adopt, through_agent.copy_out

    def adopt_late(*arguments):
        arrived.set()
        assert copied.wait(60)
        world.before_adopt()
        return adopt(*arguments)

    def copy(*arguments, confirm, **named):
        assert arrived.wait(60)
        world.copies += 1
        try:
            if world.copies == 1:
                world.before_copy()
            copy_out(*arguments, confirm=lambda: (copied.set(), confirm()), **named)
        finally:
            copied.set()

    monkeypatch.setattr(ContentStore, "adopt", adopt_late)
    monkeypatch.setattr(through_agent, "copy_out", copy)
    giver, world.store, peer = hosts
    share(giver, tmp_path / "tree", FILES)
    world.fetch = lambda: peer.fetch("tree", tmp_path / "copy")
    return world


def fail():
    raise LocalError("the disk fails")


def test_the_copy_gets_its_name_after_the_agent_has_stored_the_tree(world, tmp_path):
    seen = []
    world.before_adopt = lambda: seen.append((tmp_path / "copy").exists())
    fetched = world.fetch()
    assert (fetched.by_agent, fetched.bytes, fetched.peers) == (True, 16, 1)
    assert (read(fetched.path), seen, world.copies) == (FILES, [False], 1)
    assert len(world.store.contents()) == 1


def test_a_file_that_rots_before_it_is_stored_is_repaired(world):
    world.before_copy = lambda: rot(next(world.store.directory.glob("incoming/*/content/b")), 0)
    fetched = world.fetch()
    assert fetched.by_agent
    assert read(fetched.path) == FILES
    check_store(world.store)


def test_a_program_fetches_alone_if_the_agent_fails_to_store(world):
    world.before_adopt = fail
    fetched = world.fetch()
    assert not fetched.by_agent
    assert read(fetched.path) == FILES


def test_a_failed_copy_leaves_the_tree_in_the_store(world, tmp_path):
    world.before_copy = fail
    with pytest.raises(LocalError, match="the disk fails"):
        world.fetch()
    assert len(world.store.contents()) == 1
    assert not (tmp_path / "copy").exists()


@pytest.mark.parametrize("cancels", [False, True])
def test_files_are_copied_before_the_last_one_arrives(hosts, tmp_path, monkeypatch, cancels):
    monkeypatch.setattr(copying, "BATCH_FILES", 1)
    (giver, _, peer), cancel = hosts, threading.Event()
    files = {str(n): random.Random(n).randbytes(200_000) for n in range(30)}
    share(giver, tmp_path / "tree", files)
    gate = Gate(1).hold(parts_of(giver).fetcher.sources.service.start().seeder)
    with ThreadPoolExecutor(1) as pool:
        fetch = pool.submit(peer.fetch, "tree", tmp_path / "copy", cancel=cancel)
        try:
            wait_until(lambda: any(tmp_path.glob(".copy.*.part/*")), "a file is copied")
        finally:
            (cancel.set if cancels else gate.open)()
    if cancels:
        assert isinstance(fetch.exception(), Cancelled)
        assert not any(tmp_path.glob("*copy*"))
    else:
        assert fetch.result().by_agent
        assert read(tmp_path / "copy") == files


def test_files_that_the_store_had_do_not_count_as_transferred(hosts, tmp_path):
    giver, _, peer = hosts
    share(giver, tmp_path / "tree", {"a": b"first", "b": b"second"})
    peer.fetch("tree", tmp_path / "copy")
    (tmp_path / "tree" / "c").write_bytes(b"new")
    giver.share(tmp_path / "tree", "more")
    fetched = peer.fetch("more", tmp_path / "again")
    assert (fetched.bytes, fetched.bytes_resumed) == (14, 11)
