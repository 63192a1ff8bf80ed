"""Repeats the report that keeps an agent listed.

It has a thread of its own, so that a slow disk does not cost the lease.
"""

from __future__ import annotations

import logging
import secrets
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from peer.agent.trackers import AgentTrackers
from peer.boundary import BOUNDARY
from peer.store import ContentStore
from tracker_raft.errors import (
    Forbidden,
    LocalError,
    P2PError,
    Refused,
    UnknownOperation,
    Unsupported,
)
from tracker_raft.protocol.commands import AgentReport, FetchState
from tracker_raft.system.this_machine import host_name

LEASE_S: Final = 60.0
REPORTS_PER_LEASE: Final = 3
NEWS_S: Final = 2.0
"""Between two reports of progress."""
FAILURE_S: Final = 0.2
"""Until a failure is reported, or its end. Others that come meanwhile share the report."""
RETRY_S: Final = 2.0
"""After trackers did not answer."""
CALL_S: Final = 5.0
LAST_REPORT_S: Final = 1.0

_log = logging.getLogger(__name__)


class Cloned(LocalError):
    """Another running agent has the same peer id: its machine or store is a copy of this one."""


class Heartbeat:
    """From its creation until :meth:`close`. Any thread."""

    def __init__(
        self, peer: str, store: ContentStore, trackers: AgentTrackers, labels: Mapping[str, str]
    ) -> None:
        self.heard = threading.Event()
        """The trackers know this agent, or it is closed."""
        self.fatal: P2PError | None = None
        """Why it can never report again."""
        self._peer, self._store, self._trackers = peer, store, trackers
        self._labels = dict(labels)
        self._run = 1 + secrets.randbits(62)
        self._registered_until_s = 0.0
        """Later the lease may have ended, and the registration with it. 0: it never registered."""
        self._reports: Sequence[AgentReport] = ()
        self._store_bytes = 0
        self._problem = ""
        """The kind of error of the last report."""
        self._due_s = 0.0
        self._changed = threading.Condition()
        self._closing = False
        self._thread = threading.Thread(target=self._repeat, name="agent-heartbeat", daemon=True)
        self._thread.start()

    @property
    def is_failing(self) -> bool:
        return bool(self._problem)

    def say(self, reports: Sequence[AgentReport]) -> None:
        """What the next reports have."""
        before, self._reports = self._reports, reports
        if reports != before:
            self._report_in(NEWS_S if _failures(reports) == _failures(before) else FAILURE_S)

    def lost(self) -> None:
        """The trackers do not know this agent any more."""
        with self._changed:
            if not self._closing:
                self.heard.clear()
            self._registered_until_s = min(self._registered_until_s, time.monotonic())
            self._report_in(0.0)

    def is_own(self, run: int) -> bool:
        """Whether the trackers mean this process, if they have its peer id with ``run``."""
        if run == self._run or not self._registered_until_s:
            return True
        if run:
            self.fatal = Cloned(f"another running agent has the peer id {self._peer}")
        else:
            self.lost()
        return not run

    def close(self) -> None:
        """Tell the trackers that the lease ends. Idempotent."""
        with self._changed:
            self._closing = True
            self.heard.set()
            self._changed.notify_all()
        self._thread.join()

    def _report_in(self, pause_s: float) -> None:
        with self._changed:
            self._due_s = min(self._due_s, time.monotonic() + pause_s)
            self._changed.notify_all()

    def _repeat(self) -> None:
        while True:
            with self._changed:
                while not self._closing and (left_s := self._due_s - time.monotonic()) > 0:
                    self._changed.wait(left_s)
                if self._closing or self.fatal is not None:
                    break
                self._due_s = time.monotonic() + LEASE_S / REPORTS_PER_LEASE
            try:
                self._beat()
            except Exception as error:  # noqa: BLE001  # the next report may work
                BOUNDARY.met("reporting to the trackers", error)
        if self.fatal is None:  # else the lease is another agent's, or there is none
            with suppress(P2PError):
                self._send(LAST_REPORT_S, (), 0, LAST_REPORT_S)

    def _beat(self) -> None:
        try:
            self._report()
        except P2PError as error:
            is_new, self._problem = self._problem != type(error).__name__, type(error).__name__
            level = logging.WARNING if is_new and not self._closing else logging.INFO
            if isinstance(error, Forbidden) and not is_new:
                self.fatal = Forbidden(f"the trackers refuse this agent: {error}")
            elif isinstance(error, Refused) and not isinstance(error, Forbidden):
                _log.log(level, "nothing can be placed on this host: %s", error)
            else:
                _log.log(
                    level, "the trackers do not know of this agent, which tries again: %s", error
                )
                self._report_in(RETRY_S)
        else:
            self._problem = ""
            self.heard.set()

    def _report(self) -> None:
        until_s = time.monotonic() + LEASE_S
        run = 0 if time.monotonic() + 2 * CALL_S < self._registered_until_s else self._run
        try:
            self._send(LEASE_S, self._reports, run, CALL_S)
        except (Unsupported, UnknownOperation):
            if not run:
                raise
            self._registered_until_s = 0.0  # before cluster version 4
            self._send(LEASE_S, self._reports, 0, CALL_S)
        else:
            with self._changed:
                if run or self._registered_until_s > time.monotonic():  # not lost meanwhile
                    self._registered_until_s = until_s

    def _send(
        self, lease_s: float, reports: Sequence[AgentReport], run: int, deadline_s: float
    ) -> None:
        with suppress(LocalError):  # an agent that has lost its store must still say that it ends
            self._store_bytes = self._store.used_bytes()
        self._trackers.report_agent(
            self._peer,
            host=host_name(),
            labels=self._labels,
            store_bytes=self._store_bytes,
            store_limit_bytes=self._store.limit_bytes,
            lease_s=lease_s,
            reports=reports,
            run=run,
            deadline_s=deadline_s,
        )


def _failures(reports: Sequence[AgentReport]) -> list[AgentReport]:
    return [one for one in reports if one.state == FetchState.FAILED]
