"""The interfaces through which the fleet and the origins serve their own requests.

:mod:`tracker_raft.node.tracker` passes the :class:`Services` to the server.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Hashable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from tracker_raft.protocol import wire
from tracker_raft.protocol.operation import Operation
from tracker_raft.raft.proposals.pending import ReplyCallback
from tracker_raft.server.connection import ClientConnection

if TYPE_CHECKING:
    from tracker_raft.server.requests import Requests


class ClientRequest(NamedTuple):
    """One request and the callback for its reply."""

    message: wire.Message
    read_s: float
    """The loop time at which the request was received. Its deadline counts from then."""
    answer: ReplyCallback
    connection: ClientConnection


Handler = Callable[[ClientRequest], None]
"""Answers a request once, now or later. It may raise a refusal instead."""


class Service(Protocol):
    """Answers some operations in its own way, after the server has checked the client's rights."""

    @property
    def handlers(self) -> Mapping[str, Handler]:
        """The handler of each such operation, by its name."""


class AgentService(Service, Protocol):
    """Serves agents (:mod:`tracker_raft.fleet.server`). An agent is also a peer, so this has a say
    in joins and renewals."""

    @property
    def extended_reads(self) -> Container[type[Operation]]:
        """The reads whose replies go through :meth:`with_extras`."""

    def with_extras(self, read: Operation, body: dict[str, Any]) -> dict[str, Any]:
        """Return the state machine's reply to ``read`` with what only clients need."""

    def as_logged(self, operation: Operation, connection: ClientConnection) -> Operation:
        """Return a write as it goes into the log. Only those of agents may change."""

    def must_lapse(self, peer: str, connection: ClientConnection) -> bool:
        """Return whether ``peer`` is an agent whose lease must not be renewed."""

    def must_join_again(self, peer: str, connection: ClientConnection) -> bool:
        """Return whether ``peer`` is an agent that must join all its swarms again."""

    def take_reports(self, now_s: float) -> list[tuple[str, bytes]]:
        """Remove and return the operations to log with the renewals, each by name and packed."""

    def each_second(self) -> None:
        """Look after the long polls."""

    def forget(self, connection: Hashable) -> None:
        """Drop the long polls of a closed connection."""

    def close(self) -> None:
        """End the long polls, and refuse new ones. Idempotent."""


class Services(Protocol):
    """Makes the services of one server, while its ``requests`` are being set up."""

    def agents(self, requests: Requests) -> AgentService: ...

    def mirrors(self, requests: Requests) -> Service: ...
