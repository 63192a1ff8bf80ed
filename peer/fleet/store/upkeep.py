"""Keeps a store sound while a long-lived process uses it: syncs what arrived, and verifies
everything again, slowly."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Generator, Iterable
from typing import NamedTuple, Self

from peer.fleet.store.inventory import StoredContent
from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from tracker_raft.errors import P2PError

INTERVAL_S = 30 * 86400.0
"""Each content is verified again after this time."""
AGAIN_S = 86400.0
"""A verification that failed, or was not recorded, is repeated after this time."""
BYTES_S = 20_000_000
"""The rate at which background verification reads. It is low, to leave the disk to other
programs."""
STEP_BYTES = 4 * 1024 * 1024
"""The approximate number of bytes that one step of the background verification hashes."""
LOOK_S = 30.0
READ_AGAIN_S = 600.0
"""Every content is listed anew after this time (:meth:`ContentStore.read_again`)."""
PATHS_SHOWN_MAX = 5

_log = logging.getLogger(__name__)


def next_to_verify(
    contents: Iterable[StoredContent], now_s: float, interval_s: float
) -> StoredContent | None:
    """The content that was verified longest ago, if that is more than ``interval_s``. One that was
    verified in the future is due too: the clock was wrong then."""
    due = [one for one in contents if not 0 <= now_s - one.verified_s <= interval_s]
    return min(due, key=lambda one: one.verified_s, default=None)


class _Pass(NamedTuple):
    content: bytes
    counts: Generator[int]
    damaged: list[str]


class Upkeep:
    """A background loop that syncs a store's new contents and verifies its old ones, until
    :meth:`close`. It runs in ``scope``, or in a scope of its own. ``wall_s`` is the clock of the
    times on disk."""

    def __init__(
        self,
        store: ContentStore,
        scope: Scope | None = None,
        *,
        interval_s: float = INTERVAL_S,
        bytes_s: int | None = BYTES_S,
        look_s: float = LOOK_S,
        wall_s: Callable[[], float] = time.time,
    ) -> None:
        self._store = store
        self._interval_s = interval_s
        self._bytes_s = bytes_s
        self._look_s = look_s
        self._wall_s = wall_s
        self._tried_s: dict[bytes, float] = {}
        """When the verification of each content last began. This keeps a disk that cannot record
        the result from being read again and again."""
        self._scope = Scope() if scope is None else scope.child()
        self._pass: _Pass | None = None
        self._unsynced: list[bytes] = []
        self._look_at_s = 0.0
        self._read_again_s = self._scope.now_s() + READ_AGAIN_S
        self._scope.every("store-upkeep", self.step, first_s=look_s)

    def step(self, now_s: float) -> float:
        """Sync one content that has arrived, or verify a little of one that is due."""
        if now_s >= self._look_at_s and not self._unsynced:
            self._look_at_s = now_s + self._look_s
            self._look(now_s)
        if self._unsynced:
            try:
                self._store.make_durable(self._unsynced.pop())
            except P2PError as error:
                _log.warning("a version was not synced: %s", error)
            if self._unsynced:
                return 0.0
        if self._pass is not None:
            read = 0
            try:
                for count in self._pass.counts:
                    if (read := read + count) >= STEP_BYTES:
                        return read / self._bytes_s if self._bytes_s else 0.0
            except P2PError as error:
                _log.warning("the store was not verified: %s", error)
            self._end_pass()
        return self._look_s

    def _look(self, now_s: float) -> None:
        if now_s >= self._read_again_s:
            self._read_again_s = now_s + READ_AGAIN_S
            self._store.read_again()
        here = self._store.snapshot()
        self._unsynced = sorted(here.stored.keys() - here.durable)
        if self._pass is None:
            pause_s = min(self._interval_s, AGAIN_S)
            self._tried_s = {one: at for one, at in self._tried_s.items() if now_s - at < pause_s}
            others = (one for one in self._store.contents() if one.content not in self._tried_s)
            if due := next_to_verify(others, self._wall_s(), self._interval_s):
                self._tried_s[due.content], damaged = now_s, list[str]()
                self._pass = _Pass(
                    due.content, self._store.verifying(due.content, damaged), damaged
                )

    def _end_pass(self) -> None:
        ended, self._pass = self._pass, None
        if ended is None:
            return
        ended.counts.close()
        if ended.damaged:
            _log.warning(
                "content %s has %d damaged files, which will be repaired: %s",
                ended.content.hex()[:16],
                len(ended.damaged),
                ", ".join(ended.damaged[:PATHS_SHOWN_MAX]),
            )

    def close(self) -> None:
        """Stop the loop. The next :class:`Upkeep` resumes the verification where this one stopped.
        A second call does nothing."""
        self._scope.close()
        try:
            self._end_pass()
        except P2PError as error:
            _log.warning("the store was not verified: %s", error)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
