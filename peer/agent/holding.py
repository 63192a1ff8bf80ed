"""Tells the trackers what this host holds, verified and synced, and which names are ready.

A report builds on a revision that was known before the store was listed. An eviction in between
gives the trackers another revision, so a report never brings back a copy that was released.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Collection, Mapping
from typing import Final, NamedTuple

from peer.agent.heartbeat import CALL_S, RETRY_S
from peer.agent.placed import has_grown, ready_marks, to_report
from peer.agent.trackers import AgentTrackers
from peer.boundary import BOUNDARY
from peer.store import ContentStore
from tracker_raft.errors import Conflict, NotFound, P2PError
from tracker_raft.protocol.commands import FileRecord, ready_mark

LOOK_S: Final = 30.0
"""Between two looks at the store. A content that nobody waits for is synced and reported then."""
GAP_S: Final = 0.05
"""Between two turns, so that changes share a report."""

_log = logging.getLogger(__name__)


class _Offer(NamedTuple):
    accepted: Mapping[str, FileRecord]
    repos: Collection[str]
    awaited: Collection[bytes]


class CopyReports:
    """From :meth:`start` until :meth:`close`. Any thread. ``on_counted`` is called when other
    copies count than before."""

    def __init__(
        self,
        peer: str,
        store: ContentStore,
        trackers: AgentTrackers,
        on_counted: Callable[[], object],
    ) -> None:
        self.counted: frozenset[bytes] = frozenset()
        """What the trackers have, as far as it is known."""
        self._peer, self._store, self._trackers = peer, store, trackers
        self._on_counted = on_counted
        self._offer = _Offer({}, (), ())
        self._seen = self._handled = 0
        """The revision in the last assignments; 0: this agent is not registered."""
        self._revision: int | None = None
        """That of :attr:`counted`; None: the trackers must be asked."""
        self._said: tuple[int, bytes] | None = None
        """Room and marks of the last report."""
        self._refused: set[bytes] = set()
        self._found: set[bytes] = set()
        """Contents whose files were all seen."""
        self._wake = threading.Event()
        self._closing = threading.Event()

    def start(self) -> None:
        threading.Thread(target=self._run, name="agent-copies", daemon=True).start()

    def seen(self, revision: int) -> None:
        """The trackers have said this revision with the assignments."""
        self._seen = revision
        if revision != self._revision:
            self._wake.set()

    def offer(
        self, accepted: Mapping[str, FileRecord], repos: Collection[str], awaited: Collection[bytes]
    ) -> None:
        """These references are ready once their content is synced, and these repositories are.
        ``awaited``: contents to sync as soon as they are here."""
        self._offer = _Offer(accepted, repos, awaited)
        self._wake.set()

    def close(self) -> None:
        """Does not wait: the thread may be syncing, and holds nothing. Idempotent."""
        self._closing.set()
        self._wake.set()

    def _run(self) -> None:
        sync_at_s = 0.0
        while not self._closing.wait(GAP_S):
            self._wake.wait(LOOK_S)
            self._wake.clear()
            if self._closing.is_set():
                return
            if is_due := time.monotonic() >= sync_at_s:
                sync_at_s = time.monotonic() + LOOK_S
            try:
                self.turn(sync_all=is_due)
            except NotFound:  # the heartbeat registers it again
                continue
            except Conflict:
                self._wake.set()
            except P2PError as error:
                _log.info("the trackers do not know what is here: %s", error)
                self._closing.wait(RETRY_S)
                self._wake.set()
            except Exception as error:  # noqa: BLE001  # the next turn may work
                BOUNDARY.met("reporting copies", error)

    def turn(self, *, sync_all: bool) -> None:
        """Report what has changed, then sync what is awaited. Raises :class:`P2PError`."""
        if not (seen := self._seen):
            return
        if seen not in (self._handled, self._revision):
            self._revision = None
        self._handled = seen
        if self._revision is None:
            known = self._trackers.held_copies(self._peer, deadline_s=CALL_S)
            self._revision, self.counted, self._said = known.revision, known.contents, None
            self._refused.clear()
        offer, synced = self._offer, self._store.synced()
        self._found &= synced.keys()
        self._found |= {one for one in synced.keys() - self._found if self._store.find(one)}
        self._report(offer, {one for one in self._found if synced[one]}, measures=sync_all)
        waiting = [one for one in self._found if not synced[one]]
        if any(sync_all or one in offer.awaited for one in waiting):  # last: it may take long
            self._store.sync()
            if self._store.synced() != synced:
                self._wake.set()

    def _report(self, offer: _Offer, held: set[bytes], *, measures: bool) -> None:
        """``measures``: look at the room also if nothing else has changed, which is slow."""
        assert self._revision is not None
        self._refused.difference_update(offer.awaited)
        added, lost = to_report(self.counted, held - self._refused, offer.awaited)
        marks = ready_marks(offer.accepted, held) | {ready_mark(one, None) for one in offer.repos}
        ready, said = b"".join(sorted(marks)), self._said
        is_same = said is not None and ready == said[1] and not added and not lost
        if is_same and not measures:
            return
        room = self._store.room_bytes()
        if said is not None and is_same and not has_grown(*sorted((room, said[0]))):
            return
        revision, self._revision = self._revision, None  # unknown, if this fails
        self._revision, refused = self._trackers.report_copies(
            self._peer, revision, added, lost, room, ready, deadline_s=CALL_S
        )
        self._said = room, ready
        self._refused |= refused
        before, self.counted = self.counted, self.counted.union(added).difference(lost, refused)
        if self.counted != before:  # there may be more than one report takes
            self._wake.set()
            self._on_counted()
