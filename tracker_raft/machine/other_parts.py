"""The interfaces through which the core's rules call the tables of the other parts. Pure.

:mod:`.tables` supplies the objects. :mod:`.names.release_rules` has what the registry calls.

An empty table must cost nothing. So each interface shows the dicts that hold its rows, and the core
looks at them before it calls. An owner never replaces such a dict, and the core only reads it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence, Sized
from typing import Protocol

from tracker_raft.machine.names.record import Version
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.entries import LoggedOperation
from tracker_raft.protocol.operation import Operation
from tracker_raft.versions import Features


class Fleet(Protocol):
    """The agents, placements, pushes and rollouts (:mod:`tracker_raft.fleet.machine`)."""

    agents: Sized
    """The agents, with those that have gone."""
    placed: Sized
    """The references that are placed."""
    dependents: Sequence[Sized]
    """The tables whose rows must follow the changes of names and swarms, in the same entry."""
    by_name: Sequence[Sized]
    """The tables that :meth:`name_removed` changes."""

    @property
    def has_news(self) -> bool:
        """Whether what agents should have may have changed since the server last looked."""

    def leases_ending(self, after_ms: int, until_ms: int) -> Iterable[tuple[int, str, int]]:
        """Yield the end, the peer and the last renewal of the agents' leases that end in this
        period, in that order."""

    def rooms_for(self, name: str, newest: Sequence[Version], peers: Iterable[str]) -> list[int]:
        """Return the bytes that each of these agents has for the ``newest`` versions of a name."""

    def require_unfinished(self, reference: str, release: int) -> None:
        """Raise :class:`Conflict` unless this is the reference's release that is rolling out."""

    def renew(self, peers: Iterable[object], now_ms: int) -> None:
        """Renew the leases of the agents among ``peers``."""

    def written_by(self, actor: Actor | None) -> None:
        """Note that a write of ``actor`` has succeeded."""

    def name_removed(self, name: str) -> None:
        """Note that ``name`` has lost its last version."""

    def key_revoked(self) -> None:
        """Note that a key was revoked, which may be an agent's."""

    def publishers_changed(self, namespace: str) -> None:
        """Note that ``namespace`` has a new list of publishers."""


class BoundNames(Protocol):
    """The names that are bound to an origin and not published yet
    (:mod:`tracker_raft.origins.machine`). The content of such a name is a *draft*."""

    names: Collection[str]

    def concern(self, publishes: Iterable[LoggedOperation]) -> bool:
        """Return whether any of these publishes, in array form, has a bound name."""

    def names_of(self, draft: bytes) -> Sequence[str]:
        """Return the bound names that have this draft."""

    def hashed_name_of(self, draft: bytes) -> str:
        """Return the name that is bound by hash and has this draft, or an empty string."""

    def forget(self, name: str) -> None:
        """Drop the binding of a name that was published, if it has one."""


class LaterFields(Protocol):
    """What the releases of older cluster versions cannot read in the other parts' operations."""

    def unknown_fields(self, op: str, features: Features) -> Iterator[str]:
        """Yield the fields of ``op`` that they ignore."""

    def refuse_values(self, operation: Operation, features: Features) -> None:
        """Raise :class:`Unsupported` for a value that they refuse."""
