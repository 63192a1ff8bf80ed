"""A peer announces many contents in few requests."""

from collections import Counter

import pytest
from machine_client import MachineClient
from virtual_runner import VirtualRunner

from peer.tasks import Scope
from peer.transfer.announce.lease import PeerLease
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.config import MachineLimits
from tracker_raft.errors import LimitReached, NotFound

CONTENTS = [number.to_bytes(32) for number in range(250)]
ADDRESS = "10.0.0.1:1"


def test_a_whole_store_is_announced_in_batches():
    runner, trackers = VirtualRunner(), MachineClient()
    trackers.stop_clock()
    lease = PeerLease(trackers, "p", ADDRESS, scope=Scope(runner))
    for content in CONTENTS:
        lease.join_later(content)
    assert lease.unlisted() == set(CONTENTS)
    runner.advance(1)
    assert Counter(one.op for one in trackers.operations)["join_many"] == 3
    assert not lease.unlisted()
    assert all(trackers.peers(one).peers[0].complete for one in CONTENTS)


def test_a_batch_stops_at_a_limit():
    trackers = MachineClient(MachineLimits(contents_per_lease_max=2))
    trackers.stop_clock()
    assert SwarmClient(trackers).join_many("p", ADDRESS, CONTENTS[:3]) == (60.0, 2)
    with pytest.raises(LimitReached):
        SwarmClient(trackers).join_many("p", ADDRESS, CONTENTS[2:4])
    assert [trackers.peers(one).total for one in CONTENTS[:4]] == [1, 1, 0, 0]


def test_a_batch_that_continues_a_lease_opens_no_new_one():
    trackers = MachineClient()
    with pytest.raises(NotFound):
        SwarmClient(trackers).join_many("p", ADDRESS, CONTENTS[:1], continues=True)
    assert not trackers.peers(CONTENTS[0]).peers


def test_a_peer_renews_its_lease_itself_only_when_heartbeats_stop(monkeypatch):
    runner, trackers, renewed_s = VirtualRunner(), MachineClient(), []
    trackers.stop_clock()
    scope = Scope(runner)
    monkeypatch.setattr(
        SwarmClient, "renew", lambda *_, **__: renewed_s.append(scope.now_s()) or 40.0
    )
    lease = PeerLease(trackers, "p", ADDRESS, scope=scope)
    lease.join(CONTENTS[0], complete=True)
    for _ in range(10):
        lease.renewed(41.0, last_s := scope.now_s())
        runner.advance(20)
    assert (renewed_s, lease.problem()) == ([], "")
    runner.advance(20)
    assert [round(one - last_s) for one in renewed_s] == [35]
    lease.renewed(41.0, scope.now_s())
    lease.renew_soon()
    runner.advance(1)
    assert len(renewed_s) == 2, "an unknown signer is looked up at once"
