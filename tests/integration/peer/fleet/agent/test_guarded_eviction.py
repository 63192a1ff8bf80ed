"""A real store that evicts only what a state machine releases, and what frees space."""

import os

import pytest
from fleet.content_store_driver import put, random_file, stored_files
from fleet.store_copies import copy_to
from machine_client import MachineClient
from store_driver import PIECE

from peer.fleet.agent.guard import TrackerGuard, note_holder
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError, NoTracker
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.retention import Tag


@pytest.fixture
def client():
    return MachineClient()


@pytest.fixture
def store(tmp_path, client):
    """Of the agent ``b``, with room for two contents."""
    store = ContentStore(tmp_path / "store", limit_bytes=2 * PIECE)
    AgentClient(client).report_agent("b", host="b", run=1)
    note_holder(store.directory, "b")
    store.guard_by(TrackerGuard(store.directory, client))
    return store


def add(store):
    top = store.directory.parent
    return put(store, random_file(top / str(len([*top.iterdir()]))))


def add_tagged(store, client):
    content = add(store)
    client.call(Publish("m", content, PIECE, 100, PIECE))
    client.call(Tag("m", "good", 1))
    return content


def stored(store):
    return {one.content for one in store.contents()}


def test_the_last_copy_of_a_tagged_version_outlasts_newer_contents(store, client):
    tagged = add_tagged(store, client)
    newest = [add(store) for _ in range(3)][-1]
    assert stored(store) == {tagged, newest}
    with pytest.raises(LocalError, match="copies that the cluster needs"):
        store.gc(1)


def test_without_trackers_nothing_is_evicted(store, client):
    both = {add(store), add(store)}
    client.refused["release_copies"] = NoTracker("all are down")
    with pytest.raises(LocalError, match="trackers could not be asked: all are down"):
        add(store)
    assert stored(store) == both


def test_a_store_does_not_count_on_its_own_former_id(store, client):
    tagged = add_tagged(store, client)
    AgentClient(client).report_copies(
        "b", AgentClient(client).held_copies("b").revision, [tagged], [], 0, b""
    )
    AgentClient(client).report_agent("renamed", host="renamed", run=1)
    note_holder(store.directory, "renamed")
    assert TrackerGuard(store.directory, client).release([tagged]) == {tagged}


@pytest.mark.parametrize("limit_bytes", [None, 2 * PIECE])
def test_a_content_with_hard_links_elsewhere_frees_nothing(tmp_path, limit_bytes):
    def free(_):
        return 10**15 if limit_bytes else (2 - len(stored_files(store))) * PIECE

    store = ContentStore(tmp_path / "store", limit_bytes=limit_bytes, reserve=0, free=free)
    linked, _ = add(store), add(store)
    copy_to(store, linked, tmp_path / "link", link=True)
    os.utime(store.directory / "contents" / linked.hex() / "manifest", (1, 1))
    new = add(store)
    assert stored(store) == {linked, new}
    store.pin(new)
    if limit_bytes is None:
        with pytest.raises(LocalError, match="hard links elsewhere"):
            add(store)
    else:  # the limit counts what is in the store, wherever else it is
        assert {add(store), new} == stored(store)
