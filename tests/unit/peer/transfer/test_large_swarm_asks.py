"""The downloads of one swarm together ask the trackers for peers at a bounded rate."""

import threading
from types import SimpleNamespace

import pytest
from machine_client import MachineClient

from peer.limits import PeerLimits
from peer.transfer.announce.trackers import PeerFinder
from peer.transfer.download.peer_search import PeerSearch
from peer.transfer.download.peer_table import Outlook
from peer.transfer.swarm.budget import ANSWER_S
from tracker_raft.client.swarm_client import SwarmClient


@pytest.mark.parametrize(
    ("hosts", "need", "pause_s"),
    [(20, "enough", 6), (20, "more", 0), (1000, "enough", 10), (1000, "more", 2), (1000, "any", 0)],
)
def test_the_pause_grows_with_the_swarm_unless_a_download_has_no_peer(hosts, need, pause_s):
    trackers, content = MachineClient(), bytes(32)
    trackers.stop_clock()
    for number in range(hosts):
        SwarmClient(trackers).join(f"p{number}", "10.0.0.1:1", content)
    outlook = Outlook.NOTHING if need == "any" else None
    peers = SimpleNamespace(is_idle=False, lacks_peers=need == "more", outlook=lambda _: outlook)
    pool = SimpleNamespace(budget=SimpleNamespace(patience_s=lambda _: ANSWER_S))
    task = SimpleNamespace(tls=None, changed=threading.Condition(), pool=pool)
    find = PeerFinder(trackers, content)
    search = PeerSearch(None, task, SimpleNamespace(peers=peers), find, None, None, PeerLimits())
    assert len(search._find()) == min(hosts, PeerFinder.PEERS_MAX)
    search.asked_at_s = 0.0
    assert next(filter(search._wants_answer, range(200))) == pause_s
