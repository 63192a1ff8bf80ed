"""Asks the trackers whether a store may evict a content, for the agent and for ``store gc``."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from copy import copy
from pathlib import Path
from typing import Final

from peer.files.destination import explained
from peer.fleet.agent.heartbeat import CALL_S, LEASE_S
from peer.fleet.store.disk import DISK, Disk
from peer.fleet.store.local.holder import HOLDER_NAME, holders_of
from peer.fleet.store.store import ContentStore
from peer.trackers import Trackers
from tracker_raft.errors import (
    LocalError,
    NotFound,
)
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.staying import Staying, staying_on, worths_on
from tracker_raft.protocol.deletion_rules import Worth, in_order

FORMER_S: Final = 2 * LEASE_S
"""How long the trackers may still count a store's copies under its former peer id too."""


def note_holder(store: Path, peer: str, disk: Disk = DISK) -> None:
    """Record in the store that ``peer`` is its agent's id, and keep the previous id beside it.
    Raises :class:`LocalError`."""
    known = holders_of(store, disk)
    if known[:1] != [peer]:
        _write(store, [peer, *known[:1]], disk)


def forget_former(store: Path, disk: Disk = DISK) -> None:
    """Remove the former peer id from the store's record. Call it once the agent has run for
    :data:`FORMER_S`. Raises :class:`LocalError`."""
    if len(known := holders_of(store, disk)) > 1:
        _write(store, known[:1], disk)


def _write(store: Path, peers: list[str], disk: Disk) -> None:
    with explained(f"write {store / HOLDER_NAME}"):
        disk.replace(store / HOLDER_NAME, "\n".join(peers).encode(), sync=True)


class TrackerGuard:
    """Asks the trackers before the store in ``directory`` evicts a copy. It implements
    :class:`~peer.fleet.store.consent.CopyGuard`."""

    def __init__(self, directory: Path, trackers: Trackers, disk: Disk = DISK) -> None:
        self._directory, self._trackers, self._disk = directory, trackers, disk
        self._agent_calls = AgentClient(trackers)
        if not (holders := holders_of(directory, disk)):
            raise LocalError(f"{directory / HOLDER_NAME} names no agent")
        self._peer = holders[0]
        self._room_for, self._is_last_resort = b"", False

    def making_room(self, content: bytes, *, is_last_resort: bool = False) -> TrackerGuard:
        """Return a guard that tells the trackers which content needs the room."""
        guard = copy(self)
        guard._room_for, guard._is_last_resort = content, is_last_resort
        return guard

    def staying(self, store: ContentStore) -> list[Staying]:
        """Return the stored versions that the trackers know, with their reasons and the store's."""
        here = store.snapshot()
        own = store.reasons([*here.stored, *here.unfinished])
        found = staying_on(self._trackers, self._peer, own) if own else ()
        return [o._replace(reasons=in_order([*own.get(o.content, ()), *o.reasons])) for o in found]

    def needed(self, *, with_surplus: bool = False) -> Collection[bytes]:
        with suppress(NotFound):
            return self._agent_calls.held_copies(
                self._peer,
                room_for=self._room_for,
                last_resort=self._asks_for_surplus(with_surplus),
                deadline_s=CALL_S,
            ).needed
        return ()

    def worths(self, contents: Sequence[bytes]) -> Mapping[bytes, Worth]:
        return dict(worths_on(self._trackers, self._peer, contents, self._room_for, CALL_S))

    def release(
        self,
        contents: Collection[bytes],
        *,
        only_duplicates: bool = False,
        with_surplus: bool = False,
    ) -> Collection[bytes]:
        return self._counted_twice().intersection(contents) or self._agent_calls.release_copies(
            self._peer,
            contents,
            room_for=self._room_for,
            last_resort=self._asks_for_surplus(with_surplus),
            only_duplicates=only_duplicates,
            deadline_s=CALL_S,
        )

    def _asks_for_surplus(self, with_surplus: bool) -> bool:
        """Surplus copies give way only to a content that the trackers are told of."""
        return self._is_last_resort or (with_surplus and bool(self._room_for))

    def _counted_twice(self) -> frozenset[bytes]:
        """Return the contents that the trackers still count under this store's former peer id."""
        if not (former := holders_of(self._directory, self._disk)[1:]):
            return frozenset()
        try:
            return self._agent_calls.held_copies(former[0], deadline_s=CALL_S).contents
        except NotFound:
            return frozenset()


class RefusingGuard:
    """Lets ``store`` evict no copy for room. An instance of a :class:`peer.Store` has this guard,
    because it frees what it does not need as soon as the trackers allow it."""

    def __init__(self, store: ContentStore) -> None:
        self._store = store

    def making_room(self, content: bytes, *, is_last_resort: bool = False) -> RefusingGuard:
        return self

    def staying(self, store: ContentStore) -> list[Staying]:
        return []

    def needed(self, *, with_surplus: bool = False) -> Collection[bytes]:
        here = self._store.snapshot(wait=False)
        return here.stored.keys() | here.damaged

    def worths(self, contents: Sequence[bytes]) -> Mapping[bytes, Worth]:
        return {}

    def release(
        self,
        contents: Collection[bytes],
        *,
        only_duplicates: bool = False,
        with_surplus: bool = False,
    ) -> Collection[bytes]:
        return contents
