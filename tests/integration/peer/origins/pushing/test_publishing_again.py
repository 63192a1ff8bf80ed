"""A URL is published again, and the version that the call reports can be fetched."""

import errno
from contextlib import ExitStack, contextmanager
from unittest.mock import Mock

import pytest
from fleet.agent_world import pushing, running_agent, socket_directory
from origins.origin_world import NAME, quick_world
from origins.registries import Registry
from waiting import wait_until

from bench.harness.hub import FakeHub
from peer.assembly.fetching_peer import parts_of
from peer.files.partials.piece_files import PieceFiles
from peer.fleet.agent.causes import code_of
from peer.fleet.pushing import run, served
from peer.fleet.pushing.request import NotPushed, PushRequest
from peer.fleet.pushing.restarts import takers
from peer.origins import last_resort, spool
from peer.origins.pushing.urls import UrlPublication
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import LocalError

DATA, STABLE = b"weights", f"{NAME}@stable"
each_scheme = pytest.mark.parametrize("world", ["http", "hf", "oci"], indirect=True)


@pytest.fixture
def world(request, tmp_path, monkeypatch):
    """Its ``url`` and its ``local`` path have equal files. ``allowed`` gives access to the URL."""
    monkeypatch.setattr(last_resort, "QUIET_S", 0)
    scheme = getattr(request, "param", "http")
    with ExitStack() as ends, quick_world(tmp_path, DATA, monkeypatch) as world:
        world.local = tmp_path / "local"
        world.local.mkdir()
        (world.local / "w").write_bytes(DATA)
        if scheme == "hf":
            hub = ends.enter_context(FakeHub())
            hub.push("org/m", {"w": DATA})
            monkeypatch.setenv("HF_ENDPOINT", hub.url)
            world.url, world.allowed = "hf://org/m", "hf://org/"
        elif scheme == "oci":
            monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "auth.json"))
            world.registry = registry = ends.enter_context(Registry())
            registry.add_artifact("m", "v1", {"w": DATA})
            world.url, world.allowed = f"oci://{registry.host}/m:v1", f"oci+http://{registry.host}/"
        else:
            world.url = world.allowed = world.server.url
            world.local /= "w"
        yield world


def publish(world, tag="stable", **terms):
    with world.peer(world.allowed) as peer:
        return UrlPublication(pushing(peer), PushRequest("", NAME, tag, **terms), world.url).run()


def fetched(world, *, has_access):
    peer = world.peer(world.allowed if has_access else world.directory.as_uri())
    path = peer.fetch(STABLE, world.directory / "copy").path
    return (path / "w" if path.is_dir() else path).read_bytes()


def share_and_leave(world):
    with world.peer() as peer:
        peer.share(world.local, NAME)


@contextmanager
def agent(world, store="store", **options):
    """It has no access to the origin."""
    count = len(takers(world.client.agents(), None))
    with (
        socket_directory() as place,
        running_agent(world.directory / store, world.client, place / "a", **options),
    ):
        wait_until(lambda: len(takers(world.client.agents(), None)) > count, "it is registered")
        yield


@each_scheme
def test_a_lost_version_without_an_origin_is_followed_by_one_with_the_url(world):
    share_and_leave(world)
    done = publish(world)
    assert (done.created, done.pushed.record.origin) == (True, done.url)
    assert fetched(world, has_access=True) == DATA


@each_scheme
@pytest.mark.parametrize(("first", "version"), [(share_and_leave, 2), (publish, 1)])
def test_agents_get_the_files_of_a_version_without_a_copy(world, first, version):
    first(world)
    with agent(world):
        done = publish(world).pushed
        assert (done.version, len(done.holders)) == (version, 1)
        assert fetched(world, has_access=False) == DATA


@pytest.mark.parametrize("factor", [1, 10**20], ids=["set aside", "read twice"])
def test_a_full_disk_is_not_blamed_on_the_origin_that_alone_has_a_version(
    world, monkeypatch, factor
):
    publish(world)
    monkeypatch.setattr(spool, "SPOOL_FACTOR", factor)
    monkeypatch.setattr(PieceFiles, "_write", Mock(side_effect=OSError(errno.ENOSPC, "full")))
    with pytest.raises(LocalError, match="cannot write") as raised:
        fetched(world, has_access=True)
    assert code_of(raised.value) == "no_room"


def test_a_wait_ends_although_the_hosts_cannot_read_the_origin(world):
    publish(world, meta={"day": 1})
    world.client.place(STABLE)
    with agent(world):
        done = publish(world, wait=True).pushed
        assert (done.version, done.record.meta) == (1, {"day": "1"})
        assert [one.is_complete for one in done.rollouts] == [True]


@pytest.mark.parametrize("world", ["oci"], indirect=True)
def test_a_lost_version_of_a_deleted_artifact_does_not_stand_for_an_equal_one(world):
    publish(world)
    world.registry.manifests.clear()
    world.registry.add_artifact("other", "v1", {"w": DATA})
    world.url = world.url.replace("/m:", "/other:")
    assert publish(world).created
    assert fetched(world, has_access=True) == DATA


def test_a_seeder_that_only_the_trackers_list_is_no_copy(world, monkeypatch):
    monkeypatch.setattr(served, "ANSWER_S", 0.1)
    share_and_leave(world)
    (other := world.peer()).listen()
    address = str(parts_of(other).fetcher.sources.service.local_address)
    SwarmClient(world.client).join(
        "dead", address, world.client.lookup(NAME).content, complete=True
    )
    assert publish(world).created


def test_an_unchanged_listing_proves_nothing_without_a_copy(world):
    world.server.version = lambda: {"ETag": '"always"'}
    publish(world)
    again = publish(world)
    assert not again.created
    assert "only the origin has" in again.pushed.warning
    world.server.data = DATA.upper()
    assert publish(world).created
    assert fetched(world, has_access=True) == DATA.upper()


def test_a_served_version_with_an_unchanged_listing_is_not_read(world):
    publish(world)
    world.peer().share(world.local, f"{NAME}@v1")
    world.server.requests.clear()
    done = publish(world, "next")
    assert (done.created, done.pushed.warning, len(world.server.requests)) == (False, "", 1)
    assert world.client.lookup(f"{NAME}@next").version == 1


def test_a_change_of_equal_size_is_found_at_a_url_without_a_validator(world):
    world.server.version = dict
    publish(world)
    world.peer().share(world.local, f"{NAME}@v1")
    assert not publish(world).created
    world.server.data = DATA.upper()
    assert publish(world).created
    assert fetched(world, has_access=True) == DATA.upper()


def test_a_pushed_version_keeps_its_number_and_its_number_of_copies(world):
    with agent(world, "a"), agent(world, "b"):
        world.peer().push(world.local, NAME, copies=1)
        done = publish(world).pushed
        assert (done.version, len(done.holders)) == (1, 1)
        assert world.client.copies(STABLE).wanted == 1


def test_no_tag_moves_if_agents_refuse_the_files_of_a_lost_version_without_an_origin(world):
    share_and_leave(world)
    with agent(world, limit_bytes=1), pytest.raises(NotPushed):
        publish(world)
    assert not world.client.lookup(NAME).tags


def test_no_tag_moves_without_agents_if_the_url_does_not_fit_the_metadata(world, monkeypatch):
    monkeypatch.setattr(run, "STARTING_S", 0)
    meta = {"note": "x" * 1_000}
    with world.peer() as peer:
        peer.share(world.local, NAME, meta=meta)
    with pytest.raises(NotPushed, match="agent"):
        publish(world, meta=meta)
    assert not world.client.lookup(NAME).tags
