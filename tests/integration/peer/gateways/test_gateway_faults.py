"""The gateways of an agent while its disk, the Hub, an origin or the trackers fail."""

import errno
import random
import socket
import threading
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import pytest
from fleet.faulty_disk import FaultyDisk
from gateways.mirror_world import mirror_world
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.fleet.agent import bound, placed_jobs
from peer.origins import session
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import ClientConfig
from tracker_raft.errors import Forbidden
from tracker_raft.origins.protocol.placed_repos import BOUND_TO, repo_name

WEIGHTS = random.Random(1).randbytes(300_000)
REPO = repo_name("hf://org/model")


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(placed_jobs, "RETRY_S", 0.05)
    monkeypatch.setattr(placed_jobs, "RETRY_MAX_S", 0.05)
    with mirror_world(tmp_path, monkeypatch) as world:
        world.hub.push("org/model", {"weights": WEIGHTS, "config.json": b"{}"})
        yield world


def place(world, name, url):
    world.trackers.bind_origin(name, url)
    world.trackers.place(name)


def becomes(world, name, state, reason=""):
    def shown():
        hosts = world.trackers.rollout(name).hosts
        return any(one.state == state and reason in one.message for one in hosts)

    wait_until(shown, f"{name} is {state}: {reason}")


def connection_to(address):
    return closing(HTTPConnection(address.host, address.port, timeout=LIMIT_S))


# -- a placed name is had, or has failed with a reason --------------------------------------------


@pytest.mark.full
def test_a_bound_name_fails_with_its_reason_until_its_origin_is_there(world, tmp_path):
    world.host(origins=[f"file://{tmp_path}/"])
    place(world, "models/a", f"file://{tmp_path}/late")
    becomes(world, "models/a", "failed", "late")
    (tmp_path / "whole").write_bytes(WEIGHTS)
    (tmp_path / "whole").rename(tmp_path / "late")
    becomes(world, "models/a", "has")


@pytest.mark.full
def test_a_bound_name_that_may_not_be_published_fails_and_is_read_once(
    world, tmp_path, monkeypatch
):
    monkeypatch.setattr(bound, "PUBLISHED_S", 0.05)
    (tmp_path / "origin").write_bytes(WEIGHTS)
    host = world.host(origins=[f"file://{tmp_path}/"])
    world.trackers.refused["publish"] = Forbidden("it only reads")
    place(world, "models/a", f"file://{tmp_path}/origin")
    becomes(world, "models/a", "failed", "may not publish")
    world.trackers.refused.clear()
    becomes(world, "models/a", "has")
    assert sum("from its origin" in line for line in host.said) == 1


@pytest.mark.full
def test_a_repository_fails_on_a_full_disk_and_comes_when_there_is_room(world, tmp_path):
    disk = FaultyDisk(tmp_path / "a")
    world.host(disk=disk)
    disk.fail(errno.ENOSPC)
    place(world, REPO, BOUND_TO)
    becomes(world, REPO, "failed", "space")
    disk.heal()
    becomes(world, REPO, "has")


@pytest.mark.full
def test_a_repository_that_loses_a_file_is_not_had_until_that_is_back(world):
    world.read_lost_parts_soon()
    host = world.host()
    place(world, REPO, BOUND_TO)
    becomes(world, REPO, "has")
    go = world.hold_from(0)
    (one,) = (one for one in host.store.contents() if one.size == len(WEIGHTS))
    damaged = Path(host.store.find(one.content).sources[0].path)
    damaged.unlink()
    host.store.verify(one.content)
    becomes(world, REPO, "fetching")
    go.set()
    becomes(world, REPO, "has")
    assert host.read("weights") == WEIGHTS


# -- reading needs no write -----------------------------------------------------------------------


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS])
def test_stored_files_are_served_while_no_write_works(world, tmp_path, number):
    (tmp_path / "own").write_bytes(WEIGHTS[::-1])
    disk = FaultyDisk(tmp_path / "a")
    host = world.host(disk=disk, http="127.0.0.1:0")

    def over_http(path):
        with connection_to(host.peer.http) as connection:
            connection.request("GET", path)
            return connection.getresponse().read()

    with Peer(client=world.trackers, agent=False) as giver:
        giver.share(tmp_path / "own", "team/own")
        assert b'"done"' in over_http("/fetch/team/own")
    assert host.read("weights") == WEIGHTS
    world.hub.push("org/model", {"renamed": WEIGHTS})
    disk.fail(number)
    assert over_http("/content/team/own") == WEIGHTS[::-1]
    assert host.read("own", "team/own") == WEIGHTS[::-1]
    assert host.read("renamed") == WEIGHTS
    world.hub.status = 503
    assert host.read("renamed") == WEIGHTS


