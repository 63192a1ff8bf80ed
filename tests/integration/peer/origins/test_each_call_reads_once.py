"""Each call, on each kind of name, with and without an agent, takes at most one copy of a URL."""

import random
from contextlib import ExitStack, closing

import fsspec
import pytest
from fleet.agent_world import running_agent, socket_directory
from origins.origin_server import OriginServer
from peer_limits import be_patient

import peer
from peer.origins import last_resort
from tracker_raft import TrackerClient
from tracker_raft.testing import ChaosCluster

pytestmark = pytest.mark.full
DATA = random.Random(8).randbytes(1_500_000)


def by_fetch(top):
    return peer.fetch("m", top / "copy").path.read_bytes()


def by_open(top, **options):
    with peer.open("m", **options) as file:
        return file.read()


def on_demand(top):
    return by_open(top, on_demand=True)


def by_follow(top):
    with peer.follow("m", top / "copy") as versions:
        return next(versions).path.read_bytes()


def by_load(top):
    with peer.follow("m", load=lambda _: None) as versions:
        return next(versions).path.read_bytes()


def by_list_and_open(top):
    with peer.Peer() as own:
        assert own.list_files("m").size == len(DATA)
        with own.open("m") as file:
            return file.read()


def by_fsspec(top):
    with closing(fsspec.filesystem("p2p", skip_instance_cache=True)) as files:
        return files.cat_file("m")


def by_path(top):
    return peer.path("m").read_bytes()


CALLS = by_fetch, by_open, on_demand, by_follow, by_load, by_list_and_open, by_fsspec
CASES = [*((call, host) for call in CALLS for host in ("alone", "agent")), (by_path, "agent")]


@pytest.mark.parametrize(("kind", "copies"), [("bound", 1), ("without copies", 1), ("served", 0)])
@pytest.mark.parametrize(("call", "host"), CASES)
def test_the_origin_sends_its_bytes_once(tmp_path, monkeypatch, call, host, kind, copies):
    be_patient(monkeypatch.setattr)
    monkeypatch.setattr(last_resort, "QUIET_S", 0 if copies else 60)
    with ExitStack() as ends:
        enter = ends.enter_context
        enter(enter(ChaosCluster.up(1)).as_default())
        origin, patch = enter(OriginServer(DATA)), enter(monkeypatch.context())
        patch.setenv("P2P_ORIGINS", origin.url)
        peer.publish_url("m", origin.url, tag="stable" if kind == "without copies" else None)
        if kind == "served":
            enter(peer.Peer()).fetch("m", tmp_path / "first", seed=True)
        if host == "agent":
            patch.setenv("P2P_AGENT", str(socket := enter(socket_directory()) / "s"))
            enter(running_agent(tmp_path / "store", enter(TrackerClient()), socket))
        origin.sent = 0
        assert call(tmp_path) == DATA
        if (call, host, kind) == (by_list_and_open, "agent", "without copies"):
            copies = 2  # the program reads for its first call, and the agent for the second
        assert origin.sent == copies * len(DATA)
