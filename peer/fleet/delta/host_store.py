"""Finds bases that a seeder does not serve: the files of an earlier push, or the store of this
machine's agent."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from concurrent.futures import wait
from functools import partial
from pathlib import Path
from typing import Final

from peer.tasks import Job, Jobs, Scope
from peer.tasks.foreign import call_aside
from peer.transfer.delta.base import Base
from tracker_raft.errors import P2PError
from tracker_raft.support.system.late_imports import LATE_IMPORT

WAIT_S: Final = 2.0
"""The longest that a request waits for the look-up of a base. The store may have to verify the
content first."""
KEPT_S: Final = 30.0
KEPT_MAX: Final = 16
"""The most look-ups that are remembered at a time. No more are started, so requests for ever new
bases cause few look-ups."""

_log = logging.getLogger(__name__)


class HostStore:
    """Finds an old version by content id, among this machine's pushed files or in its agent's
    store.

    ``agent`` is the setting that names the agent's socket. ``may_read`` returns whether the
    seeder's cluster has a name for a content, since the store may belong to another cluster. Any
    thread may call it.
    """

    def __init__(self, agent: str | None, may_read: Callable[[bytes], bool], scope: Scope) -> None:
        self._agent, self._may_read, self._scope = agent, may_read, scope
        self._jobs: Jobs[bytes, _LookUp] = Jobs(
            self._scope, "seeder-base", limit=KEPT_MAX, what="look-ups of bases"
        )
        self._lock = threading.Lock()
        self._recent: dict[bytes, _LookUp] = {}
        """The look-ups that began within :data:`KEPT_S`, by content id. Finished ones hold their
        answers."""

    def __call__(self, content: bytes) -> Base | None:
        now_s = self._scope.now_s()
        try:
            if (job := self._look_up(content, now_s)) is None:
                return None
            done, _ = wait([job.done], max(job.began_s + WAIT_S - now_s, 0.0))
            return job.done.result() if done else None
        except P2PError:  # too many at a time, or this peer stops
            return None

    def _look_up(self, content: bytes, now_s: float) -> _LookUp | None:
        with self._lock:
            self._recent = {
                k: one for k, one in self._recent.items() if now_s < one.began_s + KEPT_S
            }
            if content not in self._recent and len(self._recent) < KEPT_MAX:
                # It is never left: a request that comes later uses its answer.
                make = partial(_LookUp, self._scope, partial(self._find, content), now_s)
                self._recent[content] = self._jobs.join(content, make)
            return self._recent.get(content)

    def _find(self, content: bytes) -> Base | None:
        # Imported here: few seeders are ever asked for a base that they do not serve.
        with LATE_IMPORT:
            from peer.fleet.agent_socket.connection import AgentFailed, LocalAgent
            from peer.fleet.agent_socket.location import find_socket
            from peer.fleet.delta import pushed_files
            from peer.fleet.store.store import ContentStore
        try:
            if (pushed := pushed_files.find(content)) is not None:
                return pushed if self._may_read(content) else None
            if (place := find_socket(self._agent)) is None or not self._may_read(content):
                return None
            directory = Path(str(LocalAgent(place).about().get("store")))
            stored = ContentStore(directory).bases.find(content) if directory.is_dir() else None
        except (AgentFailed, P2PError, OSError) as error:
            _log.info("no base on this machine: %s", error)
            return None
        return None if stored is None else Base.scanned(stored)


class _LookUp(Job[Base | None]):
    def __init__(self, scope: Scope, find: Callable[[], Base | None], now_s: float) -> None:
        super().__init__()
        self._scope, self._find, self.began_s = scope, find, now_s

    def run(self) -> Base | None:
        """Find the base in another thread, because the store cannot be interrupted while it
        verifies a content."""
        return call_aside(self._scope, "seeder-base-find", self._find)
