"""Holds the long polls in which agents wait for their assignments, the versions that they should
have.

An agent sends the revision that it has. The reply comes as soon as there is another one. The state
machine says which agents an entry may affect, so the others cost nothing. A change of rights is not
among that: such an agent learns of it with its next request.

An agent asks again every 30 s. A large fleet is told to wait for :data:`LONG_WAIT_MS` instead,
because those requests would be half of an idle tracker's work. The tracker then ends the polls
itself after a change of rights, or while it has no leader.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final, Protocol

from tracker_raft.errors import NoLeader, P2PError
from tracker_raft.fleet.protocol.assignment_changes import LATER, without_known
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.raft.interfaces import Scheduler
from tracker_raft.raft.proposals.pending import Reply, opened
from tracker_raft.server.peer_polls import PeerPoll, PeerPolls, PollCallback
from tracker_raft.support.boundary import Boundary

LARGE_FLEET: Final = 200
LONG_WAIT_MS: Final = 110_000
ALL_EVERY_S: Final = 25.0
"""The least time between two rounds in which all polls end."""
LEADERLESS_S: Final = 5.0
TOLD_MAX: Final = 100
TOLD_S: Final = 2.0
"""An agent that does not ask again counts towards :data:`TOLD_MAX` for this long."""
PUT_OFF_S: Final = 60.0


class AssignmentSource(Protocol):
    """The part of the replica from which assignments are read. ``machine`` may be replaced at any
    time."""

    @property
    def machine(self) -> TrackerMachine: ...
    @property
    def leader(self) -> str | None: ...


def _answer_changes(answer: PollCallback, known: bytes, reply: Reply) -> None:
    found = opened(reply)
    answer({"ok": without_known(found["ok"], known)} if "ok" in found else reply)


class AssignmentBoard:
    """Answers each waiting agent when its assignments change, or when its time is over.

    Each agent that hears of a release sends a dozen requests. So the news waits while the tracker
    ``is_behind``, or while :data:`TOLD_MAX` agents have not yet asked again. A release thus reaches
    a fleet as fast as the tracker can take it. If a poll ends meanwhile, a patient agent is told to
    ask again, and then waits behind the others.
    """

    def __init__(
        self,
        loop: Scheduler,
        source: AssignmentSource,
        waiting_max: int,
        boundary: Boundary,
        is_behind: Callable[[], bool] = bool,
    ) -> None:
        what = "agents wait for assignments"
        self.polls = PeerPolls(loop, what, waiting_max, boundary, self._end, self._is_held)
        self._is_behind = is_behind
        self._told: OrderedDict[str, float] = OrderedDict()
        """When each agent that has not asked again was answered, the earliest first."""
        self._put_off: OrderedDict[str, tuple[float, str]] = OrderedDict()
        """The same for the agents whose reply has left out the news, with that news' revision."""
        self._loop = loop
        self._source = source
        self._boundary = boundary
        self._scheduled = False
        self._rights = source.machine.namespaces.generation
        self._led_s, self._ended_all_s = loop.time(), -math.inf
        self._early: dict[str, None] = {}
        """The agents whose reply waits until all placements have chosen their agents, which happens
        in slices."""
        # Called while an entry is applied, which must not fail: guarded.
        source.machine.on_assignments(self._changed)

    def wait(
        self,
        wanted: AwaitAssignments,
        deadline_s: float,
        owner: Hashable,
        answer: PollCallback,
        source: str = "",
    ) -> None:
        """Call ``answer`` once: when the agent's assignments differ from its revision, or at the
        deadline.

        ``owner`` is the connection, and ``source`` its address, for fair limits. Raises
        :class:`Busy`, :class:`ShuttingDown`, or :class:`NotFound` for an agent without a lease, and
        then does not call ``answer``.
        """
        self.polls.require_open()
        self._told.pop(wanted.peer, None)
        _, withheld = self._put_off.pop(wanted.peer, (0.0, None))
        if wanted.known:
            answer = partial(_answer_changes, answer, wanted.known)
        now_s = self._loop.time()
        until_s = min(now_s + wanted.wait_ms / 1000, deadline_s)
        if not self._source.machine.placements.is_settled:
            self.polls.wait(wanted.peer, max(until_s, now_s), owner, answer, source)
            self._early[wanted.peer] = None
            self._changed()
            return
        found = self._read(wanted.peer)
        has_news = found["revision"] != wanted.revision
        may_wait = wanted.patient and found["revision"] == withheld
        if (has_news and not may_wait) or until_s <= now_s:
            answer({"ok": found})
            return
        if not len(self.polls):
            self._source.machine.placements.take_affected()  # nobody waited for that
        poll = self.polls.wait(wanted.peer, until_s, owner, answer, source)
        poll.is_patient = wanted.patient
        if has_news:
            self.polls.join_wave(poll)

    def _read(self, peer: str) -> dict[str, Any]:
        placements = self._source.machine.placements
        found = placements.assignments(peer)
        hosts = placements.progress.agents
        return {**found, "wait_ms": LONG_WAIT_MS, "fleet": hosts} if hosts > LARGE_FLEET else found

    def look_after_long_polls(self) -> None:
        """End a large fleet's polls if they may have missed something. Call it every second."""
        machine, now_s = self._source.machine, self._loop.time()
        self._forget_told()
        if self._source.leader is not None:
            self._led_s = now_s
        is_cut_off = now_s - self._led_s > LEADERLESS_S
        may_miss = is_cut_off or self._rights != machine.namespaces.generation
        if may_miss and now_s - self._ended_all_s >= ALL_EVERY_S:
            self._rights, self._ended_all_s = machine.namespaces.generation, now_s
            if machine.placements.progress.agents > LARGE_FLEET:
                self.polls.due(self.polls.peers)

    def _is_held(self) -> bool:
        self._forget_told()
        return len(self._told) >= TOLD_MAX or self._is_behind()

    def _forget_told(self) -> None:
        told, put_off, now_s = self._told, self._put_off, self._loop.time()
        while told and next(iter(told.values())) <= now_s - TOLD_S:
            told.popitem(last=False)
        while put_off and next(iter(put_off.values()))[0] <= now_s - PUT_OFF_S:
            put_off.popitem(last=False)

    def _changed(self) -> None:
        if len(self.polls) and not self._scheduled:
            self._scheduled = True
            self._boundary.guard("assignments", self._loop.call_soon, self._look_guarded)

    def _look_guarded(self) -> None:
        self._scheduled = False
        self._boundary.guard("assignments", self._look)

    def _look(self) -> None:
        placements = self._source.machine.placements
        self.polls.due(placements.take_affected())
        if placements.has_changed:
            self._changed()
        else:
            early, self._early = self._early, {}
            self.polls.due(early)

    def _end(self, poll: PeerPoll) -> None:
        if not self._source.machine.placements.is_settled:
            self._early[poll.peer] = None
            self._changed()
            return
        try:
            if self._source.leader is None:
                raise NoLeader("nothing has changed here, and this tracker can reach no leader")
            found = self._read(poll.peer)
            if poll.is_patient and self.polls.has_waited_in_vain(poll):
                self._put_off[poll.peer] = self._loop.time(), found["revision"]
                self.polls.settle(poll, {"ok": {LATER: True}})
                return
            self.polls.settle(poll, {"ok": found})
            self._told[poll.peer] = self._loop.time()
        except P2PError as error:
            self.polls.settle(poll, error.to_wire())

    def close(self) -> None:
        """Refuse all waiting requests, so that their clients try another tracker."""
        self._source.machine.on_assignments(None)
        self.polls.close()
