"""How long a download waits for a dialled peer before it dials others and invites that one."""

import random

import pytest

from peer.transfer.download.peer_table import ANSWERING_S, UNANSWERED_S, PeerTable
from peer.transfer.swarm.brain import Swarm
from tracker_raft.protocol.commands import PeerRecord


class Dialled:
    """A connection that was dialled at time 0."""

    dialled_at_s, was_invited = 0.0, False

    def __init__(self, *, is_open, greeted):
        self.is_open, self.greeted = is_open, greeted


def table_of(**connections):
    chance = random.Random(1)
    table = PeerTable(PeerRecord("me", "10.0.0.1:1", False, ""), Swarm(chance), None, 4, chance)
    for port, (peer, connection) in enumerate(connections.items(), 2):
        table.add([PeerRecord(peer, f"10.0.0.2:{port}", False, "")])
        table[peer].connections.add(connection)
    return table


def test_a_busy_peer_keeps_its_place_and_is_not_invited():
    """Broken: on busy hosts each slow handshake causes more handshakes, and the swarm crawls."""
    table = table_of(
        quick=Dialled(is_open=True, greeted=True), busy=Dialled(is_open=True, greeted=False)
    )
    assert table.free_places(2 * UNANSWERED_S, any_payload=False) == 2
    assert table.unreached(2 * UNANSWERED_S) == []
    assert table.free_places(ANSWERING_S, any_payload=False) == 4
    assert table.unreached(ANSWERING_S) == ["busy"]


@pytest.mark.parametrize(("is_open", "has_company"), [(False, True), (True, False)])
def test_an_unreachable_peer_or_the_only_one_is_invited_soon(is_open, has_company):
    table = table_of(
        silent=Dialled(is_open=is_open, greeted=False),
        **({"quick": Dialled(is_open=True, greeted=True)} if has_company else {}),
    )
    assert table.unreached(UNANSWERED_S / 2) == []
    assert table.unreached(UNANSWERED_S) == ["silent"]
