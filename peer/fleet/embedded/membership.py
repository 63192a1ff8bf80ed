"""Keeps an instance's id, era and fence at the trackers.

:mod:`tracker_raft.fleet.machine.stores` explains the terms. The serial advances only once it is on
disk, so the trackers are never more than one ahead.
"""

from __future__ import annotations

import logging
import secrets
import threading
from collections.abc import Callable, Collection, Iterator, Set
from copy import replace
from itertools import batched
from pathlib import Path
from typing import Final

from msgspec import Struct, convert

from peer.fleet.agent.heartbeat import CALL_S, new_run
from peer.fleet.embedded.record import Record
from tracker_raft.client.decoding import read_reply
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import LocalError, NotFound
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX
from tracker_raft.fleet.protocol.stores import FreeCopies, OpenInstance, ReadLeftovers
from tracker_raft.protocol.operation import Level, Operation

FENCE_S: Final = 1.0
"""How long a confirmation waits for the fence that a running request will bring."""

_log = logging.getLogger(__name__)


def ask[T](
    client: TrackerClient,
    operation: Operation,
    kind: type[T],
    deadline_s: float | None,
    level: Level | None = None,
) -> T:
    """Run an operation, and return its reply as a ``kind``."""
    reply = client.call(operation, deadline_s=deadline_s, level=level)
    return read_reply(operation, reply, lambda body: convert(body, kind))


class _Opened(Struct):
    era: int
    fence: int


class _Freed(Struct):
    needed: set[bytes]
    fence: int


class Leftovers(Struct):
    """A reply to ``leftovers``."""

    fence: int
    peers: frozenset[str]
    going: set[bytes]
    unnamed: set[bytes]
    after: bytes


class Membership:
    """The trackers' view of this instance. One thread at a time may call :meth:`open`,
    :meth:`free` and :meth:`leftovers`, and any thread the rest. They raise the client's errors."""

    def __init__(
        self,
        client: TrackerClient,
        directory: Path,
        record: Record,
        peer: str,
        address: Callable[[], str],
    ) -> None:
        self._client, self._directory, self._address = client, directory, address
        self._record = self._saved = record
        self.store, self.id, self.peer, self.run = record.store, record.id, peer, new_run()
        self._fence, self._fencing = 0, threading.Lock()
        self._opened_at = ""
        """The address with which the instance was opened, or "" if it must be opened."""
        self.peers: Set[str] = frozenset()
        """The peer ids of the store's live instances."""
        self.must_recount = False
        """Whether the trackers may have ended copies that are still here."""

    @property
    def mark(self) -> str:
        """The name that the contents of the present era have."""
        return f"era:{self._record.era:x}"

    @property
    def has_opened(self) -> bool:
        return bool(self._fence)

    def fence(self) -> int:
        """Return the fence with which a held content is confirmed."""
        if self._fencing.acquire(timeout=FENCE_S):
            self._fencing.release()
        return self._fence

    def is_member(self, peer: str) -> bool:
        """Whether ``peer`` is an instance of this store."""
        if peer not in self.peers:
            self._read((bytes(32),))
        return peer in self.peers

    def open(self) -> None:
        """Take the instance's id, unless that is done. Raises :class:`Conflict` if a later process
        has it."""
        if (address := self._address()) == self._opened_at:
            return
        record = self._record
        operation = OpenInstance(
            self.peer,
            self.store,
            self.id,
            address,
            self.run,
            next_era=secrets.randbits(62) + 1,
            era=record.era,
            serial=record.serial,
            is_empty=not record.era,
            is_again=self.has_opened,
        )
        opened = ask(self._client, operation, _Opened, CALL_S)
        self._record = replace(record, era=opened.era)
        self._fence, self._opened_at = opened.fence, address
        self._save(self._record)

    def _save(self, record: Record) -> None:
        try:
            if record != self._saved:
                record.save(self._directory)
            self._record = self._saved = record
        except LocalError as error:  # a full store must go on freeing
            _log.info("%s", error)

    def free(self, contents: Collection[bytes] = (), deadline_s: float = CALL_S) -> set[bytes]:
        """Advance the serial, and return those of ``contents`` that must stay. Raises
        :class:`NotFound` if the instance must be opened again."""
        serial, recount = self._record.serial + 1, self.must_recount
        operation = FreeCopies(
            self.peer, self.store, self.id, self.run, serial, (*contents,), recount
        )
        with self._fencing:
            self.must_recount |= bool(contents)  # until the outcome is known
            try:
                freed = ask(self._client, operation, _Freed, deadline_s)
            except NotFound:
                self._opened_at = ""
                raise
            self._fence, self.must_recount = freed.fence, False
        self._save(replace(self._record, serial=serial))
        return freed.needed

    def leftovers(self, contents: Collection[bytes]) -> Iterator[Leftovers]:
        """Yield the verdicts on ``contents``, and on the copies that this instance has reported.
        Raises :class:`NotFound` if the instance must be opened again."""
        yield (page := self._checked(self._read()))
        while page.after:
            yield (page := self._checked(self._read(after=page.after)))
        for some in batched(contents, CONTENTS_MAX, strict=False):
            yield self._checked(self._read(some))

    def _read(self, contents: tuple[bytes, ...] = (), after: bytes = b"") -> Leftovers:
        operation = ReadLeftovers(self.peer, self.store, self.id, contents, after)
        page = ask(self._client, operation, Leftovers, CALL_S)
        self.peers = page.peers
        return page

    def _checked(self, page: Leftovers) -> Leftovers:
        if page.fence != self._fence:  # a reply was lost, or the trackers were restored
            self.free()
        return page
