"""Keeps a store sound while a long-lived process uses it: syncs what arrived, and verifies
everything again, slowly."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Iterable
from typing import Self

from peer.boundary import BOUNDARY
from peer.store.inventory import StoredContent
from peer.store.store import ContentStore
from tracker_raft.errors import P2PError

INTERVAL_S = 30 * 86400.0
"""Each content is verified again after this time."""
BYTES_S = 20_000_000
"""As slowly as this, to leave the disk to others."""
LOOK_S = 30.0
PATHS_SHOWN_MAX = 5

_log = logging.getLogger(__name__)


def next_to_verify(
    contents: Iterable[StoredContent], now_s: float, interval_s: float
) -> StoredContent | None:
    """The content that was verified longest ago, if that is more than ``interval_s``. One that was
    verified in the future is due too: the clock was wrong then."""
    due = [one for one in contents if not 0 <= now_s - one.verified_s <= interval_s]
    return min(due, key=lambda one: one.verified_s, default=None)


class Upkeep:
    """Runs in a thread from its creation until :meth:`close`."""

    def __init__(
        self,
        store: ContentStore,
        *,
        interval_s: float = INTERVAL_S,
        bytes_s: int | None = BYTES_S,
        look_s: float = LOOK_S,
    ) -> None:
        self._store = store
        self._interval_s = interval_s
        self._bytes_s = bytes_s
        self._look_s = look_s
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="store-upkeep", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._closing.wait(self._look_s):
            try:
                self._store.sync()
                self._verify()
            except P2PError as error:
                _log.warning("the store was not verified: %s", error)
            except Exception as error:  # noqa: BLE001  # the next turn may work
                BOUNDARY.met("verifying the store", error)

    def _verify(self) -> None:
        due = next_to_verify(self._store.contents(), time.time(), self._interval_s)
        if due is not None:
            damaged = self._store.verify(
                due.content, bytes_s=self._bytes_s, stop=self._closing, resume=True
            )
            if damaged:
                _log.warning(
                    "content %s has %d damaged files, which are to be fetched again: %s",
                    *(due.content.hex()[:16], len(damaged), ", ".join(damaged[:PATHS_SHOWN_MAX])),
                )

    def close(self) -> None:
        """Stop; the next one goes on where this one was. Idempotent."""
        self._closing.set()
        if threading.current_thread() is not self._thread:
            self._thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