def test_a_mirror_starts_on_a_store_that_is_read_only(world, tmp_path):
    before = world.host()
    assert before.read("weights") == WEIGHTS
    before.close()
    (disk := FaultyDisk(tmp_path / "a")).fail(errno.EROFS)
    world.hub.status = 503
    assert world.host(disk=disk).read("weights") == WEIGHTS


def test_a_refusal_of_the_hub_counts_although_it_cannot_be_written(world, tmp_path):
    disk = FaultyDisk(tmp_path / "a")
    host = world.host(disk=disk)
    assert host.read("config.json") == b"{}"
    disk.fail(errno.EROFS)
    del world.hub.repositories["org/model"]
    assert host.ask("/org/model/resolve/main/config.json").status in (401, 404)
    world.hub.status = 503
    assert host.ask("/org/model/resolve/main/config.json").status == 503


# -- no thread outlives the host ------------------------------------------------------------------


ABANDONED = {"origin-read", "origin-list", "fetch-ask", "fetch-announce", "lookup"}
"""A host wakes these tasks and does not join their threads, so they may end a moment after it."""


def leaves_no_thread(host, before):
    """Those of the test's servers have the default name."""
    closer = threading.Thread(target=host.close, daemon=True)
    closer.start()
    closer.join(LIMIT_S)
    assert not closer.is_alive()
    left = [one.name for one in threading.enumerate() if one not in before]
    assert [name for name in left if not name.startswith("Thread-") and name not in ABANDONED] == []
    wait_until(
        lambda: not any(one.name in ABANDONED for one in set(threading.enumerate()) - before),
        "the abandoned tasks were woken",
        LIMIT_S / 6,  # before any of them gives up by itself
    )


@pytest.mark.parametrize("silent", ["listing", "bytes"])
def test_no_thread_is_left_while_the_hub_is_silent(world, monkeypatch, silent):
    monkeypatch.setattr(session, "TIMEOUT_S", 10 * LIMIT_S)
    before, asked, go = set(threading.enumerate()), threading.Event(), threading.Event()
    world.ends.callback(go.set)

    def hold(*_):
        asked.set()
        go.wait(2 * LIMIT_S)
        return b"" if silent == "bytes" else None

    if silent == "bytes":
        world.hub.alter = hold
    else:
        world.hub.repositories = type("Silent", (dict,), {"get": hold})()
    host = world.host()
    place(world, REPO, BOUND_TO)
    with closing(HTTPConnection(host.url.removeprefix("http://"), timeout=LIMIT_S)) as caller:
        caller.request("GET", "/org/model/resolve/main/weights")
        assert asked.wait(LIMIT_S)
        leaves_no_thread(host, before)


def test_no_thread_is_left_while_readers_wait_for_a_peer_that_is_gone(world, tmp_path):
    (tmp_path / "d").mkdir()
    (tmp_path / "d/file").write_bytes(WEIGHTS)
    with Peer(client=world.trackers, agent=False) as giver:
        giver.share(tmp_path / "d", "d")
    before = set(threading.enumerate())
    host = world.host(http="127.0.0.1:0")
    host.peer.list_files = partial(host.peer.list_files, stall_timeout_s=10 * LIMIT_S)
    with connection_to(host.peer.http) as one, connection_to(host.peer.http) as other:
        world.trackers.operations.clear()
        one.request("GET", "/content/d/file")
        wait_until(lambda: any(one.op == "peers" for one in world.trackers.operations), "it looks")
        other.request("GET", "/fetch/d")
        assert other.getresponse().status == 200
        leaves_no_thread(host, before)


@pytest.mark.full
def test_no_thread_is_left_while_the_trackers_are_silent(world):
    before, config = set(threading.enumerate()), ClientConfig(deadline_s=10 * LIMIT_S)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        TrackerClient([f"127.0.0.1:{silent.getsockname()[1]}"], config=config) as world.trackers,
    ):
        host = world.host(http="127.0.0.1:0")
        with (
            connection_to(host.peer.http) as one,
            closing(HTTPConnection(host.url.removeprefix("http://"), timeout=LIMIT_S)) as other,
        ):
            one.request("GET", "/content/a")
            other.request("GET", "/org/model/resolve/main/weights")
            wait_until(
                lambda: sum(one.name == "agent-read" for one in threading.enumerate()) >= 2,
                "both requests wait",
            )
            leaves_no_thread(host, before)
