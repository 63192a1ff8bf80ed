"""Waits for what the trackers assign to this host, and verifies it.

Trackers decide what is placed here, but not what its name stands for: that is signed. Without
trackers the last answer stays in force. The signer of a staged version is remembered only once that
version is committed.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from peer.agent.heartbeat import CALL_S, RETRY_S, Heartbeat
from peer.agent.interfaces import Transfers
from peer.agent.plan import Duty, is_staged
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.trackers import Trackers, is_outage
from tracker_raft.client import Assignments
from tracker_raft.client.results import Assignment, Turn
from tracker_raft.errors import NotFound, P2PError, Unavailable
from tracker_raft.protocol.commands import FileRecord, ready_mark
from tracker_raft.protocol.placed_repos import is_repo

POLL_S: Final = 30.0
REFUSED_POLL_S: Final = 3.0
"""While a signer is refused: this host may come to trust it."""
VERIFIED_S: Final = 30.0
"""An accepted record is verified again after this time: its signer may be trusted no more."""
STAGED_POLL_S: Final = 1.0
"""While a version that was assigned here is staged."""
GAP_S: Final = 0.5
"""At least between two questions, unless the first one had a new answer."""

_log = logging.getLogger(__name__)


class Assigned(NamedTuple):
    """An answer of the trackers."""

    duties: Sequence[Duty]
    """The placed ones first."""
    placed: frozenset[str]
    """The references that get a path, also those without a duty."""
    bound: Sequence[str]
    """Those of them that are still at their origins."""
    repos: Sequence[str]
    turns: Mapping[str, Turn]
    """The hints for the references that are paced, or have a row of this host."""
    fetch_only: frozenset[str] = frozenset()
    """The references that are only preheated here, and run no command."""
    has_releases: bool = False
    """The cluster is at version 7 or later, so a host may finish a superseded version."""
    distrusted: frozenset[bytes] = frozenset()
    """The marks of the superseded duties whose signers this host no longer accepts."""
    lagging: frozenset[str] = frozenset()
    """The host lags with these references. :mod:`peer.agent.courses` sets this, and the next."""
    behind: frozenset[str] = frozenset()
    """The duties of these references are superseded."""

    @property
    def limited(self) -> frozenset[str]:
        """The references with a path whose hosts take turns."""
        return frozenset(one for one in self.placed if one in self.turns and self.turns[one].paced)


class _Verdict(NamedTuple):
    duty: Duty
    at_s: float
    unanswered_s: float | None = None
    """Since when the trackers were needed for it, and did not answer."""


class AssignmentWatch:
    """A loop of ``scope``. ``on_revision`` gets the revision of the copies with each answer.
    ``runs_none`` says whether this host runs no version of a reference. ``superseded`` returns the
    duties that the host still finishes, whose signatures are checked again with each answer."""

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
        self._heartbeat, self._on_assigned, self._on_revision = heartbeat, on_assigned, on_revision
        self._seen: str | None = None
        self._verdicts: dict[tuple[str, bool], _Verdict] = {}
        self._staged: set[str] = set()
        """Accepted versions, as ``NAME@vN``, that were staged when they were last seen."""
        self._now_s = scope.now_s
        self._commits = scope.every("agent-commits", self._follow_staged, first_s=None)
        self.loop = scope.every("agent-assignments", self._step, first_s=None)

    def _step(self, now_s: float) -> float | None:
        if not self._heartbeat.is_heard:
            return None  # it wakes this loop
        is_open = any(one.duty.refusal for one in self._verdicts.values())
        try:
            wait_s = REFUSED_POLL_S if is_open else POLL_S
            found = self._trackers.assignments(self._peer, self._seen, wait_s)
        except NotFound:  # the lease has ended
            self._seen = None
            self._on_revision(0)
            self._heartbeat.lost()
            return None
        except P2PError as error:
            _log.info("cannot ask the trackers for the placements: %s", error)
            return RETRY_S
        before, self._seen = self._seen, None
        if not self._heartbeat.is_own(found.run):
            return None  # as above, or never again
        answered_s = self._now_s()
        self._on_revision(found.copies_revision)
        self._on_assigned(self._verified(found, answered_s))
        self._seen = found.revision
        return 0.0 if self._seen != before else max(0.0, now_s + GAP_S - answered_s)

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
                verdicts.append(self._verdict(Duty(kept.name, kept.record, False, mark), now_s))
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
        """Check a duty that was accepted while its reference named it."""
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
        """The trackers can lead only a host without a version to one that a tag named earlier."""
        is_earlier = one.fallback is not None and self._runs_none(one.name)
        record = one.fallback if is_earlier else one.record
        assert record is not None
        mark = ready_mark(one.name, record, fetch_only=one.fetch_only)
        duty = Duty(one.name, record, True, mark, has_link=_has_link(one))
        return self._verdict(duty, now_s, is_earlier=is_earlier)

    def _verdict(self, duty: Duty, now_s: float, *, is_earlier: bool = False) -> _Verdict:
        name, record = duty.reference, duty.record
        before = self._verdicts.get((name, duty.is_placed))
        if before is not None and before.duty._replace(refusal="") != duty:
            before = None
        accepted = None if before is None or before.duty.refusal else before
        if accepted is not None and now_s - accepted.at_s < VERIFIED_S:
            return accepted
        try:
            self._transfers.verify(record, name, earlier=is_earlier)
        except Unavailable as error:
            _log.info("%s cannot be verified yet: %s", name, error)
            since_s = now_s if before is None else before.unanswered_s
            if is_outage(error):  # late trackers refuse nothing, however long they take
                since_s = now_s
            return accepted or _Verdict(duty._replace(refusal=str(error)), now_s, since_s)
        except Exception as error:  # noqa: BLE001  # the other names go on
            why = error if isinstance(error, P2PError) else BOUNDARY.met("verifying a name", error)
            if before is None or not before.duty.refusal:  # this is asked repeatedly
                _log.warning("%s is placed here, but cannot be fetched: %s", name, why)
            duty = duty._replace(refusal=str(why))
        else:
            if is_staged(record):
                self._staged.add(record.versioned)
                self._commits.wake(STAGED_POLL_S)
        return _Verdict(duty, now_s)


def _has_link(assignment: Assignment) -> bool:
    return not (assignment.fetch_only and assignment.turn.paced)
