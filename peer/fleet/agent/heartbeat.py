"""Sends the periodic report that keeps an agent registered with the trackers.

It is a loop of its own and never uses the store, so that a slow disk does not cost the lease.
"""

from __future__ import annotations

import logging
import math
import secrets
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from peer.fleet.agent.reports import codes_of, failures_of, in_turn
from peer.tasks import Scope, interrupted_by
from peer.trackers import Trackers
from tracker_raft.client.transport.outages import NO_ANSWER, Trouble, reporting_outages
from tracker_raft.errors import (
    Forbidden,
    LocalError,
    NotFound,
    P2PError,
    Refused,
)
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.results import AgentLease
from tracker_raft.fleet.protocol.agents import REPORTS_MAX, AgentReport
from tracker_raft.fleet.protocol.copies import FAILURES_MAX
from tracker_raft.support.lateness import BEAT_S
from tracker_raft.support.system.this_machine import host_name

LEASE_S: Final = 60.0
REPORTS_PER_LEASE: Final = 3
NEWS_S: Final = 2.0
"""The interval between two reports of progress, unless the trackers ask for a longer one."""
NEWS_CALLS: Final = 20
"""The interval is at least this many times as long as the last report took, so that busy trackers
get fewer."""
FAILURE_S: Final = 0.2
"""The delay before a new failure, or the end of one, is reported. Changes within that time share
one report."""
RETRY_S: Final = 2.0
"""The pause before a call is repeated that the trackers did not answer."""
CALL_S: Final = 5.0
LAST_REPORT_S: Final = 1.0

_log = logging.getLogger(__name__)


class Cloned(LocalError):
    """Another running agent has the same peer id: its machine or store is a copy of this one. A
    repeated start takes a new id."""


