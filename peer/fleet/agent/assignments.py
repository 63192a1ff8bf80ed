"""Waits for the trackers to assign versions to this host, and verifies their signatures.

The trackers decide which names are placed here, but only the publisher's signature decides which
content a name stands for. While the trackers are unreachable, their last answer stays in force. The
host remembers the signer of a staged version only once that version is committed.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from peer.fleet.agent.causes import code_of
from peer.fleet.agent.heartbeat import CALL_S, RETRY_S, Heartbeat
from peer.fleet.agent.interfaces import Transfers
from peer.fleet.agent.plan import Duty, is_staged
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.trackers import Trackers, is_outage
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.errors import NotFound, P2PError, Unavailable
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.results import Assignment, Assignments, Turn
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.origins.protocol.placed_repos import is_repo
from tracker_raft.protocol.records import FileRecord

POLL_S: Final = 30.0
POLL_MAX_S: Final = 110.0
"""The longest wait that the trackers of a large fleet can ask for."""
REFUSED_POLL_S: Final = 3.0
"""The longest wait for new assignments while this host refuses a signer. It is short because the
host may come to trust that signer."""
VERIFIED_S: Final = 30.0
"""The time after which an accepted record is verified again, because its signer may no longer be
trusted."""
STAGED_POLL_S: Final = 1.0
"""The interval at which the agent checks whether an assigned, staged version has been committed."""
GAP_S: Final = 0.5
"""The shortest time between two requests for assignments, unless the first one had a new answer."""
GAP_PER_NAME_S: Final = 0.005
"""The pause after a new answer, for each name in it. Any change of one name makes the trackers send
all, so many changes must share an answer. A host that waits for a turn does not pause."""

_log = logging.getLogger(__name__)


def poll_s(found: Assignments | None) -> float:
    """Return how long the request after this answer waits."""
    return POLL_S if found is None else min(max(found.wait_s, POLL_S), POLL_MAX_S)


class Assigned(NamedTuple):
    """The assignments of this host from one answer of the trackers, after their signatures were
    checked."""

    duties: Sequence[Duty]
    """The versions that are assigned to this host, the placed ones first."""
    placed: frozenset[str]
    """The references that get a path, also those without a duty."""
    bound: Sequence[str]
    """The placed references that have no version yet, because their files are still at an
    origin."""
    repos: Sequence[str]
    turns: Mapping[str, Turn]
    """The trackers' hints on when to ask for a turn to switch. A reference has one if its placement
    is paced, or if its rollout records a state for this host."""
    fetch_only: frozenset[str] = frozenset()
    """The references that are only preheated here, and run no command."""
    has_releases: bool = False
    """The cluster is at version 7 or later, so a host may finish a superseded version."""
    distrusted: frozenset[bytes] = frozenset()
    """The marks of the superseded duties whose signers this host no longer accepts."""
    lagging: frozenset[str] = frozenset()
    """The references whose releases come faster than this host can follow.
    :mod:`peer.fleet.agent.courses` sets this field and :attr:`behind`."""
    behind: frozenset[str] = frozenset()
    """The references for which this host still finishes a superseded version."""

    @property
    def limited(self) -> frozenset[str]:
        """The placed references that have a path here, and whose hosts must take turns to
        switch."""
        return frozenset(one for one in self.placed if one in self.turns and self.turns[one].paced)


class _Verdict(NamedTuple):
    duty: Duty
    at_s: float
    unanswered_s: float | None = None
    """The time since which the signature could not be checked because the trackers did not
    answer."""


class AssignmentWatch:
    """A loop in ``scope`` that waits for assignments, verifies them, and passes them to
    ``on_assigned``.

    ``on_revision`` receives the revision of this host's copies with each answer. ``runs_none`` says
    whether this host runs no version of a reference. ``superseded`` returns the duties that the
    host still finishes, whose signatures are checked again with each answer.
    """

    def __init__(
        self,
        scope: Scope,
        peer: str,
        trackers: Trackers,
        transfers: Transfers,
        heartbeat: Heartbeat,
        on_assigned: Callable[[Assigned], object],
        on_revision: Callable[[int], object],
        runs_none: Callable[[str], bool],
        superseded: Callable[[], Sequence[Duty]],
    ) -> None:
        self._runs_none, self._superseded = runs_none, superseded
        self._peer, self._trackers, self._transfers = peer, trackers, transfers
        self._agent_calls = AgentClient(trackers)
        self._heartbeat, self._on_assigned, self._on_revision = heartbeat, on_assigned, on_revision
        self._seen: str | None = None
        self._verdicts: dict[tuple[str, bool], _Verdict] = {}
        self._staged: set[str] = set()
        """Accepted versions, as ``NAME@vN``, that were staged when they were last seen."""
        self._now_s = scope.now_s
        self._found: Assignments | None = None
        self._verifying = threading.Lock()
        self._reviews = scope.every("agent-reviews", self._review, first_s=None)
        self._commits = scope.every("agent-commits", self._follow_staged, first_s=None)
        self.loop = scope.every("agent-assignments", self._step, first_s=None)

    @reporting_outages()
    def _step(self, now_s: float) -> float | None:
        if not self._heartbeat.is_heard:
            return None  # the heartbeat wakes this loop once the agent is registered
        try:
            wait_s = REFUSED_POLL_S if self._refuses else poll_s(self._found)
            found = self._agent_calls.assignments(self._peer, self._seen, wait_s)
        except NotFound:  # the lease has ended
            self._seen = self._found = None
            self._on_revision(0)
            self._heartbeat.lost()
            return None
        except P2PError as error:
            _log.info("cannot ask the trackers for the placements: %s", error)
            return RETRY_S
        before, self._seen = self._seen, None
        if not self._heartbeat.is_own(found.run):
            return None  # the heartbeat registers again, or a clone has taken this peer id
        answered_s = self._now_s()
        self._on_revision(found.copies_revision)
        with self._verifying:
            self._found = found
            self._on_assigned(self._verified(found, answered_s))
        if poll_s(found) > POLL_S:
            self._reviews.wake(VERIFIED_S)
        self._seen = found.revision
        if self._seen == before:
            return max(0.0, now_s + GAP_S - answered_s)
        awaits_turn = any(one.turn.state is SwitchState.QUEUED for one in found.assignments)
        pause_s = 0.0 if awaits_turn else len(found.assignments) * GAP_PER_NAME_S
        return max(0.0, answered_s + pause_s - self._now_s())

    @reporting_outages()
    def _review(self, now_s: float) -> float | None:
        """Verify the assignments again while a long poll brings no answer that would."""
        with self._verifying:
            if (found := self._found) is None or poll_s(found) <= POLL_S:
                return None
            self._on_assigned(self._verified(found, now_s))
        return REFUSED_POLL_S if self._refuses else VERIFIED_S

    @property
    def _refuses(self) -> bool:
        return any(one.duty.refusal for one in self._verdicts.values())

    def _follow_staged(self, _now_s: float) -> float | None:
        for name in sorted(self._staged.copy()):
            try:
                record = self._trackers.lookup(name, deadline_s=CALL_S)
                if is_staged(record):
                    if all(one.version != record.version for one in self._versions(record)):
                        continue
                    # It was overtaken, and is an older version now.
                else:
                    self._transfers.verify(record, name)
            except Unavailable:
                return RETRY_S
            except P2PError as error:  # as a rule, its push has failed
                _log.info("cannot record the staged version %s: %s", name, error)
            self._staged.discard(name)
        return STAGED_POLL_S if self._staged else None

    def _versions(self, record: FileRecord) -> Sequence[FileRecord]:
        with suppress(NotFound):
            return self._trackers.versions(record.name, deadline_s=CALL_S)
        return ()

    def _verified(self, found: Assignments, now_s: float) -> Assigned:
        placed = [one for one in found.assignments if not is_repo(one.name)]
        verdicts = [self._placed_verdict(one, now_s) for one in placed if one.record is not None]
        for kept in found.kept:
            if kept.record is not None:
                mark = ready_mark(kept.name, kept.record)
                duty = Duty(kept.name, kept.record, False, mark, check=kept.check)
                verdicts.append(self._verdict(duty, now_s))
        self._verdicts = {(one.duty.reference, one.duty.is_placed): one for one in verdicts}
        hinted = (one for one in (*placed, *found.held) if one.turn.state or not one.fetch_only)
        return Assigned(
            duties=[
                one.duty
                for one in verdicts
                if one.unanswered_s is None or now_s - one.unanswered_s >= VERIFIED_S
            ],
            placed=frozenset(one.name for one in (*placed, *found.held) if _has_link(one)),
            bound=[one.name for one in placed if one.record is None],
            repos=[one.name for one in found.assignments if is_repo(one.name)],
            turns={one.name: one.turn for one in hinted if one.turn != Turn()},
            fetch_only=frozenset(one.name for one in placed if one.fetch_only),
            has_releases=found.has_releases,
            distrusted=frozenset(one.mark for one in self._superseded() if self._distrusts(one)),
        )

    def _distrusts(self, duty: Duty) -> bool:
        """Return whether this host now refuses the signature of a superseded version that it once
        accepted."""
        try:
            self._transfers.verify(duty.record, duty.reference, earlier=True)
        except Unavailable:
            return False
        except Exception as error:  # noqa: BLE001  # the other names go on
            why = error if isinstance(error, P2PError) else BOUNDARY.met("verifying a name", error)
            _log.warning("%s: giving up v%d: %s", duty.reference, duty.record.version, why)
            return True
        return False

    def _placed_verdict(self, one: Assignment, now_s: float) -> _Verdict:
        """Choose the version of a placed reference, and verify its signature.

        The host accepts the trackers' fallback, which the tag named earlier, only if it runs no
        version yet.
        """
        is_earlier = one.fallback is not None and self._runs_none(one.name)
        record = one.fallback if is_earlier else one.record
        assert record is not None
        mark = ready_mark(one.name, record, fetch_only=one.fetch_only)
        duty = Duty(one.name, record, True, mark, has_link=_has_link(one))
        return self._verdict(duty, now_s, is_earlier=is_earlier)

    def _verdict(self, duty: Duty, now_s: float, *, is_earlier: bool = False) -> _Verdict:
        name, record = duty.reference, duty.record
        before = self._verdicts.get((name, duty.is_placed))
        if before and before.duty._replace(refusal="", refusal_code=duty.refusal_code) != duty:
            before = None
        accepted = None if before is None or before.duty.refusal else before
        if accepted is not None and now_s - accepted.at_s < VERIFIED_S:
            return accepted
        try:
            self._transfers.verify(record, name, earlier=is_earlier)
        except Unavailable as error:
            _log.info("%s cannot be verified yet: %s", name, error)
            since_s = now_s if before is None else before.unanswered_s
            if is_outage(error):  # an outage never counts as a refusal, however long it lasts
                since_s = now_s
            return accepted or _Verdict(duty._replace(refusal=str(error)), now_s, since_s)
        except Exception as error:  # noqa: BLE001  # the other names go on
            why = error if isinstance(error, P2PError) else BOUNDARY.met("verifying a name", error)
            if before is None or not before.duty.refusal:  # warn once, not at each check
                _log.warning("%s is placed here, but cannot be fetched: %s", name, why)
            duty = duty._replace(refusal=str(why), refusal_code=code_of(why))
        else:
            if is_staged(record):
                self._staged.add(record.versioned)
                self._commits.wake(STAGED_POLL_S)
        return _Verdict(duty, now_s)


def _has_link(assignment: Assignment) -> bool:
    return not (assignment.fetch_only and assignment.turn.paced)
