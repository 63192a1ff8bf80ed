"""Keeps a client on one version while it loads files, even if the tag moves.

S3 and fsspec have no sessions. So the requests of one access key or process for one reference count
as one load, until they pause. They all get the content that the first one got. A client that
only polls one object is no load (:mod:`.polls`).

A hold ends with its version. The load then fails, so that it mixes no versions in silence, and the
next request resolves the reference again.
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from msgspec import Struct, field

from peer.gateways.polls import Ask, Poll
from peer.trackers import Trackers
from peer.transfer.download.errors import NoSource
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import time_of
from tracker_raft.support.bounded import put_newest

PAUSE_S: Final = 60.0
"""A client is released from its version after this long without a request or a running response."""
UNREAD_S: Final = 600.0
"""A client is also released from its version after this long without reading a file, because a
program may poll a tag to see it move."""
BEHIND_S: Final = 60.0
"""A client that stays on a former version for this long is warned once."""
ENTRIES_MAX: Final = 50_000
"""The most entries in each table of :class:`Holds`. The least recently used entry is dropped
first."""
PATHS_MAX: Final = 256
"""The number of files that a hold remembers as being read."""
LOOKUP_S: Final = 2.0

_log = logging.getLogger(__name__)


class VersionGone(NoSource):
    """The version that a load was reading has been dropped. A repeat reads the present version, so
    it must begin the load again."""


def is_dropped(trackers: Trackers, content: bytes) -> bool:
    """Return whether the trackers say that no version has ``content``."""
    try:
        trackers.lookup(content, deadline_s=LOOKUP_S)
    except P2PError as error:
        return isinstance(error, NotFound)
    return False


def is_freed(trackers: Trackers, content: bytes) -> bool:
    """Return whether ``content`` is dropped, and no peer serves it any longer."""
    with suppress(P2PError):
        if is_dropped(trackers, content):
            peers = trackers.peers(content, limit=1, deadline_s=LOOKUP_S).peers
            return not any(one.complete for one in peers)
    return False


class Hold(Struct):
    content: bytes
    modified_s: int
    asked_s: float
    read_s: float
    responses: int = 0
    warn_at_s: float | None = None
    """It is set while the reference names another version, and infinite after the warning."""
    is_gone: bool = False
    paths: dict[str, tuple[bytes, float]] = field(default_factory=dict)
    """The content from which each file was last sent, and when. It outlasts a version that goes."""
    poll: Poll = field(default_factory=Poll)

    def note_response(self, change: int, now_s: float) -> None:
        self.responses += change
        self.asked_s = self.read_s = now_s

    def is_warning_due(self, is_behind: bool, now_s: float) -> bool:
        if self.warn_at_s == math.inf:
            return False
        self.warn_at_s = (self.warn_at_s or now_s + BEHIND_S) if is_behind else None
        if is_due := self.warn_at_s is not None and now_s >= self.warn_at_s:
            self.warn_at_s = math.inf
        return is_due

    def has_ended(self, now_s: float) -> bool:
        is_idle = now_s - self.asked_s >= PAUSE_S or now_s - self.read_s >= UNREAD_S
        return self.is_gone or (is_idle and not self.responses)


class Holds:
    """Remembers which version each client is loading for each reference. ``now_s`` is a
    monotonic clock, and ``date_s`` gives Unix time. Any thread may use it."""

    def __init__(self, now_s: Callable[[], float], date_s: Callable[[], float]) -> None:
        self._now_s, self._date_s = now_s, date_s
        self._lock = threading.RLock()
        self._holds: dict[tuple[str, str], Hold] = {}
        self._seen: dict[str, tuple[bytes, int]] = {}

    def find(self, load: str, reference: str) -> Hold | None:
        with self._lock:
            hold = self._holds.get((load, reference))
            return None if hold is None or hold.has_ended(self._now_s()) else hold

    def keep(
        self,
        load: str,
        reference: str,
        content: bytes,
        *,
        overrides: bool = False,
        record: FileRecord | None = None,
    ) -> Hold:
        """Return the hold that pins ``reference`` to one version for the client ``load``. If there
        is none, start one on ``content``, the verified current version. ``overrides`` replaces a
        hold on another version."""
        with self._lock:
            now_s = self._now_s()
            hold = self.find(load, reference)
            if overrides and hold is not None and hold.content != content:
                hold = None
            hold = hold or Hold(content, self.modified_s(reference, content, record), now_s, now_s)
            if (before := self._holds.get((load, reference))) and before.is_gone:
                hold.paths = before.paths
            hold.asked_s = now_s
            hold.poll.note_version(hold.content != content, now_s)
            if hold.is_warning_due(hold.content != content, now_s):
                _log.warning(
                    "%r has moved on, and an S3 client has read its former version for another "
                    "%g s. To get the new one, let it pause for %g s, or use another access key",
                    reference,
                    BEHIND_S,
                    PAUSE_S,
                )
            return put_newest(self._holds, (load, reference), hold, ENTRIES_MAX)

    def is_poll_due(self, load: str, reference: str, path: str, ask: Ask) -> bool:
        """Return whether this request of ``load`` is a poll that may get a new version."""
        with self._lock:
            hold = self.find(load, reference)
            return bool(hold and not hold.responses and hold.poll.is_due(path, ask, self._now_s()))

    def note(self, hold: Hold, path: str, ask: Ask, *, is_part: bool = False) -> None:
        """Note what a client asks of ``hold``. ``is_part`` says that it reads only part of a
        file."""
        with self._lock:
            hold.poll.note(path, ask, self._now_s())
            hold.poll.is_load |= is_part

    def reading(self, hold: Hold, change: int) -> None:
        """Count a file response of ``hold`` as begun (``change`` is 1) or ended (-1)."""
        with self._lock:
            hold.note_response(change, self._now_s())

    def switches(self, hold: Hold, path: str) -> bool:
        """Note that a file of ``hold`` is sent. Return whether it was just sent from a version that
        is gone, perhaps to another client of the load than the one that got the failure."""
        with self._lock:
            content, sent_s = hold.paths.get(path, (hold.content, 0))
            put_newest(hold.paths, path, (hold.content, now_s := self._now_s()), PATHS_MAX)
            return content != hold.content and now_s - sent_s < PAUSE_S

    def end(self, hold: Hold, path: str) -> None:
        """End a hold whose version is gone. The reader of ``path`` gets the failure."""
        with self._lock:
            hold.is_gone = True
            hold.paths.pop(path, None)

    def has_shown(self, prefix: str) -> bool:
        """Whether any client has got a reference that begins with ``prefix``."""
        with self._lock:
            return any(reference.startswith(prefix) for reference in self._seen)

    def modified_s(self, reference: str, content: bytes, record: FileRecord | None = None) -> int:
        """Return the Unix time at which ``reference`` came to mean ``content``, by the signatures
        of ``record`` or else as first seen here, since contents have no dates. Each move gives a
        later time, because sync tools compare only sizes and dates."""
        with self._lock:
            before, time_s = self._seen.get(reference, (b"", 0))
            if before != content:
                time_s = max(_signed_s(record) or int(self._date_s()), time_s + 1)
            return put_newest(self._seen, reference, (content, time_s), ENTRIES_MAX)[1]


def _signed_s(record: FileRecord | None) -> int:
    return 0 if record is None else time_of(record.pointer or record.signature) // 1000
