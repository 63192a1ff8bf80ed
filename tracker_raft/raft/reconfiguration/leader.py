"""The leader changes the members: when a change may begin, and when a learner may vote.

Rules (PySyncObj's defect S14; Raft thesis, chapter 4)
------------------------------------------------------
* One change at a time. The next one is refused until the one before is committed and the no-op of
  this leader's own term is applied. Both are needed: two changes that overlap may have majorities
  with no member in common.
* A majority of the remaining voters must have answered just now. So the cluster never changes into
  a set that cannot continue, or that could not undo the change.
* A new node learns before it votes. It is sent the log and does not count. It votes once a round of
  catching up took less than an election time-out (thesis, 4.2.1), and all voters that answer know
  it, so that they accept its vote requests.
* The leader is not removed: it transfers its leadership first.
* A node is an id, not an address. When a linked member has been at another address than the log
  says for a while (:data:`MOVED_S`), the leader logs the same members with the new address. Absent
  members and later clients find it there. That is a change like any other; learners come first.

Every leader continues with the learners, so an addition survives any change of the leader.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from tracker_raft.config import NodeConfig
from tracker_raft.errors import (
    BadRequest,
    Busy,
    NoLeader,
    NotFound,
    OutcomeUnknown,
    P2PError,
    Unavailable,
)
from tracker_raft.protocol.operation_list import too_early
from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.election.transfer import LeadershipTransfer
from tracker_raft.raft.engine.engine import FAIL_REASON, Engine, Role
from tracker_raft.raft.interfaces import Links, MachineHost
from tracker_raft.raft.membership.configuration import (
    FINGERPRINT,
    Configuration,
    fingerprint,
    is_majority,
)
from tracker_raft.raft.membership.members import Membership
from tracker_raft.versions import MEMBERS

log = logging.getLogger(__name__)

LIVE_TIMEOUTS = 2.0
"""How recently a member must have answered to count as live, in election time-outs."""
RETRY_S = 0.05
"""How long a client should wait before it repeats a membership change that was refused as busy. The
other change is usually done by then."""
LOOK_S = 0.5
"""How often a leader compares the members' addresses with the log."""
MOVED_S = 2.0
"""How long a member's new address must be stable before the leader logs it. So a node that moves
back and forth does not fill the log."""

Done = Callable[[dict[str, Any] | None, P2PError | None], None]
"""The callback of a membership change. It is called once, with the reply or with the reason why
there is none."""


class CatchUp(Struct):
    """Tracks in rounds how a learner catches up. A round lasts until the learner has all that the
    leader had when the round began."""

    until: int
    since_s: float
    caught_up: bool = False

    def look(self, matched: int, last: int, now_s: float, timeout_s: float) -> bool:
        """Record the learner's progress, and return whether it has caught up: its last round took
        less than ``timeout_s``."""
        if matched >= self.until:
            self.caught_up = now_s - self.since_s < timeout_s
            self.until, self.since_s = last, now_s
        return self.caught_up


class _Waiting(Struct):
    deadline_s: float
    reply: dict[str, Any]
    done: Done


