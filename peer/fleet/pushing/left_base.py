"""Leaves the version of a push in the store of this machine's agent, as the base of the next one
(:mod:`peer.fleet.store.bases`).

Rules
-----
* The files are copied while the hosts fetch them. Nothing here fails the push.
* The base of the version before stays while hosts may ask for deltas against it. If the store has
  room for only one, the two change places after the commit.
* The push stops waiting for a store that makes no progress, such as one that is locked.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from concurrent.futures import Future, wait
from enum import Enum
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from peer.files.source.scan import Scanned
from peer.fleet.delta import pushed_files
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.own_files import is_own_directory

BYTES_MIN: Final = 32 * 1024
"""The size below which a version is never sent as a delta."""
SENT_SHARE_MIN: Final = 0.1
"""The share of its size that a push must have sent before it advises keeping a base for deltas.
With less, it did well without one."""
STALL_S: Final = 5.0
ENDING_S: Final = 1.0
"""How long a push waits for a stopped copy to remove what it has written. Otherwise the next push
removes it."""
LOOK_S: Final = 0.1

_log = logging.getLogger(__name__)


class Outcome(Enum):
    """The result of trying to keep a pushed version as a base for deltas. Each value is the advice
    for the user."""

    KEPT = "the agent of this machine keeps this version as the base of the next push"
    NO_AGENT = (
        "to get one, run 'p2p-cluster agent' on this machine, or keep the files of the last push "
        "unchanged"
    )
    NO_ROOM = "to get one, free disk space for this machine's agent, or raise its --limit"
    TOO_MANY_FILES = "to get one, 'place' the name on this machine"
    OTHER_USER = (
        "to get one, push as the user of this machine's agent, or keep the files of the last push "
        "unchanged"
    )
    FAILED = "to get one, keep the files of the last push unchanged; the store took none"


class LeftBase:
    """Copies the files of one push into the local agent's store, so that the next push can send
    deltas.

    ``previous`` is the newest version of ``name`` before this push. ``agent`` is what this
    machine's agent says about itself, and is empty if none answers. ``is_over`` returns whether the
    push is cancelled or out of time. The methods raise nothing.
    """

    def __init__(
        self,
        scanned: Scanned,
        content: bytes,
        name: str,
        previous: FileRecord | None,
        agent: Mapping[str, Any],
        is_over: Callable[[], bool],
    ) -> None:
        self._scanned, self._content, self._name = scanned, content, name
        self._previous, self._agent, self._is_over = previous, agent, is_over
        self._before = set() if previous is None else {previous.content}
        self._scope = Scope()
        self._running: Future[None] | None = None
        self._alive_at_s = 0.0
        self._had_base = any(map(pushed_files.find, self._before))
        self._outcome = Outcome.FAILED if agent else Outcome.NO_AGENT
        self._problem = "it did not finish in time"

    def begin(self, *, agent_fetches: bool) -> None:
        """Start copying in the background, once the hosts have begun to fetch. ``agent_fetches``
        means that this machine's agent is one of them, so no copy is needed."""
        self._start(partial(self._first_attempt, agent_fetches))

    def committed(self) -> None:
        """Finish the copy after the push has committed, and return once the user's files are no
        longer needed."""
        self._wait()
        if self._outcome is Outcome.NO_ROOM:
            self._start(partial(self._add, evict_bases=True))
            self._wait()

    def close(self, *, published: bool) -> None:
        """Remove the base that is of no use now: the old one, or that of a failed push."""
        self._stop()
        keep = {self._content} if published else self._before
        if self._running is not None and self._running.done():
            self._scope = Scope()
            self._start(lambda: self._store.bases.prune(self._name, keep))
            self._wait()
            self._stop()

    def advice(self, bytes_sent: int) -> str:
        """Return a line of advice if the push lacked a base for deltas, and otherwise empty
        text."""
        if self._previous is None or self._previous.content == self._content or self._had_base:
            return ""
        if bytes_sent < max(BYTES_MIN, SENT_SHARE_MIN * self._scanned.manifest.size):
            return ""
        outcome = self._outcome
        if outcome is Outcome.FAILED and self._is_foreign():
            outcome = Outcome.OTHER_USER
        why = f" ({self._problem})" if outcome is Outcome.FAILED else ""
        return (
            f"this machine lacked {self._previous.versioned} as a base for deltas; "
            f"{outcome.value}{why}"
        )

    def _is_foreign(self) -> bool:
        """Whether the store belongs to another user. Not even root writes into it."""
        try:
            return not is_own_directory(Path(str(self._agent.get("store"))).stat())
        except OSError as error:
            return isinstance(error, PermissionError)

    def _start(self, work: Callable[[], None]) -> None:
        def attempt() -> None:
            try:
                work()
            except Cancelled:
                pass
            except (P2PError, OSError) as error:
                _log.info("no base is left for the next push: %s", error)
                self._outcome, self._problem = Outcome.FAILED, str(error).partition("; ")[0]

        if self._agent:
            self._alive_at_s = time.monotonic()
            try:
                self._running = self._scope.spawn("push-base", attempt, abandon=True)
            except P2PError as error:  # no thread is left
                self._problem = str(error)

    def _wait(self) -> None:
        while self._running is not None and not self._running.done():
            if self._is_over() or time.monotonic() > self._alive_at_s + STALL_S:
                return
            wait([self._running], LOOK_S)

    def _stop(self) -> None:
        self._scope.close()
        if self._running is not None:
            wait([self._running], ENDING_S)

    # -- in the task ------------------------------------------------------------------------------

    @cached_property
    def _store(self) -> ContentStore:
        directory, limit = Path(str(self._agent.get("store"))), self._agent.get("store_limit_bytes")
        if not StoreLayout(directory).exists():  # the agent is outside of this container
            raise LocalError(f"{directory} is not visible here")
        reserve = self._agent.get("store_reserve_bytes")
        return ContentStore(
            directory,
            limit_bytes=limit if isinstance(limit, int) else None,
            reserve=reserve if isinstance(reserve, int) else None,
        )

    def _first_attempt(self, agent_fetches: bool) -> None:
        bases = self._store.bases
        self._had_base = self._had_base or any(map(bases.find, self._before))
        bases.prune(self._name, {self._content, *self._before})  # those of killed pushes
        if agent_fetches:
            self._outcome = Outcome.KEPT
        elif len(self._scanned.sources) > pushed_files.FILES_MAX:
            self._outcome = Outcome.TOO_MANY_FILES
        else:
            self._add(evict_bases=False)

    def _add(self, *, evict_bases: bool) -> None:
        self._outcome = Outcome.FAILED
        is_kept = self._store.bases.add(
            self._scanned, self._name, evict_bases=evict_bases, progress=self._progress
        )
        self._outcome = Outcome.KEPT if is_kept else Outcome.NO_ROOM

    def _progress(self, _count: int) -> None:
        if self._scope.cancel.is_set():
            raise Cancelled("the push has ended")
        self._alive_at_s = time.monotonic()
