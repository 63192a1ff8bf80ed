"""Finds the leader, and asks it to transfer leadership."""

from __future__ import annotations

from typing import Any

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address
from tracker_raft.errors import NoLeader, OutcomeUnknown, P2PError, Unavailable
from tracker_raft.protocol.trackers import Status, TransferLeadership

ASK_S = 1.0
"""Time for one tracker to return its status, before the others are asked again."""
PAUSE_S = 0.05
TRANSFERS_MAX = 3
"""Attempts of one transfer. Writes wait during each, so a dead target must not get many."""
AGAIN = (Unavailable, OutcomeUnknown)
"""Errors after which an idempotent request is repeated."""


def find_leader(requester: Requester, deadline: Deadline) -> tuple[Address, dict[str, Any]]:
    """Return the leader's address and status. Raises :class:`NoLeader` when no tracker leads.

    A deposed leader may not know yet that it is, so the one with the highest term counts. While
    the trackers name a leader and one of them does not answer, all are asked again. A tracker
    with another history than the client's present one belongs to another cluster, and is ignored.
    """
    first = requester.call(Status(), deadline)  # it has the addresses of all trackers
    is_led = bool(first.body.get("leader"))
    while True:
        said, problems = _ask_all(requester, deadline)
        said = {at: one for at, one in said.items() if not are_strangers(one, first.body)}
        if leaders := [one for one in said.items() if _leads(one[1])]:
            return max(leaders, key=lambda leader: leader[1]["term"])
        if said:
            is_led = any(status.get("leader") for status in said.values())
        if not (is_led and problems) or deadline.left_s() <= 2 * PAUSE_S:
            roles = [f"{address} is a {status.get('role')}" for address, status in said.items()]
            found = "; ".join([*roles, *problems.values()])
            raise NoLeader(f"no tracker leads, nothing was done: {found}")
        requester.pause(PAUSE_S)


def leader_soon(requester: Requester, deadline: Deadline) -> tuple[Address, dict[str, Any]]:
    """Find the leader as :func:`find_leader` does, but wait for an election."""
    while True:
        try:
            return find_leader(requester, deadline)
        except AGAIN:
            if deadline.left_s() <= PAUSE_S:
                raise
        requester.pause(PAUSE_S)


def _ask_all(
    requester: Requester, deadline: Deadline
) -> tuple[dict[Address, dict[str, Any]], dict[Address, str]]:
    """The status of each tracker that answers, and why the others do not."""
    said: dict[Address, dict[str, Any]] = {}
    problems: dict[Address, str] = {}
    addresses = tuple(requester.rotation.addresses)
    # A silent tracker is waited for only if no other one leads: it may be a busy leader.
    for silence_s in (requester.silence_s, None):
        for address in [one for one in addresses if one not in said]:
            try:
                within = deadline.within(ASK_S)
                reply = requester.ask(address, Status(), within, silence_s=silence_s)
            except P2PError as error:
                problems.setdefault(address, f"{address}: {error.message}")
            else:
                said[address] = reply.body
                problems.pop(address, None)
        if any(map(_leads, said.values())):
            break
    return said, problems


def are_strangers(one: dict[str, Any], other: dict[str, Any]) -> bool:
    """Whether the status replies of two trackers show different histories."""
    marks = one.get("history"), other.get("history")
    return all(marks) and marks[0] != marks[1]


def _leads(status: dict[str, Any]) -> bool:
    return status.get("role") == "leader" and isinstance(status.get("term"), int)


def transfer(requester: Requester, to: str | None, deadline: Deadline) -> str:
    """Transfer leadership to ``to``, or with None to the most up-to-date follower. Return the new
    leader's id.

    A failed attempt is repeated. Raises the leader's refusal, or :class:`NoLeader`.
    """
    address, first = find_leader(requester, deadline)
    failures: list[P2PError] = []
    while True:
        try:
            if failures:
                address, status = leader_soon(requester, deadline)
                if to is None and status.get("node") != first.get("node"):
                    return str(status.get("node"))  # another transfer might lead back
            return _ask_to_transfer(requester, address, to, deadline)
        except AGAIN as error:
            if failures and deadline.left_s() <= PAUSE_S:  # the deadline has cut this one short
                raise OutcomeUnknown(
                    f"{failures[-1].message}. Another attempt did not end within "
                    f"{deadline.seconds:g} s; see the status"
                ) from error
            failures.append(error)
            if len(failures) == TRANSFERS_MAX or deadline.left_s() <= 2 * PAUSE_S:
                raise
        requester.pause(PAUSE_S)


def _ask_to_transfer(
    requester: Requester, address: Address, to: str | None, deadline: Deadline
) -> str:
    request = TransferLeadership(to)
    reply = requester.ask(address, request, deadline, attempt_s=deadline.left_s())
    leader = reply.body.get("leader")
    if not isinstance(leader, str):
        raise Unavailable(f"{address} did not name the new leader; see the status")
    return leader
