"""Has what the trackers place on this host, and the kept versions that it is chosen for.

One thread waits for assignments, the other one fetches. Without trackers everything that is here
stays.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

from peer.agent.bound import BoundNames
from peer.agent.fetches import ContentFetch, Fetches
from peer.agent.heartbeat import Heartbeat
from peer.agent.holding import CopyReports
from peer.agent.placed import Attempts, has_grown, is_slow, to_keep, with_zone
from peer.agent.trackers import AgentTrackers
from peer.boundary import BOUNDARY
from peer.node import Peer
from peer.store import ContentStore, StoredContent
from tracker_raft.client import Assignment, Assignments
from tracker_raft.errors import Busy, NotFound, P2PError, Unavailable
from tracker_raft.protocol.commands import REPORTS_MAX, AgentReport, FileRecord
from tracker_raft.protocol.placed_repos import is_repo, mark_of

TURN_S: Final = 0.5
"""Between two looks at what is being fetched."""
IDLE_S: Final = 20.0
RETRY_S: Final = 2.0
"""After trackers did not answer."""
POLL_S: Final = 30.0
REFUSED_POLL_S: Final = 3.0
"""While a signer is refused: this host may come to trust it."""
ROOM_S: Final = 2.0
"""Between two looks at the room in the store, while a fetch has failed."""
NO_MIRROR: Final = "this agent has no mirror; start it with --hf"

OnAssigned = Callable[[Mapping[str, FileRecord | None]], Collection[bytes]]
"""Gets each placed reference, with its record if that is verified. Returns the contents that
their paths lead to: these must stay, and only these are ready."""

_log = logging.getLogger(__name__)


class Preheating(Protocol):
    """Fetches placed repositories of the Hub (:mod:`tracker_raft.protocol.placed_repos`)."""

    on_change: Callable[[], object]

    def assign(self, names: Collection[str]) -> None: ...
    def reports(self) -> list[AgentReport]: ...
    def complete(self) -> list[str]: ...
    def contents(self) -> set[bytes]: ...


@dataclass(slots=True)
class _Verified:
    """An answer of the trackers, and what this host makes of its signatures."""

    placed: dict[str, FileRecord | None] = field(default_factory=dict)
    repos: list[str] = field(default_factory=list)
    accepted: dict[str, FileRecord] = field(default_factory=dict)
    """Placed references and kept versions."""
    refused: dict[bytes, str] = field(default_factory=dict)
    """Contents of the others, each with the reason."""
    is_pending: bool = False
    """The trackers were needed for a verification, and did not answer."""


class Placements:
    """From its creation until :meth:`close`."""

    def __init__(
        self,
        peer: Peer,
        store: ContentStore,
        fetches: Fetches,
        trackers: AgentTrackers,
        labels: Mapping[str, str],
        bound: BoundNames,
        preheat: Preheating | None = None,
        *,
        on_assigned: OnAssigned,
    ) -> None:
        self._bound = bound
        self._peer = peer
        self._store = store
        self._fetches = fetches
        self._trackers = trackers
        self._preheat = preheat
        self._on_assigned = on_assigned
        self._attempts = Attempts()
        self._verified: _Verified | None = None
        """None: the trackers have not said."""
        self._acted_on: _Verified | None = None
        self._missing: dict[bytes, str] = {}
        """The contents that must be here and are not, each with a name."""
        self._running: dict[bytes, ContentFetch] = {}
        self._room_bytes, self._room_at_s = 0, 0.0
        self._changed = threading.Event()
        """The assignments, or the contents of the store."""
        self._changed.set()
        self._closing = threading.Event()
        self.heartbeat = Heartbeat(peer.id, store, trackers, with_zone(labels, peer.zone))
        self._copies = CopyReports(peer.id, store, trackers, self.changed)
        self._copies.start()
        if preheat is not None:
            preheat.on_change = self.changed
        self._threads = [
            threading.Thread(target=self._follow, name="agent-assignments", daemon=True),
            threading.Thread(target=self._work, name="agent-placements", daemon=True),
        ]
        for thread in self._threads:
            thread.start()

    def changed(self) -> None:
        """The store has lost a content, which may be placed here. Any thread."""
        self._changed.set()

    def close(self) -> None:
        """Stop, and tell the trackers. Idempotent."""
        self._closing.set()
        self._changed.set()
        self._copies.close()
        self.heartbeat.close()
        self._threads[1].join()  # the other one may be waiting for a tracker, and holds nothing

    # -- what is placed here ----------------------------------------------------------------------

    def _follow(self) -> None:
        seen: str | None = None
        while self.heartbeat.heard.wait() and not self._closing.is_set():
            last = self._verified
            is_open = last is not None and (last.refused or last.is_pending)
            try:
                wait_s = REFUSED_POLL_S if is_open else POLL_S
                found = self._trackers.assignments(self._peer.id, seen, wait_s)
                if self.heartbeat.is_own(found.run) and not self._closing.is_set():
                    self._copies.seen(found.copies_revision)
                    self._assign(found)
                seen = found.revision
            except NotFound:  # the lease has ended
                self.heartbeat.lost()
                seen = None
                self._closing.wait(TURN_S)
            except P2PError as error:
                _log.info("cannot ask what is placed here: %s", error)
                self._closing.wait(RETRY_S)
            except Exception as error:  # noqa: BLE001  # the next answer may be right
                BOUNDARY.met("following placements", error)
                self._closing.wait(RETRY_S)

    def _assign(self, found: Assignments) -> None:
        placed = {one.name: one.record for one in found.assignments if not is_repo(one.name)}
        verified = _Verified(placed, [one.name for one in found.assignments if is_repo(one.name)])
        self._verify((*found.assignments, *found.kept), verified)
        self._bound.assign([name for name, record in placed.items() if record is None])
        if self._preheat is not None:
            self._preheat.assign(verified.repos)
        self._verified = verified
        self._changed.set()

    def _verify(self, assignments: Iterable[Assignment], into: _Verified) -> None:
        """Trackers decide what is placed here, but not what its name stands for: that is signed."""
        before = {} if self._verified is None else self._verified.refused
        for one in assignments:
            if one.record is None or is_repo(one.name):
                continue
            try:
                self._peer.verify(one.record, one.name)
                into.accepted[one.name] = one.record
            except Unavailable as error:
                _log.info("%s cannot be verified yet: %s", one.name, error)
                into.is_pending = True
            except P2PError as error:
                if one.record.content not in before:  # this is asked repeatedly
                    _log.warning("%s is placed here, and not fetched: %s", one.name, error)
                into.refused[one.record.content] = str(error)

    # -- fetching it ------------------------------------------------------------------------------

    def _work(self) -> None:
        while not self._closing.is_set():
            try:
                self._step()
                continue
            except P2PError as error:
                _log.warning("cannot keep what is placed here: %s", error)
            except Exception as error:  # noqa: BLE001  # the next step may work
                BOUNDARY.met("keeping placements", error)
            self._changed.set()  # what it has missed is looked at again
            self._closing.wait(RETRY_S)
        for fetch in self._running.values():
            self._fetches.leave(fetch)

    def _step(self) -> None:
        is_busy = self._missing or (self._preheat is not None and self._preheat.reports())
        changed = self._changed.wait(TURN_S if is_busy else IDLE_S)
        if self._closing.is_set():
            return
        if changed:
            self._changed.clear()
            self._look_at_store()
        self._look_at_fetches()
        now_s = time.monotonic()
        if self._attempts and now_s >= self._room_at_s:
            self._look_at_room()
        slow = sum(is_slow(one.moment, now_s - one.began_s) for one in self._running.values())
        for content in self._attempts.next(self._missing, self._running, now_s, slow):
            try:
                self._running[content] = self._fetches.join(content, self._missing[content])
            except Busy:  # programs of this host fetch as much as possible
                break
            self._running[content].done.add_done_callback(lambda _: self._changed.set())
        self.heartbeat.say(self._reports())

    def _look_at_store(self) -> None:
        verified, stored = self._verified, self._store.contents()
        # Those that are pinned were here, until the disk has damaged them.
        wanted = {
            one.content: "".join(one.names[:1]) for one in self._store.unfinished() if one.pinned
        }
        if verified is not None:
            self._keep(verified, stored)
            wanted.update((one.content, name) for name, one in verified.accepted.items())
        if verified != self._acted_on:
            self._acted_on = verified
            self._attempts.retry_now()
        here = {one.content for one in stored}
        self._missing = {one: name for one, name in wanted.items() if one not in here}
        self._attempts.forget(self._missing)

    def _keep(self, verified: _Verified, stored: Sequence[StoredContent]) -> None:
        """Protect what is placed, and only then let the trackers know that it is ready."""
        accepted, preheat = verified.accepted, self._preheat
        assigned = {name: one.content for name, one in verified.placed.items() if one is not None}
        linked = self._on_assigned({name: accepted.get(name) for name in verified.placed})
        mirrored = () if preheat is None else preheat.contents()
        self._store.place({*to_keep(assigned, stored), *linked, *mirrored})
        self._add_names(assigned, stored)
        self._copies.offer(
            {
                name: one
                for name, one in accepted.items()
                if name in assigned and one.content in linked
            },
            () if preheat is None else preheat.complete(),
            {one.content for one in accepted.values()},
        )

    def _add_names(self, assigned: Mapping[str, bytes], stored: Sequence[StoredContent]) -> None:
        """Some came by other names. These ones tell which version a new one replaces."""
        names = {one.content: one.names for one in stored}
        for name, content in assigned.items():
            if name not in names.get(content, (name,)):
                self._store.adopt(content, name)

    def _look_at_fetches(self) -> None:
        """Take note of fetches that have ended, and of those that nobody needs any more."""
        for content, fetch in list(self._running.items()):
            if not fetch.done.done() and content in self._missing:
                continue
            del self._running[content]
            self._fetches.leave(fetch)
            if fetch.done.done():
                self._changed.set()
                if (error := fetch.done.exception()) is not None:
                    self._attempts.failed(content, str(error), time.monotonic())
                    self._room_bytes = self._store.room_bytes()

    def _look_at_room(self) -> None:
        before, self._room_bytes = self._room_bytes, self._store.room_bytes()
        self._room_at_s = time.monotonic() + ROOM_S
        if has_grown(before, self._room_bytes):
            self._attempts.retry_now()

    def _reports(self) -> list[AgentReport]:
        verified = self._acted_on or _Verified()
        # A content that is accepted under another name has not failed while it is on its way.
        coming = {one.content for one in verified.accepted.values()} - self._copies.counted
        refused = {one: why for one, why in verified.refused.items() if one not in coming}
        if self._preheat is None:
            refused.update((mark_of(name), NO_MIRROR) for name in verified.repos)
        running = {one.content: one.moment for one in self._running.values()}
        mirrored = () if self._preheat is None else self._preheat.reports()
        return [*self._attempts.reports(running, refused), *mirrored][:REPORTS_MAX]
