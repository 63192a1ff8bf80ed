"""Declares the clock, timers and links that a replica is given.

The replica declares what it needs. So the same code runs on an asyncio loop with sockets, and in
the simulation on a virtual clock.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Any, Protocol

from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.membership.configuration import NodeFacts
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.membership.members import AllowedNodes


class Reconnect(Enum):
    """What one attempt to reach a lost node's process showed."""

    REFUSED = "refused"
    """Nothing listens there: the process is gone."""
    OTHER_RUN = "other run"
    """The node answered with another boot id: the process that was known is gone."""
    SAME_RUN = "same run"
    """The same process answered: only the connection broke."""
    NO_ANSWER = "no answer"
    """The attempt timed out or the host was unreachable, which proves nothing about the process."""


class Handle(Protocol):
    """A scheduled call that can be cancelled."""

    def cancel(self) -> None: ...


class Scheduler(Protocol):
    """The part of an ``asyncio`` event loop that is used here. Times in seconds, monotonic."""

    def time(self) -> float: ...
    def call_soon(self, callback: Callable[..., object], *args: Any) -> Handle: ...
    def call_at(self, when: float, callback: Callable[..., object], *args: Any) -> Handle: ...


class MachineHost(Protocol):
    """The owner of the current state machine, which is the replica. Installing a snapshot replaces
    the machine."""

    @property
    def machine(self) -> TrackerMachine: ...


class Links(Protocol):
    """The connections to the other trackers. Each is first in, first out."""

    @property
    def connected(self) -> tuple[str, ...]:
        """Ids of the linked nodes, in order."""

    def linked(self, node: str) -> bool: ...

    def newest_version(self, node: str) -> int:
        """The newest cluster version that the software of ``node`` supports; 0 without a link."""

    def send(self, node: str, message: Message) -> bool:
        """Queue a message; False when there is no link. Raises :class:`TooLarge`."""

    def flush(self) -> None:
        """Write what was queued."""

    def backlog(self, node: str) -> int:
        """Return how many bytes for ``node`` wait because the link is slower than the sender."""

    def allow(self, allowed: AllowedNodes) -> None:
        """Link with these nodes and no others from now on. Called whenever that may have
        changed."""

    def identity(self, node: str) -> NodeFacts:
        """Return the known storage id and addresses of ``node``, which may be this node."""

    def is_member(self, node: str) -> bool:
        """Return whether the process linked as ``node`` has that member's data directory, so that
        its votes and acknowledgements count."""

    def may_lead(self, node: str) -> bool:
        """Return whether ``node`` may lead, as far as this node can tell, so that its appends are
        accepted."""

    def may_campaign(self, node: str) -> bool:
        """Return whether ``node`` may request votes, as far as this node can tell."""

    def known_storage_id(self, node: str) -> str:
        """The storage id of ``node`` as it was first met; empty if it never was."""

    def history_of(self, node: str) -> History | None:
        """Return the last statement of the linked ``node``, or None if it makes none."""

    def restated(self, node: str, history: History) -> None:
        """Record a new statement of ``node``, and close its link if that makes it a stranger."""

    def report_problem(self, node: str, reason: str) -> None:
        """Report to operators why a message of ``node`` cannot be accepted. The link stays open."""

    def drop(self, node: str, reason: str) -> None:
        """Close the link with a member that does not follow the protocol."""

    def reconnect(self, node: str, done: Callable[[Reconnect], None]) -> None:
        """Find out whether the process of ``node`` still runs; ``done`` is called once, later."""
