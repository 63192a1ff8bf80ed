"""Waits until the hosts run a pushed version, and takes it back if they fail to."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from typing import NamedTuple

from peer.fleet.pushing import ownership, rollouts
from peer.fleet.pushing.based import BasedRelease
from peer.fleet.pushing.clock import PushClock
from peer.fleet.pushing.later_versions import LaterVersions
from peer.fleet.pushing.repair import FailedJob, FailedTrial, FurtherPush, Repair
from peer.fleet.pushing.request import NotRolledOut, Pushed, PushRequest
from peer.fleet.pushing.undoing import Undoing
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import (
    P2PError,
)
from tracker_raft.fleet.client.absences import lost_servers
from tracker_raft.fleet.client.results import Rollout, Undone
from tracker_raft.fleet.client.rollout_wait import RolloutFailed, WaitFailure
from tracker_raft.fleet.client.waiting import Waiter
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.hints import quoted_command

_log = logging.getLogger(__name__)


class Committed(NamedTuple):
    """What the wait needs of the push whose version it follows."""

    asked: PushRequest
    """The request as the user has made it."""
    moved: list[str]
    """The placed names that the push has moved."""
    based: BasedRelease | None
    later: LaterVersions | None
    undoing: Undoing | None
    """It is given if a failed release is to be taken back."""
    on_watched: Callable[[], None]
    """Is called once the hosts ask for no more deltas."""
    finish: Callable[[], None]
    """Ends the push at the trackers, so that a repeat is no retry."""
    further: Callable[[PushRequest], FurtherPush]
    changed: Callable[[], str]
    """These two are those of :class:`~peer.fleet.pushing.repair.FailedJob`."""


class RolloutWatch:
    """The wait of one push for its hosts."""

    def __init__(self, client: TrackerClient, clock: PushClock, push: Committed) -> None:
        self._client, self._clock, self._push = client, clock, push
        self._request, self._moved = push.asked, push.moved
        self._based, self._later, self._undoing = push.based, push.later, push.undoing
        self._has_retried = False

    def wait(
        self,
        pushed: Pushed,
        show: Callable[[Rollout], object] | None = None,
        on_undone: Callable[[Undone], object] | None = None,
    ) -> Pushed:
        """Do what :meth:`peer.fleet.pushing.run.Push.wait` says."""
        record, undoing = pushed.record, self._undoing
        stands = f"{record.versioned} is pushed and stays published"
        if not self._moved:
            cure = pushed.warning or f"run {rollouts.place_command(self._request)}"
            raise NotRolledOut(f"{stands}, but no placed name refers to it: {cure}", pushed)
        try:
            cancelled = f"the wait was cancelled; {stands}, and the rollout goes on"
            seen, error = self._watch(record, show, cancelled)
        finally:
            self._push.on_watched()
        pushed = replace(pushed, rollouts=seen)
        has_failed = isinstance(error, RolloutFailed) and error.reason is WaitFailure.FAILED
        failed = [] if undoing is None else undoing.failed(seen, record)
        may_try_again = (has_failed or failed) and self._based is None
        if error is None or may_try_again:
            self._push.finish()
        if error is None:
            if untested := rollouts.unproven(self._client, record, seen):
                _log.warning("%s", untested)
            return replace(pushed, warning=". ".join(filter(None, [pushed.warning, untested])))
        if undoing is not None and (repair := self._repair(undoing, pushed, failed)):
            if not (failed or self._has_retried) and repair.tries_again():
                self._has_retried = True
                return self.wait(pushed, show, on_undone)
            if isinstance(trial := repair.run(show), Pushed):
                return trial
            undoing.give_up_trial(trial.withdrawal, self._moved)
            raise self._undo(undoing, pushed, trial.rollout, show, on_undone, trial) from error
        if undoing is not None and failed:
            raise self._undo(undoing, pushed, failed[0], show, on_undone) from error
        raise self._not_rolled_out(pushed, error, stands) from error

    def _not_rolled_out(self, pushed: Pushed, error: P2PError, stands: str) -> NotRolledOut:
        """Return the error of a push whose wait has failed, and that undoes nothing."""
        record, undoing = pushed.record, self._undoing
        found = error.rollout if isinstance(error, RolloutFailed) else None
        reason = error.reason if isinstance(error, RolloutFailed) else WaitFailure.BLOCKED
        later = "" if self._later is None else self._later.described(found)
        why_not = "" if undoing is None else undoing.why_not(found, record)
        left = "".join(f". {one}" for one in (later, why_not) if one)
        told, lines = f"{stands}. {error}{left}", error.lines
        if found is not None and reason is WaitFailure.FAILED:
            reason = WaitFailure.SUPERSEDED if later else reason
            if lines and undoing is not None and undoing.job is not None:
                cure = undoing.advice(found.name, may_pass=bool(later))
                told, lines = shown(f"{stands}. {lines[0]}{left}. {cure}"), (*lines[:2], cure)
        outcome = NotRolledOut(told, pushed, found, reason)
        if lines:
            what, where, cure = lines
            outcome.lines = what, f"{where}. {stands}{left}", cure
        return outcome

    def _repair(self, undoing: Undoing, pushed: Pushed, failed: Sequence[Rollout]) -> Repair | None:
        """Return the repair that this job makes in place of an undo, if one is due."""
        if self._based is None or not self._based.is_own_name:
            return None
        push = self._push
        job = FailedJob(
            self._client,
            push.asked,
            self._based,
            pushed,
            self._clock.patiently,
            push.further,
            push.changed,
            undoing.advice,
        )
        for one in failed or undoing.had_failed(pushed.rollouts, pushed.record):
            repair = Repair(job, one, is_own=bool(failed))
            with suppress(P2PError):  # the undo reports what is wrong with the trackers
                if self._clock.patiently(repair.is_due):
                    return repair
        return None

    def _waiter(
        self, names: Sequence[str], version: int, later: LaterVersions | None = None
    ) -> Waiter:
        return Waiter(
            self._client,
            names,
            self._clock.limit,
            version=version,
            has_answered=True,
            has_change=None if later is None else later.has_change,
        )

    def _watch(
        self, record: FileRecord, show: Callable[[Rollout], object] | None, cancelled: str
    ) -> tuple[tuple[Rollout, ...], P2PError | None]:
        """Return the last state of each rollout, and the first error. A push that may undo goes on
        watching its other releases, until one of them fails."""
        names, undoing = self._moved, self._undoing
        seen: dict[str, Rollout] = {}
        first: P2PError | None = None
        while names:
            waiter, ended = self._waiter(names, record.version, self._later), None
            try:
                with self._clock.interruptible(cancelled):
                    waiter.run(show)
            except Cancelled:
                raise
            except P2PError as error:
                first = first or error
                ended = error.rollout if isinstance(error, RolloutFailed) else None
            seen |= {one.name: one for one in waiter.rollouts}
            if undoing is None or ended is None or undoing.failed(seen.values(), record):
                break
            names = [one for one in names if one in undoing.own and one != ended.name]
        return tuple(seen.values()), first

    def _undo(
        self,
        undoing: Undoing,
        pushed: Pushed,
        failed: Rollout,
        show: Callable[[Rollout], object] | None,
        on_undone: Callable[[Undone], object] | None,
        trial: FailedTrial | None = None,
    ) -> NotRolledOut:
        """Take the release back, or else that of the ``trial`` which has replaced it. Wait for the
        hosts, and return the error that tells it all."""
        record = pushed.record if trial is None else trial.withdrawal.record
        way_back, restored = list[Rollout](), 0
        said, stuck = undoing.said, list[str]()
        stays = " and stays published" * (record == pushed.record)  # a trial may have dropped it
        said += f"{pushed.record.versioned} is pushed{stays}", ownership.cause(failed)
        said += [trial.state] if trial and trial.state else []
        try:
            undoing.undo_all(self._moved, record)
            undoing.return_tags(self._request.tags, self._moved, record)
            said += [trial.outcome] if trial and undoing.undone else []
            if on_undone is not None:
                for done in undoing.undone:
                    on_undone(done)
            for done in undoing.undone:
                waiter = self._waiter([done.name], done.file.version)
                try:
                    with self._clock.interruptible():
                        waiter.run(show)
                except Cancelled:
                    raise
                except P2PError as error:
                    said.append("The rollback has not completed")
                    stuck.append(str(error))
                else:
                    restored += 1
                    said.append(f"The hosts of {done.name} run v{done.file.version}")
                    said += filter(None, map(lost_servers, waiter.rollouts))
                way_back += waiter.rollouts
        except Cancelled as error:
            look = quoted_command("rollout", failed.name)
            told = ". ".join(
                ["the push was cancelled during its undo", *said, *stuck, f"See {look}"]
            )
            raise Cancelled(shown(told)) from error
        stuck += filter(None, [undoing.suspicion(failed.name)])
        outcome = NotRolledOut(
            shown(". ".join([*said, *stuck])), pushed, failed, WaitFailure.FAILED
        )
        outcome.undone, outcome.way_back = tuple(undoing.undone), tuple(way_back)
        outcome.is_restored = 0 < restored == len(undoing.undone)
        published, cause, *state = said
        again = "repeat each of these pushes" if trial and trial.state else "push again"
        cure = ". ".join(stuck) or f"Correct that and {again}" + f"; {published}" * bool(stays)
        outcome.lines = cause, ". ".join(state), cure
        return outcome
