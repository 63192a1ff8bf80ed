"""The trackers as the core of a peer sees them: the calls of :data:`Trackers`, and their state."""

from __future__ import annotations

from typing import Protocol, TypeAlias, runtime_checkable

from tracker_raft.client.core_client import CoreClient
from tracker_raft.errors import (
    Busy,
    Contended,
    Internal,
    NoLeader,
    NoTracker,
    OutcomeUnknown,
    ShuttingDown,
)
from tracker_raft.identity.known_founding import KnownFounding

Trackers: TypeAlias = CoreClient


def is_outage(error: BaseException) -> bool:
    """Whether ``error`` says only that the trackers were slow or absent."""
    kinds = NoTracker, NoLeader, Busy, ShuttingDown, OutcomeUnknown
    return isinstance(error, kinds) and not isinstance(error, Internal | Contended)


def had_outage(trackers: Trackers, within_s: float) -> bool:
    """Whether the trackers have left a call unanswered in the last ``within_s``."""
    return trackers._requester.unanswered_s <= within_s


def serve_all_users(trackers: Trackers) -> bool:
    """Whether the trackers have said that they serve every user of their machine."""
    return trackers._requester.rotation.is_open


def known_founding_of(trackers: Trackers) -> KnownFounding:
    """Return the client's memory of its founding."""
    return trackers._requester.founding


@runtime_checkable
class _Node(Protocol):
    """It stands for :class:`~tracker_raft.TrackerNode`, which this package does not import."""

    @property
    def id(self) -> str: ...


def embedded_id(given: object) -> str | None:
    """Return the id of the tracker that a user has given, if that is a ``TrackerNode``."""
    return given.id if isinstance(given, _Node) else None
