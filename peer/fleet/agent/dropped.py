"""Frees the stored versions that retention has dropped, without waiting for a full disk.

Only the trackers' record of a drop counts as proof (:mod:`tracker_raft.machine.names.retention`).
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final

from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.reasons import name_of, tag_of
from peer.fleet.store.store import ContentStore
from tracker_raft.client.decoding import read_reply
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.deletion_rules import Pressure, Reason, standing
from tracker_raft.protocol.retention import DROPPED_ASKED_MAX, ReadDropped

LOOK_S: Final = 4.0
"""The pause for each request of a look, while the store changes."""
IDLE_S: Final = 30.0
"""The same while the store does not change, unless the trackers' mark shows that nothing has."""
UNMARKED_S: Final = 600.0
"""The same while the mark stays. It misses a dropped version that a failed push has staged."""
_NAMED: Final = frozenset({Reason.PINNED, Reason.PLACED, Reason.RETAINED})
"""A job can still find a dropped version by its name while it has one of these reasons."""

_log = logging.getLogger(__name__)


def dropped_among(client: TrackerClient, contents: Iterable[bytes]) -> set[bytes]:
    asked = ReadDropped(tuple(contents))
    return read_reply(asked, client.call(asked), lambda body: {*body["contents"]})


def tags_of(client: TrackerClient, name: str) -> set[str]:
    try:
        return {tag for tag, _ in client.lookup(name).tags}
    except NotFound:
        return set()


class DroppedVersions:
    """Looks for dropped versions in each :meth:`step` of a loop. Nothing goes during the first
    ``grace_s``, so that the downloads which a restart has interrupted can return. ``drops``
    returns the trackers' last mark of their drops, or None if they send none."""

    def __init__(
        self,
        store: ContentStore,
        client: TrackerClient,
        grace_s: float = 0.0,
        drops: Callable[[], bytes | None] = lambda: None,
    ) -> None:
        self._drops = drops
        self._settled: bytes | None = None
        """The mark before the last look, if that look left no dropped version in the store."""
        self._looked_s = 0.0
        self._store, self._client, self._grace_s = store, client, grace_s
        self._revisions, self._due_s = (-1, -1), 0.0
        self._awaited: set[bytes] = set()
        """The dropped contents that peers were still downloading at the last look."""

    @reporting_outages()
    def step(self, now_s: float) -> float:
        requests = 1
        try:
            self._store.loans.receive(self._store.snapshot().stored)
            if grace_s := self._grace_s:
                self._grace_s = 0.0
                return grace_s if self._store.snapshot().stored else LOOK_S
            has_ended = not all(map(self._store.loans.is_downloaded, self._awaited))
            # A drop comes a moment after the next version arrives, so each change gets two looks.
            earlier, last = self._revisions
            self._revisions = last, self._store.revision()
            if self._revisions[1] != earlier or self._is_due(now_s) or has_ended:
                self._due_s, self._looked_s, self._settled = now_s + IDLE_S, now_s, None
                requests = max(self._free(), 1)
                self._due_s = now_s + IDLE_S * requests
        except P2PError as error:
            _log.debug("dropped versions stay for now: %s", error)
        return LOOK_S * requests

    def _is_due(self, now_s: float) -> bool:
        if self._settled is None:
            return now_s >= self._due_s
        return self._settled != self._drops() or now_s >= self._looked_s + UNMARKED_S

    def _free(self) -> int:
        """Remove the dropped versions, and return the number of requests that this took."""
        mark = self._drops()
        store, stored = self._store, self._store.snapshot().stored
        contents = [*stored]
        firsts = range(0, len(contents), DROPPED_ASKED_MAX)
        pages = (contents[first : first + DROPPED_ASKED_MAX] for first in firsts)
        dropped = {one for page in pages for one in dropped_among(self._client, page)} & {*stored}
        reasons = store.reasons(dropped) if dropped else {}
        latest = (one for one, why in reasons.items() if Reason.RETAINED in why)
        references = {name for one in latest for name in stored[one].names}
        if untagged := references and self._untagged(references):
            reasons = store.reasons(dropped, untagged)
        self._awaited = {*filter(store.loans.is_downloaded, dropped)}
        if going := [one for one, why in reasons.items() if not standing(why, Pressure.RETENTION)]:
            gone = store.free_dropped(going, untagged)
            names = {name for content in gone for name in stored[content].names}
            Bindings(store.directory, store.disk).forget(names, set(gone))
        unnamed = {one for one, why in reasons.items() if _NAMED.isdisjoint(why)}
        store.loans.note_unnamed(store.snapshot().stored, unnamed)
        self._settled = mark if dropped.isdisjoint(store.snapshot().stored) else None
        return len(firsts)

    def _untagged(self, references: Iterable[str]) -> set[str]:
        """Return the references of dropped contents that are gone: numbers and removed tags. Only
        names that have several contents here count."""
        stored = self._store.snapshot().stored.values()
        counts = Counter(name for one in stored for name in {*map(name_of, one.names)})
        asked = [one for one in references if one != name_of(one) and counts[name_of(one)] > 1]
        tags = {
            name: tags_of(self._client, name) for name in {*map(name_of, filter(tag_of, asked))}
        }
        return {one for one in asked if tag_of(one) not in tags.get(name_of(one), ())}
