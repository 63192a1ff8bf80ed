"""Finds bases that a seeder does not serve: the files of an earlier push, or the store of this
machine's agent."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.transfer.delta.base import Base
from tracker_raft.errors import P2PError

WAIT_S: Final = 2.0
"""A request waits no longer for a look-up: the store may have to verify the content first."""
KEPT_S: Final = 30.0
KEPT_MAX: Final = 16
"""Answers at a time. So requests for ever new bases cause few look-ups."""

_log = logging.getLogger(__name__)


class HostStore:
    """``agent``: the setting that names its socket. ``may_read``: whether the cluster of the seeder
    has a name for a content; the store may belong to another cluster. Any thread."""

    def __init__(self, agent: str | None, may_read: Callable[[bytes], bool]) -> None:
        self._agent, self._may_read = agent, may_read
        self._lock = threading.Lock()
        self._asked: dict[bytes, _LookUp] = {}

    def __call__(self, content: bytes) -> Base | None:
        now_s = time.monotonic()
        with self._lock:
            self._asked = {key: one for key, one in self._asked.items() if one.counts(now_s)}
            if content not in self._asked and len(self._asked) < KEPT_MAX:
                with suppress(RuntimeError):  # no thread is left
                    self._asked[content] = _LookUp(lambda: self._find(content), now_s)
            found = self._asked.get(content)
        return None if found is None else found.wait()

    def _find(self, content: bytes) -> Base | None:
        # Imported here: few seeders are ever asked for a base that they do not serve.
        from peer.agent.client.connection import AgentFailed, LocalAgent
        from peer.agent.client.location import find_socket
        from peer.store import ContentStore
        from peer.transfer.delta import pushed_files

        try:
            if (pushed := pushed_files.find(content)) is not None:
                return pushed if self._may_read(content) else None
            if (place := find_socket(self._agent)) is None or not self._may_read(content):
                return None
            directory = Path(str(LocalAgent(place).about().get("store")))
            stored = ContentStore(directory).find(content) if directory.is_dir() else None
        except (AgentFailed, P2PError, OSError) as error:
            _log.info("no base on this machine: %s", error)
            return None
        return None if stored is None else Base.scanned(stored)


class _LookUp:
    def __init__(self, find: Callable[[], Base | None], now_s: float) -> None:
        self._began_s = now_s
        self._found: Base | None = None
        self._thread = threading.Thread(
            target=self._run, args=(find,), name="seeder-base", daemon=True
        )
        self._thread.start()

    def _run(self, find: Callable[[], Base | None]) -> None:
        self._found = find()

    def counts(self, now_s: float) -> bool:
        return now_s < self._began_s + KEPT_S or self._thread.is_alive()

    def wait(self) -> Base | None:
        self._thread.join(max(self._began_s + WAIT_S - time.monotonic(), 0.0))
        return self._found
