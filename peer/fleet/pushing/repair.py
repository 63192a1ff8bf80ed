"""Finishes the undo of one earlier push, whose files may make the release of this job fail.

:mod:`.suspects` decides whether that is allowed. The job then makes one *trial*: it pushes its
files again, on the last good version. That is an ordinary job, so a kill leaves either version in
place, and any other push ends the repair. If the trial fails too, the job takes its tags back.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import closing, suppress
from copy import replace
from functools import partial
from typing import Any, NamedTuple, Protocol

from peer.fleet.pushing import ownership, suspects
from peer.fleet.pushing.based import BasedRelease
from peer.fleet.pushing.request import NotPushed, NotRolledOut, Pushed, PushRequest, TakeOut
from peer.fleet.pushing.withdrawal import Withdrawal
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Conflict, NotFound, P2PError
from tracker_raft.fleet.client.results import Rollout
from tracker_raft.fleet.client.rollout_wait import WaitFailure
from tracker_raft.fleet.protocol.jobs import ReadLineage, Withdraw
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.last_resort import always_heard

_log = always_heard(logging.getLogger(__name__))
Show = Callable[[Rollout], object] | None


class FurtherPush(Protocol):
    def run(self) -> Pushed: ...
    def wait(self, pushed: Pushed, show: Show) -> Pushed: ...
    def close(self) -> None: ...


class FailedJob(NamedTuple):
    """The job that repairs."""

    client: TrackerClient
    request: PushRequest
    release: BasedRelease
    pushed: Pushed
    patiently: Callable[[Callable[[], Any]], Any]
    """Repeats a call while the trackers are absent."""
    further: Callable[[PushRequest], FurtherPush]
    """Makes a push that ends with this job's time limit or cancellation."""
    changed: Callable[[], str]
    """Says how the job's files have changed since it has hashed them."""
    advice: Callable[[str], str]
    """Says which changes of a reference are unproved, and what a user can do about them."""


class FailedTrial(NamedTuple):
    """A trial that has failed, and that the job must undo."""

    rollout: Rollout
    withdrawal: Withdrawal
    state: str
    """What the trial was, for the user. It is empty if the trial made no version."""
    outcome: str
    """What is out after the undo, for the user."""


