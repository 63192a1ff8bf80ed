"""The leader transfers its leadership to another member (Raft thesis, 3.10).

The stages of one attempt, which advances in full steps of the replica:

1. *Pause*: no operation is proposed any more. New ones wait and are forwarded afterwards.
2. *Catch up*: wait until the whole log is committed and the target has it. Then tell the target to
   campaign (``timeout_now``). Its vote requests are forced, so nobody holds them.
3. *Confirm*: wait for the new leader's first append. The operations that waited go to it.

If the link to the member that was told closes, the attempt returns to stage 2, where another member
may be chosen. An attempt is abandoned when it is not confirmed in time, or when this node is
elected again. Nothing is lost either way; only the wait is bounded.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from tracker_raft.errors import BadRequest, NoLeader, P2PError, Unavailable
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.interfaces import Links

log = logging.getLogger(__name__)

HEARTBEATS_FRESH = 3.0
"""How recently the target of a leadership transfer must have answered, in heartbeat periods. A
paused node would campaign when it wakes up, long after the attempt was abandoned."""

Done = Callable[[str | None, P2PError | None], None]
"""The callback of a leadership transfer. It is called once, with the new leader or with the reason
why the attempt was abandoned."""


class LeadershipTransfer:
    """Transfers this node's leadership to another member, with at most one attempt at a time."""

    def __init__(self, engine: Engine, links: Links, heartbeat_s: float) -> None:
        self._engine = engine
        self._members = engine.voters
        self._links = links
        self._fresh_s = HEARTBEATS_FRESH * heartbeat_s
        self._target: str | None = None
        self._deadline_s = 0.0
        self._notified: str | None = None
        self._notified_term = 0
        self._waiting: list[Done] = []

    @property
    def paused(self) -> bool:
        """Whether proposals wait for the transfer."""
        return bool(self._waiting) and self._engine.role is Role.LEADER

    @property
    def waits(self) -> bool:
        """Whether a leadership transfer is under way."""
        return bool(self._waiting)

    def begin(self, target: str | None, deadline_s: float, done: Done) -> None:
        """Transfer the leadership to ``target``, or with None to the member that is most up to
        date.

        A running attempt is joined. Raises :class:`BadRequest` for a target that is no other
        member, :class:`NoLeader` when this node does not lead.
        """
        if target is not None and target not in self._members:
            others = ", ".join(self._members) or "none"
            raise BadRequest(
                f"cannot transfer leadership to {target!r}: the other members are {others}"
            )
        if self._engine.role is not Role.LEADER or not self._members:
            raise NoLeader("this tracker does not lead, or leads alone; nothing was done")
        if not self._waiting:
            self._target, self._notified, self._deadline_s = target, None, deadline_s
        self._waiting.append(done)

    def step(self, now_s: float) -> None:
        """Advance the leadership transfer, if one is under way. Every full step calls it."""
        if not self._waiting:
            return
        engine = self._engine
        if engine.role is not Role.LEADER:
            if engine.leader is not None:
                self._finish(engine.leader, None)
            elif now_s >= self._deadline_s:
                self._abandon("no other leader appeared in time")
        elif now_s >= self._deadline_s:
            self._abandon("no other member caught up and was elected in time; this one still leads")
        elif self._notified is not None and engine.raftCurrentTerm != self._notified_term:
            self._abandon(f"{self._notified} campaigned and was not elected; this one still leads")
        elif self._notified not in self._links.connected:  # nobody was told, or that one is gone
            self._notified = None
            if engine.raftCommitIndex == engine.last_log[1]:
                self._notify_target(now_s)

    def _notify_target(self, now_s: float) -> None:
        engine = self._engine
        for node in self._links.connected:
            member = self._members.get(node)
            if member is None or self._target not in (None, node):
                continue
            fresh = engine.last_response_s(member) > now_s - self._fresh_s
            if fresh and engine.matched(member) == engine.last_log[1]:
                self._notified = node
                break
        if self._notified is not None:
            log.info("transfers leadership to %s", self._notified)
            self._notified_term = engine.raftCurrentTerm
            self._engine.send(self._notified, {"type": "timeout_now", "term": self._notified_term})

    def _abandon(self, why: str) -> None:
        whom = self._target or "another tracker"
        log.warning("the transfer of leadership to %s was abandoned: %s", whom, why)
        self._finish(None, Unavailable(f"leadership was not transferred to {whom}: {why}"))

    def _finish(self, leader: str | None, error: P2PError | None) -> None:
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done(leader, error)

    def deadline_s(self) -> float | None:
        return self._deadline_s if self._waiting else None
