"""A peer and an agent with other trackers than today's: a foreign client, and an old cluster."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from fake_tracker import FakeTracker, silent
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from patient import patient_client
from waiting import LIMIT_S, wait_until

from peer import Cancelled, Peer
from tracker_raft.fleet.protocol.placements import RolloutState

NEEDED = "publish", "lookup", "join", "leave", "renew", "peers"


@pytest.fixture
def file(tmp_path):
    (tmp_path / "file").write_bytes(b"weights")
    return tmp_path / "file"


def test_an_agent_follows_a_placed_name(tmp_path, file):
    trackers = MachineClient()

    def states():
        return [host.state for host in trackers.rollout("m").hosts]

    with (
        socket_directory() as sockets,
        running_agent(tmp_path / "store", trackers, sockets / "a") as agent,
        Peer(client=trackers, agent=False) as sharing,
    ):
        content = sharing.share(file, "m").record.content
        trackers.place("m")
        wait_until(lambda: states() == [RolloutState.HAS], "the agent has it")
        wait_until(lambda: agent.store.find(content), "it is stored")


def test_an_event_ends_a_fetch_whose_trackers_are_silent(tmp_path):
    cancel = threading.Event()
    with (
        ThreadPoolExecutor() as pool,
        FakeTracker(always=silent) as tracker,
        patient_client([tracker.address]) as client,
        Peer(client=client, agent=False) as peer,
    ):
        fetch = pool.submit(peer.fetch, "m", tmp_path / "copy", cancel=cancel)
        wait_until(lambda: tracker.requests, "it asks")
        cancel.set()
        assert type(fetch.exception(LIMIT_S)) is Cancelled