class Repair:
    """The repair of the ``failed`` release. ``is_own`` says whether the job has begun that."""

    def __init__(self, job: FailedJob, failed: Rollout, *, is_own: bool) -> None:
        self._job, self._client, self._failed, self._is_own = job, job.client, failed, is_own
        self._record, self._good = job.pushed.record, failed.last_good
        self._other = 0
        """The version whose change may go. It is the job's, if the job has made none."""
        self._is_needed = False
        """Whether another push relies on the job's own change."""
        self._state = ""

    def is_due(self) -> bool:
        """Whether one earlier push may be the cause of the failure, and may be undone."""
        failed, release, version = self._failed, self._job.release, self._record.version
        parents = self._provisional(self._record)
        if not parents or failed.release is None:
            return False
        self._other, self._is_needed = version, version not in parents
        if release.is_created:
            self._other = release.base_version
        elif release.is_retry and parents.get(version) in parents:
            self._other = parents[version]
        if self._other in parents and self._is_good(parents[self._other]):
            self._good = parents[self._other]
        releases = self._client.releases(failed.name).get(failed.name, ())
        last = failed.release.number - self._is_own
        earlier = (one for one in releases if one.number <= last)
        return suspects.may_take_out(self._other, parents, self._good, earlier)

    def _is_good(self, version: int) -> bool:
        """The undo of a placed bare name gives the good files another number."""
        name, both = self._record.name, {version, self._failed.last_good}
        return len({self._client.lookup(f"{name}@v{one}").content for one in both}) == 1

    def _provisional(self, record: FileRecord) -> dict[int, int]:
        """Return the provisional changes in a version, each with its parent."""
        found = self._client.call(ReadLineage(record.name, record.version)).body
        changes = found.get("provisional", ())
        return {at: parent for name, at, parent in changes if name == self._failed.name}

    def tries_again(self) -> bool:
        """Let the hosts try a release again that failed before this job, because they may have
        recovered. Return whether the trackers have accepted that."""
        with suppress(P2PError):
            self._job.patiently(lambda: self._client.retry_rollout(self._failed.name))
            return True
        return False

    def run(self, show: Show) -> Pushed | FailedTrial:
        """Make the trial, and return its release if that works. Raises :class:`NotRolledOut` and
        :class:`Cancelled` if the trial comes to no result; it then stays in place."""
        try:
            return self._try(show)
        except Cancelled as error:
            look = f"See {quoted_command('rollout', self._failed.name)}"
            told = f"the push was cancelled during its undo. {self._taken_out}. {look}"
            raise Cancelled(shown(told)) from error
        except P2PError as error:
            # The advice of a conflict is about the options of the trial, which no user has given.
            why = str(error).partition("; ")[0] if isinstance(error, Conflict) else error
            state = f"{self._taken_out}. The undo of v{self._other} has stopped: {why}"
            cure = self._job.advice(self._failed.name)
            lines = ownership.cause(self._failed), state, cure
            told = shown(". ".join([f"{self._record.versioned} is pushed", *lines]))
            outcome = NotRolledOut(told, self._job.pushed, self._failed, WaitFailure.FAILED)
            outcome.lines = lines
            raise outcome from error

    @property
    def _taken_out(self) -> str:
        return self._state or "Nothing was taken out"

    def _try(self, show: Show) -> Pushed | FailedTrial:
        job = self._job
        if changed := job.changed():
            raise NotPushed(f"since the push began, {changed}")
        with closing(job.further(self._trial())) as push:
            trial = push.run()
            # A job that asks for all of the other change itself makes no version here.
            if is_new := trial.version != self._record.version:
                own = ", and keeps those of this push" * (self._other != self._record.version)
                self._state = (
                    f"The push of v{self._other} had --undo-on-failure, and could not finish its "
                    f"undo. {trial.record.versioned} takes those changes out{own}. To bring the "
                    f"changes of v{self._other} back, repeat its push"
                )
                _log.warning("%s", self._state)
                job.patiently(self._withdraw)
            try:
                done = push.wait(trial, show)
            except NotRolledOut as error:
                if error.reason is not WaitFailure.FAILED or error.rollout is None:
                    raise
                undo = job.patiently(partial(self._undo_of, trial.record))
                if not is_new:
                    job.patiently(self._withdraw)
                was = (
                    f"v{trial.version} was a trial without the changes of v{self._other}, whose "
                    f"push could not finish its undo"
                )
                return FailedTrial(error.rollout, undo, was * is_new, self._outcome())
        job.release.finish()
        first = job.pushed
        warning = ". ".join(filter(None, [first.warning, self._state, done.warning]))
        sent = first.bytes_sent + done.bytes_sent
        done = replace(done, tag=first.tag, before=first.before, tags=first.tags)
        return replace(done, warning=warning, bytes_sent=sent)

    def _trial(self) -> PushRequest:
        request = self._job.request
        is_bare = request.base == request.name or not request.tags
        return replace(
            request,
            base=request.name if is_bare else f"{request.name}@{request.tags[0]}",
            rehash=False,
            expect=self._record.version,
            takes_out=TakeOut(self._other, self._good),
        )

    def _withdraw(self) -> None:
        """Let a tag that stays at one of the failed versions count as naming the good one."""
        name, own = self._record.name, self._record.version
        for version, parent in {own: self._other, self._other: self._good}.items():
            with suppress(NotFound):
                content = self._client.lookup(f"{name}@v{version}").content
                self._client.call(Withdraw(name, version, bytes(content), parent))

    def _undo_of(self, trial: FileRecord) -> Withdrawal:
        """Return the undo that takes the job's tags to where they were before both changes. Raises
        :class:`Conflict`."""
        if self._is_needed or trial.version not in self._provisional(trial):
            raise Conflict(f"v{trial.version} has failed too, but another push needs its change")
        good = self._client.lookup(f"{trial.name}@v{self._good}")
        failed = self._other, self._record.version
        before = {tag: good.version if at in failed else at for tag, at in self._job.pushed.tags}
        return Withdrawal(
            self._client,
            trial,
            before,
            good.version,
            is_own=True,
            reopen=partial(self._job.release.count_from, good.content),
        )

    def _outcome(self) -> str:
        other, own = self._other, self._record.version
        if other != own:
            return f"The changes of v{other} and of this push (v{own}) are out"
        if self._job.release.is_retry:
            return f"The changes of this push (v{own}) are out"
        return f"The changes of v{other} and of this push are out"
