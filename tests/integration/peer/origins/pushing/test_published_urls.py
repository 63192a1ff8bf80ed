"""A name from a URL has versions, and its origin stands in for lost copies."""

import random
from copy import replace

import pytest
from fleet.agent_world import pushing
from origins.origin_world import NAME, quick_world

from peer import NoSource
from peer.assembly.fetching_peer import parts_of
from peer.fleet.pushing.request import PushRequest
from peer.origins import last_resort, rereading, spool
from peer.origins.pushing.urls import UrlPublication
from tracker_raft import Conflict, LocalError, P2PError
from tracker_raft.fleet.client.agent_client import AgentClient

DATA = random.Random(3).randbytes(1_200_000)


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(last_resort, "QUIET_S", 0)
    with quick_world(tmp_path, b"", monkeypatch) as world:
        world.top = tmp_path / "origin"
        world.top.mkdir()
        (world.top / "a").write_bytes(DATA)
        (world.top / "empty").touch()
        world.new = lambda: world.peer(world.top.as_uri())
        yield world


def publish(world, **terms):
    return UrlPublication(
        pushing(world.new()), PushRequest("", NAME, **terms), world.top.as_uri()
    ).run()


def test_only_changed_files_make_the_next_version(world):
    first = publish(world, tag="stable", meta={"day": 1}).pushed.record
    assert (first.meta, first.origin) == ({"day": "1"}, world.top.as_uri())
    assert not publish(world).created
    (world.top / "a").write_bytes(DATA)
    assert not publish(world).created
    (world.top / "a").write_bytes(b"new")
    assert publish(world, tag="stable").created
    assert world.client.lookup(f"{NAME}@stable").version == 2


def test_one_entry_publishes_the_version_with_all_its_tags(world, monkeypatch):
    monkeypatch.setattr(world.client, "tag", None)
    for tags in (["a", "b"], ["c", "d"]):
        assert publish(world, tag=tags).pushed.version == 1
    assert dict(world.client.lookup(NAME).tags) == dict.fromkeys("abcd", 1)


def test_a_slow_publication_and_its_retry_leave_the_tag_to_a_later_one(world, monkeypatch):
    def overtaken(reader, *files):
        monkeypatch.setattr(rereading.LoneReader, "manifest", read)
        manifest = read(reader, *files)
        (world.top / "a").write_bytes(b"later")
        publish(world, tag="stable")
        (world.top / "a").write_bytes(DATA)
        return manifest

    read = rereading.LoneReader.manifest
    monkeypatch.setattr(rereading.LoneReader, "manifest", overtaken)
    for _ in range(2):
        with pytest.raises(Conflict, match="--anew"):
            publish(world, tag="stable")
        assert world.client.lookup(f"{NAME}@stable").size == len(b"later")
    assert publish(world, tag="stable", anew=True).pushed.record.size == len(DATA)


def test_an_origin_without_files_replaces_no_version(world):
    publish(world, tag="stable")
    for file in [*world.top.iterdir()]:
        file.unlink()
    with pytest.raises(P2PError, match="has no files"):
        publish(world, tag="stable")


def test_the_publisher_signs_where_an_agent_is_a_reader(world, monkeypatch):
    assert publish(world).pushed is None
    AgentClient(world.client).report_agent("a", host="a", run=1)
    readers = [replace(one, is_reader=True, draining=True) for one in world.client.agents()]
    monkeypatch.setattr(world.client, "agents", lambda: readers)
    assert publish(world).pushed.version == 1


@pytest.mark.parametrize("room", [1, 10**12], ids=["room", "no-room"])
def test_a_host_reads_the_origin_when_every_copy_is_gone(world, monkeypatch, room):
    monkeypatch.setattr(spool, "SPOOL_FACTOR", room)
    publish(world)
    with world.new() as first:
        world.fetch(first, "first")
    assert (world.fetch(world.new()).path / "a").read_bytes() == DATA


@pytest.mark.parametrize("knows_the_manifest", [False, True])
def test_other_bytes_at_the_origin_are_refused(world, knows_the_manifest):
    publish(world, tag="stable")
    peer = world.new()
    if knows_the_manifest:
        peer.list_files(NAME)
        parts_of(peer).fetcher.sources.origins.known.spools.clear()
    (world.top / "a").write_bytes(DATA[::-1])
    with pytest.raises(NoSource, match="no longer has the files of"):
        world.fetch(peer)


@pytest.mark.parametrize("tag", [None, "stable"], ids=["bound", "published"])
def test_a_program_without_an_agent_lists_and_opens_it(world, tag):
    publish(world, tag=tag)
    peer = world.new()
    assert [one.path for one in peer.list_files(NAME)] == ["a", "empty"]
    with peer.open(NAME, "a") as file:
        assert file.read() == DATA


def test_all_transfers_of_a_peer_pass_one_limit(world, monkeypatch):
    publish(world)
    peer, counted = world.new(), []
    monkeypatch.setattr(
        parts_of(peer).fetcher.sources.pool.down, "wait", lambda size, _: counted.append(size)
    )
    world.fetch(
        peer,
        on_start=lambda one: counted.append(
            one.down is not parts_of(peer).fetcher.sources.pool.down
        ),
    )
    assert sum(counted) == len(DATA)


def test_files_that_have_moved_get_a_version_with_the_new_origin(world):
    assert "only the origin has" in publish(world, tag="stable").pushed.warning
    world.top = world.top.rename(world.top.with_name("moved"))
    assert publish(world).pushed.record.origin == world.top.as_uri()


def test_a_superseded_version_is_not_hashed_at_the_origin(world, monkeypatch):
    publish(world, tag="stable")
    (world.top / "a").write_bytes(DATA[::-1])
    publish(world)
    monkeypatch.delattr(rereading.LoneReader, "manifest")
    with pytest.raises(NoSource, match="Use a later version"):
        world.new().list_files(f"{NAME}@v1")


def test_the_right_url_replaces_one_that_has_failed(world):
    right, world.top = world.top, world.top / "typo"
    publish(world)
    with pytest.raises(LocalError, match="Publish the name again with the right URL"):
        world.fetch(world.new())
    world.top = right
    publish(world)
    assert (world.fetch(world.new()).path / "a").read_bytes() == DATA
