"""Invitations at one tracker: they reach who waits, lead to who sent them, and are few."""

from __future__ import annotations

from typing import Any

import pytest
from manual_loop import Loop

from tracker_raft.errors import BadRequest, Busy, ShuttingDown
from tracker_raft.protocol.swarm import Invitations, Invite, token_for
from tracker_raft.server.invitations import (
    KEPT_PEERS,
    KEPT_PER_PEER,
    KEPT_S,
    InvitationBoard,
    reached_at,
)
from tracker_raft.support.boundary import Boundary

TOKEN = bytes(range(16))


class World:
    """A board whose peers all have a lease, but for those named ``stranger``."""

    def __init__(self, waiting_max: int = 10) -> None:
        self.loop = Loop()
        self.board = InvitationBoard(
            self.loop, lambda peer: peer != "stranger", waiting_max, Boundary()
        )
        self.answers: list[tuple[object, dict[str, Any]]] = []

    def wait(self, peer: str, *, owner: object = 1, wait_ms: int = 5_000) -> None:
        self.board.wait(
            Invitations(peer, wait_ms),
            self.loop.time() + 60,
            owner,
            lambda reply: self.answers.append((owner, reply)),
            str(owner),
        )

    def invite(self, *peers: str, port: int = 7) -> list[str]:
        found = self.board.invite(Invite(peers, f"1.2.3.4:{port}", TOKEN), "10.0.0.9")["asked"]
        return list(found)

    def told(self) -> list[list[str]]:
        """The addresses in each answer so far; they are forgotten here."""
        answers, self.answers = self.answers, []
        return [[place for place, _ in reply["ok"]["invitations"]] for _, reply in answers]


@pytest.fixture
def world() -> World:
    return World()


def test_who_waits_is_told_at_once_and_nobody_else(world: World) -> None:
    """Broken: a peer that cannot be reached hears of who needs it late, or never."""
    world.wait("a")
    world.wait("b", owner=2)
    assert world.invite("a", "stranger", "c") == ["a"]
    assert [owner for owner, _ in world.answers] == [1]
    assert world.answers[0][1] == {"ok": {"invitations": [("10.0.0.9:7", token_for(TOKEN, "a"))]}}
    world.loop.reach(5)
    assert world.told() == [["10.0.0.9:7"], []]


def test_who_asks_again_a_moment_later_missed_nothing(world: World) -> None:
    """Broken: an invitation between two questions is lost, or told for ever."""
    assert world.invite("a") == []
    assert world.invite("stranger") == []
    world.wait("stranger", wait_ms=0)
    world.wait("a")
    world.wait("a", wait_ms=0)
    assert world.told() == [[], ["10.0.0.9:7"], []]
    world.invite("a")
    world.loop.reach(KEPT_S)
    world.wait("a", wait_ms=0)
    assert world.told() == [[]]


def test_what_is_kept_is_bounded(world: World) -> None:
    """Broken: who invites all the time fills the memory of a tracker."""
    for port in range(1, 2 * KEPT_PER_PEER + 1):
        world.invite("a", port=port)
    world.wait("a")
    newest = range(KEPT_PER_PEER + 1, 2 * KEPT_PER_PEER + 1)
    assert world.told() == [[f"10.0.0.9:{port}" for port in newest]]
    for number in range(KEPT_PEERS + 5):
        world.invite(f"p{number}")
    assert f"for {KEPT_PEERS} peers kept" in repr(world.board)
    world.wait("p0", wait_ms=0)
    world.wait(f"p{KEPT_PEERS}", wait_ms=0)
    assert world.told() == [[], ["10.0.0.9:7"]]


def test_who_waits_most_makes_room() -> None:
    """Broken: one address can take all places in which peers wait."""
    world = World(waiting_max=3)
    for peer in "abc":
        world.wait(peer)
    with pytest.raises(Busy):
        world.wait("d")
    world.wait("e", owner=2)
    assert [(owner, reply.get("error")) for owner, reply in world.answers] == [(1, "busy")]


def test_nobody_waits_for_a_connection_that_is_gone_or_a_tracker_that_stops(world: World) -> None:
    """Broken: an answer for nobody, or a peer that stays with a tracker that ends."""
    world.wait("a")
    world.wait("a", owner=2)
    world.board.polls.forget(1)
    world.board.polls.close()
    assert [(owner, reply["error"]) for owner, reply in world.answers] == [(2, "shutting_down")]
    with pytest.raises(ShuttingDown):
        world.wait("a")
    assert "0 wait" in repr(world.board)


@pytest.mark.parametrize(
    ("caller", "said", "told"),
    [
        ("10.0.0.9", "192.168.1.5:7", "10.0.0.9:7"),
        ("::ffff:10.0.0.9", "8.8.8.8:53", "10.0.0.9:53"),
        ("2001:db8::9", "[2001:db8::5]:7", "[2001:db8::9]:7"),
        ("127.0.0.1", "192.168.1.5:7", "192.168.1.5:7"),
        ("::1", "192.168.1.5:7", "192.168.1.5:7"),
        ("::ffff:127.0.0.1", "127.0.0.1:7", "127.0.0.1:7"),
    ],
)
def test_an_invitation_leads_to_who_sent_it(caller: str, said: str, told: str) -> None:
    """Broken: anybody can have all peers of a swarm connect to a machine of their choice."""
    assert reached_at(caller, said) == told


def test_who_is_gone_invites_nobody() -> None:
    """Broken: a connection that ended in that moment is a defect in the log."""
    with pytest.raises(BadRequest, match="source address of the request"):
        reached_at("?", "1.2.3.4:7")
