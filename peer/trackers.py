"""The trackers as all parts of a peer see them: the interface of one class.

:data:`Trackers` is :class:`~tracker_raft.TrackerClient`. An object of another type, passed
as ``Peer(client=...)``, is adapted to it once. So no part asks what a client can do: a call that it
lacks has a neutral result, or raises :class:`UnknownOperation` as an older tracker does.
"""

from __future__ import annotations

import inspect
import math
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Any, Final, NoReturn, TypeAlias

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import (
    BadRequest,
    Busy,
    Contended,
    Internal,
    NoLeader,
    NotFound,
    NoTracker,
    OutcomeUnknown,
    ShuttingDown,
    UnknownOperation,
)
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.protocol.records import FileRecord

Trackers: TypeAlias = TrackerClient


def adapted(client: object) -> Trackers:
    """Return ``client`` if it is a :class:`TrackerClient`, and otherwise wrap it in that
    interface."""
    return client if isinstance(client, TrackerClient) else ForeignClient(client)


def native(trackers: Trackers) -> TrackerClient:
    """Return ``trackers`` as a real :class:`TrackerClient`, for a caller outside the peer. Raises
    :class:`BadRequest` if it wraps a client of another type."""
    if isinstance(trackers, ForeignClient):
        raise BadRequest(f"the trackers are {trackers.kind}, expected TrackerClient")
    return trackers


def lists_by_zone(trackers: Trackers) -> bool:
    """Whether ``trackers.peers`` takes a zone. A caller's own client or subclass may be older than
    that argument."""
    if isinstance(trackers, ForeignClient):
        return False
    return _takes_zone(getattr(trackers.peers, "__func__", trackers.peers))


@lru_cache(maxsize=8)
def _takes_zone(peers: Callable[..., object]) -> bool:
    return "zone" in inspect.signature(peers).parameters


def is_outage(error: BaseException) -> bool:
    """Whether ``error`` says only that the trackers were slow or absent."""
    kinds = NoTracker, NoLeader, Busy, ShuttingDown, OutcomeUnknown
    return isinstance(error, kinds) and not isinstance(error, Internal | Contended)


def had_outage(trackers: Trackers, within_s: float) -> bool:
    """Whether the trackers have left a call unanswered in the last ``within_s``."""
    requester = getattr(trackers, "_requester", None)  # a caller's own client has none
    since_s: float = getattr(requester, "unanswered_s", math.inf)
    return since_s <= within_s


def serve_all_users(trackers: Trackers) -> bool:
    """Whether the trackers have said that they serve every user of their machine."""
    requester = getattr(trackers, "_requester", None)
    return requester is not None and bool(requester.rotation.is_open)


def known_founding_of(trackers: Trackers) -> KnownFounding | None:
    """Return the client's memory of its founding, or None for a caller's own kind of client."""
    return getattr(getattr(trackers, "_requester", None), "founding", None)


def _nothing(*_: object, **__: object) -> tuple[()]:
    return ()


def _no_origin(name: str, *_: object, **__: object) -> NoReturn:
    raise NotFound(f"{name!r} has no origin")


def _no_tracker(tracker: object, *_: object, **__: object) -> NoReturn:
    raise NoTracker(f"{tracker} was not asked: this client cannot choose a tracker")


_NEUTRAL: Final[dict[str, Callable[..., object]]] = {
    "close": _nothing,
    "invite": _nothing,
    "publisher_lists": _nothing,
    "origin": _no_origin,
    "lookup_at": _no_tracker,
}


class ForeignClient(TrackerClient):
    """Forwards each call to ``client``. To share and fetch, that needs ``publish``, ``lookup``,
    ``join``, ``leave``, ``renew`` and ``peers``. No cancellation interrupts its calls."""

    def __init__(self, client: object) -> None:
        self._client, self.kind = client, type(client).__name__
        self.config = getattr(client, "config", None) or ClientConfig()
        self.identity = getattr(client, "identity", None)
        self.tickets = getattr(client, "tickets", None)
        for name, _ in inspect.getmembers(TrackerClient, inspect.isfunction):
            if not name.startswith("_") and name not in vars(ForeignClient):
                setattr(self, name, partial(self._forward, name))

    def _forward(self, name: str, /, *arguments: object, **options: object) -> Any:
        if (call := getattr(self._client, name, _NEUTRAL.get(name))) is None:
            raise UnknownOperation(f"the client {self.kind} has no {name}(); use a TrackerClient")
        return call(*arguments, **options)

    def _report_moves(self, callback: object) -> None:
        """Report nothing, because such a client keeps its addresses."""

    def files(self, *_: object, **__: object) -> Iterator[FileRecord]:
        """List no files, whatever the arguments. A peer has never required a listing from a
        caller's own client."""
        return iter(())

    def join_many(self, *_: object, **__: object) -> NoReturn:
        """Refuse, so that the wrapped client sees each ``join``."""
        raise UnknownOperation(f"the client {self.kind} joins one swarm at a time")

    @property
    def configured(self) -> tuple[Address, ...]:
        """The tracker addresses that the wrapped client was configured with. An empty result means
        that they are unknown, and they then count as being on this machine."""
        return tuple(getattr(self._client, "configured", None) or ())

    @property
    def endpoints(self) -> tuple[Address, ...]:
        return tuple(getattr(self._client, "endpoints", ()))

    @property
    def endpoint(self) -> Address | None:
        return getattr(self._client, "endpoint", None)

    @property
    def seen(self) -> int:
        return getattr(self._client, "seen", 0)

    def __repr__(self) -> str:
        return f"<ForeignClient {self._client!r}>"