class Reconfiguration:
    """Changes the members of the cluster while this node leads."""

    def __init__(
        self,
        config: NodeConfig,
        engine: Engine,
        membership: Membership,
        links: Links,
        transfer: LeadershipTransfer,
        timeout: ElectionTimeout,
        host: MachineHost,
        now: Callable[[], float],
    ) -> None:
        """Begin with no change under way. ``now()`` gives the time of the loop in seconds."""
        self._engine = engine
        self._host = host
        self._membership = membership
        self._links = links
        self._transfer = transfer
        self._node = config.node
        self._timeout = timeout
        self._now = now
        self._learning: dict[str, CatchUp] = {}
        self._waiting: list[_Waiting] = []
        self._look_s = 0.0
        self._moved: tuple[dict[str, tuple[str, str]], float] = ({}, 0.0)
        """Members at another address than the log says, and since when."""

    # -- asked -----------------------------------------------------------------------------------

    def add(
        self, node: str, storage_id: str, raft: str, endpoint: str, deadline_s: float, done: Done
    ) -> None:
        """Add ``node`` as a learner; it votes once it has caught up. ``done`` is called when the
        learner is logged. Raises a refusal, and then nothing was done."""
        configuration = self._completed(self._membership.in_force)
        member = configuration.member(node)
        self._require_allowed()
        if member is not None and storage_id in (member.storage_id, fingerprint(member.storage_id)):
            done(self._reply(node, member.incarnation), None)
            return
        if configuration.is_retired(node, storage_id):
            raise BadRequest(
                f"the directory of node {node!r} was removed from the cluster; nothing was done. "
                f"Start it with an empty one"
            )
        if member is None and storage_id.startswith(FINGERPRINT):
            raise BadRequest(
                f"node {node!r} does not wait to join; nothing was done. Start it with an empty "
                f"directory and --join"
            )
        new = configuration.with_learner(node, storage_id, raft, endpoint)
        number = next(one.incarnation for one in new.members if one.node == node)
        self._append_configuration(
            new, f"{node} (incarnation {number}) learns", deadline_s, node, number, done
        )

    def remove(self, node: str, deadline_s: float, done: Done) -> None:
        """Remove ``node``. Raises a refusal, and then nothing was done.

        If it is this leader, it transfers its leadership and answers :class:`NoLeader`: the new
        leader is to be asked.
        """
        configuration = self._membership.in_force
        self._require_allowed()
        member = configuration.member(node)
        if member is None:
            known = [number for was, number, _ in configuration.retired if was == node]
            if not known:
                there = ", ".join(configuration.nodes)
                raise NotFound(f"node {node!r} is no member; the members are {there}")
            done(self._reply(node, known[-1]), None)
            return
        if configuration.voters == (node,):
            raise BadRequest(f"{node} is the only voter; nothing was done. Stop it instead")
        new = self._completed(configuration).without(node)
        if member.votes:
            self._require_live(new, f"removing {node}")
        if node == self._node:
            self._transfer.begin(None, deadline_s, self._handed_over(done))
        else:
            text = f"{node} (incarnation {member.incarnation}) is removed"
            self._append_configuration(new, text, deadline_s, node, member.incarnation, done)

    @staticmethod
    def _handed_over(done: Done) -> Callable[[str | None, P2PError | None], None]:
        def handed_over(leader: str | None, error: P2PError | None) -> None:
            text = f"it led, and transferred its leadership to {leader}; ask that one"
            done(None, error or NoLeader(text))

        return handed_over

    # -- may it be -------------------------------------------------------------------------------

    def _require_allowed(self) -> None:
        """Raise :class:`NoLeader` or :class:`Busy` if the members cannot be changed now."""
        if self._engine.role is not Role.LEADER:
            raise NoLeader("this tracker does not lead; nothing was done")
        if refusal := self._not_now():
            raise Busy(f"{refusal}; nothing was done", retry_after_s=RETRY_S)

    def _not_now(self) -> str | None:
        if not self._engine.leads:
            return "this leader has not begun yet"
        if self._transfer.waits:
            return "leadership is being transferred"
        if not self._membership.is_settled:
            return f"the change at entry {self._membership.index} is not committed yet"
        return None

    def _require_live(self, new: Configuration, what: str) -> None:
        live = self._live()
        if not is_majority(live, new.voters):
            silent = ", ".join(node for node in new.voters if node not in live)
            raise Unavailable(
                f"{what} would leave the voters {', '.join(new.voters)}, and {silent} "
                f"does not answer: there would be no majority; nothing was done"
            )

    def _live(self) -> set[str]:
        """Members that answered just now, this one included."""
        since_s = self._now() - LIVE_TIMEOUTS * self._timeout.timeout_s(self._now())
        engine = self._engine
        responding = (n for n, m in engine.members.items() if engine.last_response_s(m) > since_s)
        return {self._node, *(node for node in responding if self._links.linked(node))}

    # -- doing it --------------------------------------------------------------------------------

    def _completed(self, configuration: Configuration) -> Configuration:
        return configuration.completed(self._links.identity)

    def _reply(self, node: str, incarnation: int) -> dict[str, Any]:
        return {"node": node, "incarnation": incarnation, "index": self._membership.index}

    def _append_configuration(
        self,
        new: Configuration,
        text: str,
        deadline_s: float,
        node: str,
        incarnation: int,
        done: Done,
    ) -> None:
        if problem := self._too_early(new):
            raise problem
        waiting = _Waiting(deadline_s, {}, done)

        def settled(result: Any, reason: int) -> None:
            if waiting in self._waiting:
                self._waiting.remove(waiting)
                if reason == FAIL_REASON.SUCCESS:
                    done(waiting.reply, None)
                else:
                    done(None, NoLeader("another leader was elected; nothing was done"))

        self._waiting.append(waiting)
        index = self._engine.append(new.command(), settled)
        waiting.reply = {"node": node, "incarnation": incarnation, "index": index}
        log.info("entry %d: %s; voters are %s", index, text, ", ".join(new.voters))

    def _too_early(self, new: Configuration) -> P2PError | None:
        """Return a refusal if a member of ``new`` may be unable to read a list of members.

        The cluster version rises only while all members are linked. So it must not keep the leader
        from removing a member that can never be linked again.
        """
        others = [node for node in new.nodes if node != self._node]
        if all(too_early(MEMBERS, self._links.newest_version(node)) is None for node in others):
            return None
        return too_early(MEMBERS, self._host.machine.version)

    def step(self, now_s: float) -> None:
        """Expire overdue membership changes. On the leader, also promote learners and log new
        addresses. Every full step calls this."""
        for waiting in tuple(self._waiting):
            if waiting.deadline_s <= now_s:
                self._give_up(waiting, "was not committed in time")
        configuration = self._membership.in_force
        engine = self._engine
        leads = engine.role is Role.LEADER
        if not leads or len(engine.members) == len(engine.voters):  # no learners
            self._learning.clear()
            if leads and now_s >= self._look_s:
                self._look_s = now_s + LOOK_S
                self._write_down(configuration, now_s)
            return
        if self._not_now() is None:
            self._promote(configuration, now_s)

    def _write_down(self, configuration: Configuration, now_s: float) -> None:
        """Log the current addresses of the members if they have been stable for a while."""
        new = self._completed(configuration)
        moved = self._elsewhere(configuration, new)
        before, since_s = self._moved
        if moved != before:
            self._moved = moved, now_s
        elif (waiting := self._waiting_founders(configuration)) and self._may_write(new):
            text = f"{', '.join(waiting)} votes"
            self._append_configuration(new, text, now_s, self._node, 0, lambda reply, error: None)
        elif moved and now_s - since_s >= MOVED_S and self._may_write(new):
            where = ", ".join(f"{node} is at {raft}" for node, (raft, _) in moved.items())
            self._append_configuration(new, where, now_s, self._node, 0, lambda reply, error: None)

    def _may_write(self, new: Configuration) -> bool:
        is_allowed = self._not_now() is None and self._too_early(new) is None
        return is_allowed and is_majority(self._live(), new.voters)

    def _waiting_founders(self, configuration: Configuration) -> list[str]:
        """Return the founders that first came with a secret or a join token. Such a node votes only
        once the log has its storage id."""
        unnamed = (member.node for member in configuration.members if not member.storage_id)
        facts = ((node, self._links.identity(node)) for node in unnamed)
        return [node for node, fact in facts if fact.present and fact.joining]

    def _elsewhere(
        self, configuration: Configuration, new: Configuration
    ) -> dict[str, tuple[str, str]]:
        """Return the members whose addresses differ in ``new``, with their new addresses. Until the
        log has a configuration, a different client address alone is no reason to log the first
        one."""
        logged = self._membership.index > 0
        return {
            after.node: (after.raft, after.endpoint)
            for member, after in zip(configuration.members, new.members, strict=True)
            if after.raft != member.raft or (logged and after.endpoint != member.endpoint)
        }

    def _promote(self, configuration: Configuration, now_s: float) -> None:
        """Let the first learner vote that has caught up."""
        engine, live = self._engine, self._live()
        for node in configuration.learners:
            matched, last = engine.matched(engine.members[node]), engine.last_log[1]
            rounds = self._learning.setdefault(node, CatchUp(last, now_s))
            if (
                not rounds.look(matched, last, now_s, self._timeout.timeout_s(now_s))
                or node not in live
            ):
                continue
            new = self._completed(configuration).with_voter(node)
            known = all(
                engine.matched(member) >= self._membership.index
                for voter, member in engine.voters.items()
                if voter in live
            )
            if known and is_majority(live, new.voters):
                del self._learning[node]
                self._append_configuration(
                    new, f"{node} votes", now_s, node, 0, lambda reply, error: None
                )
                return

    def deadline_s(self) -> float | None:
        return min(one.deadline_s for one in self._waiting) if self._waiting else None

    def lost_leadership(self) -> None:
        """Fail the uncommitted membership changes with an unknown outcome, because they may still
        take effect."""
        self._moved = {}, 0.0
        for waiting in list(self._waiting):
            self._give_up(waiting, "was not committed before the leader changed")

    def refuse_all(self, error: P2PError) -> None:
        """Fail the pending membership changes with an unknown outcome, because this tracker
        stops."""
        waiting, self._waiting = self._waiting, []
        for one in waiting:
            one.done(None, OutcomeUnknown(f"the change may or may not be made: {error.message}"))

    def _give_up(self, waiting: _Waiting, why: str) -> None:
        self._waiting.remove(waiting)
        waiting.done(None, OutcomeUnknown(f"the change {why}; ask for the status"))
