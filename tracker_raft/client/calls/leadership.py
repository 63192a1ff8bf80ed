"""Finds the leader, and asks it to transfer leadership."""

from __future__ import annotations

from typing import Any

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address
from tracker_raft.errors import NoLeader, P2PError, Unavailable
from tracker_raft.protocol import commands

ASK_S = 1.0
"""Time for one tracker to return its status."""


def find_leader(requester: Requester, deadline: Deadline) -> tuple[Address, dict[str, Any]]:
    """The leader and its status. Raises :class:`NoLeader` when no tracker leads.

    A deposed leader may not know yet that it is, so the one with the highest term counts.
    """
    requester.call(commands.Status(), deadline)  # the reply has the addresses of all trackers
    leaders: list[tuple[int, Address, dict[str, Any]]] = []
    found: dict[Address, str] = {}
    unheard = list(requester.rotation.addresses)
    # A silent tracker is waited for only if no other one leads: it may be a busy leader.
    for silence_s in (requester.silence_s, None):
        for address in tuple(unheard):
            try:
                within = deadline.within(ASK_S)
                status = requester.ask(address, commands.Status(), within, silence_s=silence_s).body
            except P2PError as error:
                found.setdefault(address, f"{address}: {error.message}")
                continue
            unheard.remove(address)
            found[address] = f"{address} is a {status.get('role')}"
            term = status.get("term")
            if status.get("role") == "leader" and isinstance(term, int):
                leaders.append((term, address, status))
        if leaders:
            _, address, status = max(leaders, key=lambda leader: leader[0])
            return address, status
    raise NoLeader(f"no tracker leads, nothing was done: {'; '.join(found.values())}")


def transfer(requester: Requester, to: str | None, deadline: Deadline) -> str:
    """Transfer leadership to ``to``, None: to the most up-to-date follower; the new leader's id.

    Raises the leader's refusal, or :class:`NoLeader`.
    """
    address, _ = find_leader(requester, deadline)
    request = commands.TransferLeadership(to)
    reply = requester.ask(address, request, deadline, attempt_s=deadline.left_s())
    leader = reply.body.get("leader")
    if not isinstance(leader, str):
        raise Unavailable(f"{address} did not name the new leader; see the status")
    return leader