def new_run() -> int:
    """Return a number that identifies this start of an agent. A later start has a higher number."""
    return 1 + (time.time_ns() // 10**6 << 20 | secrets.randbits(20)) % 2**62


class Heartbeat:
    """A loop in ``scope`` that renews the agent's lease and reports progress and failures, from
    :meth:`start` on. Any thread may call its methods."""

    def __init__(
        self,
        scope: Scope,
        peer: str,
        trackers: Trackers,
        labels: Mapping[str, str],
        limit_bytes: int | None,
        *,
        host: str | None = None,
        run: int | None = None,
        instance_of: str = "",
    ) -> None:
        self.is_heard = False
        """The trackers know this agent."""
        self.fatal: P2PError | None = None
        """The error that keeps this agent from ever reporting again, if there is one."""
        self.store_bytes = 0
        self.said: Sequence[AgentReport] = ()
        """The reports that were last passed to :meth:`say`."""
        self.drops: bytes | None = None
        """A mark that changes when retention drops a version, or None if the trackers sent none."""
        self.on_renewed: Callable[[float, float], object] = lambda left_s, asked_s: None
        """The callback for a heartbeat that has renewed the peer's lease in the swarms too. It gets
        the time that this lease had left, and the time of the request."""
        self.on_answer: Callable[[], object] = lambda: None
        self.on_unanswered: Callable[[float], object] = lambda waited_s: None
        """The callback for a heartbeat that the trackers could not serve. It gets its duration."""
        self._progress_s = 0.0
        self._overruling: Sequence[AgentReport] = ()
        self._scope, self._peer, self._instance_of = scope, peer, instance_of
        self._agent_calls = AgentClient(trackers)
        self._labels, self._limit_bytes = dict(labels), limit_bytes
        self._host, self._run = host or host_name(), run or new_run()
        self._lock = threading.Lock()
        self._registered_until_s = 0.0
        """The time until which the agent's lease and registration certainly last. 0 means that it
        never registered."""
        self._losses, self._took_s, self._sent_at_s = 0, 0.0, -math.inf
        self._reports: Sequence[AgentReport] = []
        self._sent_s: dict[bytes, float] = {}
        """When each failure was last in a report."""
        self._listed: dict[bytes, str] = {}
        """The failures that did not fit into a heartbeat and were sent to the trackers separately,
        by content."""
        self._problem = ""
        """The class name of the error with which the last report failed. It is empty after a
        success."""
        self._trouble = Trouble(_log, f"{'instance' if instance_of else 'agent'} {peer}")
        self._on_heard: Callable[[], object] | None = None
        self._loop = scope.every("agent-heartbeat", self._step, first_s=None)

    @property
    def is_failing(self) -> bool:
        return bool(self._problem)

    @property
    def run(self) -> int:
        return self._run

    @property
    def registered_until_s(self) -> float:
        """The time until which the agent's lease certainly lasts, on the clock of the scope."""
        return self._registered_until_s

    def start(self, on_heard: Callable[[], object]) -> None:
        """Start sending heartbeats. ``on_heard`` is called each time that the agent becomes
        registered with the trackers."""
        self._on_heard = on_heard
        self._loop.wake()

    def say(self, reports: Sequence[AgentReport]) -> None:
        """Set the reports of progress and failure that the next heartbeats carry. There may be any
        number."""
        self.said = reports
        self._merge()

    def show_progress(self) -> None:
        """Send the reports soon if they have a rate, because the trackers wait for a kept version.
        Only the caller repeats this, so it ends when the caller hangs."""
        if any(one.rate_bytes_s for one in self._reports):
            self._loop.wake(max(self._sent_at_s + BEAT_S - self._scope.now_s(), 0.0))

    def overrule(self, failures: Sequence[AgentReport]) -> None:
        """Report ``failures`` in place of what :meth:`say` has set for the same contents, until the
        next call."""
        self._overruling = failures
        self._merge()

    def _merge(self) -> None:
        with self._lock:
            first = {one.content: one for one in self._overruling}
            reports = [*first.values(), *(one for one in self.said if one.content not in first)]
            before, self._reports = self._reports, reports
        if reports != before:
            is_progress = failures_of(reports) == failures_of(before)
            pause_s = max(NEWS_S, NEWS_CALLS * self._took_s, self._progress_s)
            self._loop.wake(pause_s if is_progress else FAILURE_S)

    def relabel(self, labels: Mapping[str, str]) -> None:
        self._labels = dict(labels)
        self._loop.wake()

    def probe(self) -> None:
        """Send a heartbeat now, to learn whether the trackers answer. One that fails is repeated
        anyway."""
        if not self.is_failing:
            self._loop.wake()

    def lost(self) -> None:
        """Record that the trackers no longer know this agent, so that it registers again."""
        with self._lock:
            self.is_heard, self._losses = False, self._losses + 1
            self._registered_until_s = min(self._registered_until_s, self._scope.now_s())
        self._loop.wake(FAILURE_S)

    def is_own(self, run: int) -> bool:
        """Return whether ``run``, the start number that the trackers have for this peer id, belongs
        to this process.

        A lower run may be a late registration of the process before, so this one registers again.
        If that is a running clone instead, it sees the higher run and yields.
        """
        if run == self._run or not self._registered_until_s:
            return True
        if run > self._run:
            self.fatal = Cloned(f"another running agent has the peer id {self._peer}")
        else:
            self.lost()
        return False

    def stop(self) -> None:
        """Tell the trackers that the lease ends, once the scope is closed. They wait a minute for a
        restart before they move a copy. Idempotent."""
        was_started, self._on_heard = self._on_heard is not None, None
        if was_started and self.fatal is None:  # else the lease is another agent's, or none
            with suppress(P2PError), interrupted_by(None):
                self._send(LAST_REPORT_S, (), 0, LAST_REPORT_S)

    @reporting_outages()
    def _step(self, now_s: float) -> float | None:
        if self.fatal is not None or self._on_heard is None:
            return None
        reports, losses, self._sent_at_s = self._reports, self._losses, now_s
        try:
            sent = self._report(reports, now_s)
            self._took_s = self._scope.now_s() - now_s
            self.on_answer()
            with self._lock:
                is_news = not self.is_heard and losses == self._losses
                self.is_heard |= is_news
            if is_news:
                self._on_heard()
            has_all = self._list_failures(reports, sent)
        except P2PError as error:
            return self._after(error)
        self._problem = ""
        self._trouble.ended("is registered with the trackers again")
        return LEASE_S / REPORTS_PER_LEASE if has_all else NEWS_S

    def _after(self, error: P2PError) -> float:
        """Handle the error of a failed report, and return the pause before the next attempt."""
        is_new, self._problem = self._problem != type(error).__name__, type(error).__name__
        if self._scope.cancel.is_set():
            return RETRY_S
        if is_outage := isinstance(error, NO_ANSWER):
            self.on_unanswered(self._scope.now_s() - self._sent_at_s)
        else:
            self.on_answer()
        if isinstance(error, Forbidden) and not is_new:
            fatal = Forbidden(f"the trackers refuse this agent: {error}")
            fatal.__cause__ = error
            self.fatal = fatal
        elif isinstance(error, Refused) and not isinstance(error, Forbidden):
            effect = (
                "it gets no copies" if self._instance_of else "nothing can be placed on this host"
            )
            self._trouble.began(f"{effect}: {error}", self._problem)
            return LEASE_S / REPORTS_PER_LEASE
        else:
            self._trouble.began(f"cannot register with the trackers; retrying: {error}", is_outage)
        return RETRY_S

    def _report(self, reports: Sequence[AgentReport], now_s: float) -> Sequence[AgentReport]:
        """Send one heartbeat, and return the ``reports`` that fitted into it."""
        losses = self._losses
        sent = in_turn(reports, {} if self._listed else self._sent_s, REPORTS_MAX)
        run = 0 if now_s + 2 * CALL_S < self._registered_until_s else self._run
        self._send(LEASE_S, sent, run, CALL_S)
        with self._lock:
            if run or losses == self._losses:
                self._registered_until_s = now_s + LEASE_S
        if run:  # the list may have gone with a lease
            self._listed = dict.fromkeys(self._listed, "")
        failed = {one.content for one in failures_of(reports)}
        self._sent_s |= {one.content: now_s for one in sent}
        self._sent_s = {one: at_s for one, at_s in self._sent_s.items() if one in failed}
        return sent

    def _list_failures(self, reports: Sequence[AgentReport], sent: Sequence[AgentReport]) -> bool:
        """Report the failures that did not fit into the heartbeat. Return False if the trackers
        do not know this agent yet. The failures then take turns in the
        heartbeats."""
        rest = [one for one in failures_of(reports) if one not in sent][:FAILURES_MAX]
        if (wanted := {one.content: one.message for one in rest}) == self._listed:
            return True
        # If the outcome stays unknown, the next list is sent whatever it has.
        self._listed = dict.fromkeys(self._listed | wanted, "")
        with suppress(NotFound):
            self._agent_calls.report_failures(
                self._peer, wanted, codes=codes_of(rest), deadline_s=CALL_S
            )
            self._listed = wanted
            return True
        self._listed = {}
        return False

    def _send(
        self, lease_s: float, reports: Sequence[AgentReport], run: int, deadline_s: float
    ) -> None:
        asked_s = self._scope.now_s()
        lease = self._agent_calls.report_agent(
            self._peer,
            host=self._host,
            labels=self._labels,
            store_bytes=self.store_bytes,
            store_limit_bytes=self._limit_bytes,
            lease_s=lease_s,
            reports=reports,
            codes=codes_of(reports),
            run=run,
            store=self._instance_of,
            deadline_s=deadline_s,
        )
        if isinstance(lease, AgentLease):  # a caller's own client may return a plain number
            self._progress_s, self.drops = lease.progress_s, lease.drops
            if lease.swarm_lease_s is not None:
                self.on_renewed(lease.swarm_lease_s, asked_s)
