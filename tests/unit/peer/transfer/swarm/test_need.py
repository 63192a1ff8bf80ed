"""The rules of :mod:`peer.transfer.swarm.peers_needed`."""

import pytest

from peer.transfer.swarm.peers_needed import PeersNeeded


def peers_after(seconds, pieces, patience_s=1.0):
    need = PeersNeeded(16)
    for now_s in range(seconds + 1):
        need.update(pieces, now_s, patience_s)
    return need.peers


@pytest.mark.parametrize(("pieces", "peers"), [(0.002, 1), (1, 1), (5, 2), (16, 4), (9999, 16)])
def test_peers_by_size(pieces, peers):
    assert peers_after(0, pieces) == peers


def test_a_long_download_earns_more():
    assert peers_after(8, 1) == 9
    assert peers_after(8, 1, patience_s=8.0) == 2


def test_waiting_for_work_earns_nothing():
    assert peers_after(100, 0) == 1
