"""A small busy fleet of real agents. The test counts connections and requests, not seconds."""

import os
from collections import Counter
from contextlib import ExitStack

import pytest
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.fleet.agent.plan import AT_ONCE_MAX
from peer.limits import PeerLimits
from peer.transfer.protocol.connection import PeerConnection
from peer.transfer.swarm import budget

HOSTS, NAMES = 4, 30


@pytest.mark.full
def test_many_names_share_their_connections_and_need_few_requests(tmp_path, monkeypatch):
    for name in ("CONNECT_S", "ANSWER_S"):  # no peer is overdue, however slow this machine is
        monkeypatch.setattr(budget, name, LIMIT_S)
    dials, greet, trackers = [], PeerConnection.greet, MachineClient()
    monkeypatch.setattr(
        PeerConnection, "greet", lambda it, own, more: dials.append(own) or greet(it, own, more)
    )
    with ExitStack() as ends:
        sockets = ends.enter_context(socket_directory())
        publisher = ends.enter_context(Peer(client=trackers, agent=False))
        for number in range(HOSTS):
            store, socket = tmp_path / f"store{number}", sockets / f"s{number}"
            ends.enter_context(running_agent(store, trackers, socket, limits=PeerLimits()))
        wait_until(lambda: len([*trackers.agents()]) == HOSTS, "all agents report")

        def release(*names):
            """Return the dials of each host, and the requests of each kind."""
            for name in names:
                (tmp_path / name).write_bytes(os.urandom(1000))
                publisher.share(tmp_path / name, name)
            dials.clear()
            before = len(trackers.operations)
            for name in names:
                trackers.place(name)
            for name in names:
                wait_until(lambda name=name: trackers.rollout(name).is_complete, f"{name} arrives")
            return Counter(dials), Counter(one.op for one in trackers.operations[before:])

        by_host, requests = release(*(f"adapter{number}" for number in range(NAMES)))
        assert len(by_host) == HOSTS
        assert max(by_host.values()) <= HOSTS * AT_ONCE_MAX < NAMES
        assert HOSTS * NAMES <= requests["peers"] <= 1.5 * HOSTS * NAMES
        assert 0 < requests["join_many"] <= HOSTS * NAMES
        assert requests["lookup"] == requests["join"] == requests["invite"] == 0
        by_host, _ = release("one-more")
        assert max(by_host.values(), default=0) <= 1
