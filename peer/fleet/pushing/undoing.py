"""The third step of a push with ``undo_on_failure``: it takes its failed release back.

:mod:`.ownership` decides what is the push's own. Once one of its releases has failed, the push also
undoes those of its other references that have not completed, because nobody would watch them.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from peer.fleet.pushing import ownership
from peer.fleet.pushing.request import PushRequest
from peer.fleet.pushing.withdrawal import Withdrawal
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Conflict, Contended, NotFound, OutcomeUnknown, P2PError
from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.client.results import Rollout, Undone
from tracker_raft.fleet.client.undo import described, has_completed
from tracker_raft.fleet.protocol.jobs import ReadLineage, Withdraw
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import quoted_command


class Undoing:
    """The undo of one push. ``patiently`` repeats a call while the trackers are absent."""

    def __init__(
        self,
        client: TrackerClient,
        patiently: Callable[[Callable[[], Any]], Any],
        request: PushRequest,
    ) -> None:
        self._client, self._patiently, self._request = client, patiently, request
        self.job: Withdrawal | None = None
        """A push with a base sets this after its commit."""
        self.is_created = False
        """Whether the commit has made the version."""
        self._is_trial = False
        self._before: dict[str, Rollout] = {}
        self.own: list[str] = []
        """The references whose release the push began."""
        self.undone: list[Undone] = []
        self._removed: list[str] = []
        self.said: list[str] = []
        """The sentences for the user that say, for each reference, what was undone or why nothing
        was."""

    def look_before(self, references: Collection[str]) -> None:
        """Read what the placed references name, just before the commit."""
        self._before = {}
        for one in references:
            try:
                self._before[one] = self._patiently(partial(self._client.rollout, one))
            except NotFound:  # it was unplaced a moment ago
                continue

    def committed(self, moved: Sequence[str], changed: Collection[str], record: FileRecord) -> None:
        """Record which releases this push has begun, and so may undo. ``changed`` are the
        references among ``moved`` that the commit may have changed."""
        before = self._before
        self.own = [
            one
            for one in moved
            if one in changed and one in before and not ownership.names(before[one], record)
        ]

    def failed(self, rollouts: Iterable[Rollout], record: FileRecord) -> list[Rollout]:
        """Return the ``rollouts`` that show a failed release of this push."""
        own = (one for one in rollouts if one.name in self.own and ownership.names(one, record))
        return [*filter(ownership.has_failed, own)]

    def had_failed(self, rollouts: Iterable[Rollout], record: FileRecord) -> list[Rollout]:
        """Return the ``rollouts`` whose release of this version had failed before this push."""
        return [
            one
            for one in rollouts
            if (before := self._before.get(one.name)) is not None
            and all(ownership.names(o, record) and ownership.has_failed(o) for o in (before, one))
        ]

    def why_not(self, found: Rollout | None, record: FileRecord) -> str:
        """Say why the failure of the wait for ``found`` undoes nothing."""
        if found is None or (ownership.names(found, record) and not ownership.has_failed(found)):
            return "Nothing was undone: the release has neither halted nor failed on a server"
        return f"Nothing was undone: {self._obstacle(found, record)}"

    def give_up_trial(self, trial: Withdrawal, moved: Sequence[str]) -> None:
        """Let the undo take back the trial of a repair, and so pass the failed releases before."""
        self.job, self.own, self._is_trial = trial, [*moved], True

    def advice(self, reference: str, *, may_pass: bool = False) -> str:
        """Say what a user can do about a reference that a job leaves failed. ``may_pass`` says that
        the failed release is that of another push, which may still undo it."""
        look = f"See {quoted_command('rollout', reference)}"
        if not (unproved := self._unproved(reference)):
            return f"{look}, and push a correction if it has failed"
        other = f"{look} first, because the later push may undo itself. " * may_pass
        return f"{other}{unproved}"

    def suspicion(self, reference: str) -> str:
        """After the undo of a job, name the changes of others that may have made ``reference``
        fail, and the remedies. The text is empty if there are none."""
        if self.job is None:
            return ""
        done = next((one for one in self.undone if one.name == reference), None)
        if done is None and reference not in self._removed:
            return self.advice(reference)
        if unproved := self._unproved(reference):
            return unproved
        if done is None or self.job.base <= done.restored:
            return ""
        return (
            f"This push has built on v{self.job.base}, whose changes are unproved for {reference} "
            f"too. Correct this push, or push a correction of v{self.job.base} to all its tags"
        )

    def _unproved(self, reference: str) -> str:
        """Return empty text unless the reference has a failed release, and a way back."""
        client, name = self._client, self._request.name
        with suppress(P2PError):
            found = client.rollout(reference)
            if found.file is None or not (found.undo and ownership.has_failed(found)):
                return ""
            line = client.call(ReadLineage(name, found.file.version)).body.get("line", ())
            releases = client.releases(reference).get(reference, ())
            kept = {one.version for one in client.versions(name)}
            if versions := ownership.unproved(found, releases, line, kept):
                return (
                    f"The changes of {', '.join(f'v{one}' for one in versions)} are unproved. Push "
                    f"a correction, or drop them all and go back to v{found.undo} with "
                    f"{self._rollback(found, found.file)}"
                )
        return ""

    def _rollback(self, found: Rollout, failed: FileRecord) -> str:
        """Return the commands that take all references of the job back, and the step after them.
        Each command does nothing if its reference has moved meanwhile."""
        assert self.job is not None
        request, placed = self._request, found.name.partition("@")[2]
        others = (tag for tag in request.tags if tag != placed and self.job.before.get(tag) != 0)
        good, unmoved = f"{failed.name}@v{found.undo}", ("--expect", str(failed.version))
        moves = (quoted_command("tag", good, tag, *unmoved) for tag in others)
        commands = " and ".join([_by_hand(found.name, failed), *moves])
        base = (
            f", the first with --base {found.name}"
            if placed and request.base == request.name
            else ""
        )
        return f"{commands}. After that, repeat the good pushes with --anew{base}"

    def undo_all(self, moved: Sequence[str], record: FileRecord) -> None:
        """Undo the release of each ``moved`` reference where that is allowed. An error becomes a
        sentence in :attr:`said`, and the other references go on."""
        for reference in moved:
            try:
                self._undo(reference, record)
            except OutcomeUnknown as error:
                self.said.append(
                    f"The trackers did not confirm the undo of {reference} ({error}). To be sure, "
                    f"run {_by_hand(reference, record)}"
                )
            except Cancelled:
                raise
            except P2PError as error:
                if isinstance(error, Conflict | NotFound) and not isinstance(error, Contended):
                    self.said.append(f"{reference} was not undone: {error}")
                else:
                    self.said.append(
                        f"{reference} was not undone ({error}). Run {_by_hand(reference, record)}"
                    )

    def return_tags(self, tags: Sequence[str], moved: Collection[str], record: FileRecord) -> None:
        """After :meth:`undo_all`, take back the ``tags`` that are not placed. They stay with the
        placed references if none of those has gone back, so that the next job finds them alike."""
        unplaced = [tag for tag in tags if f"{record.name}@{tag}" not in moved]
        if self.job is None or not (self.undone or self._removed):
            if left := ", ".join(f"{record.name}@{tag}" for tag in unplaced):
                self.said.append(f"Not placed, and so not moved back: {left}")
            return
        for tag in filter(self.job.before.__contains__, unplaced):
            try:
                self.said.append(self._patiently(partial(self.job.return_tag, tag)))
            except Cancelled:
                raise
            except P2PError as error:
                was = "may not have been" if isinstance(error, OutcomeUnknown) else "was not"
                self.said.append(f"{record.name}@{tag} {was} moved back: {error}")

    def _withdraw(self, reference: str, record: FileRecord, goal: int) -> None:
        """Announce the undo of a push without a base, so that the tags which it leaves block no
        job. A way back that also passes other versions stays a rollback."""
        former, tag = self._before[reference].file, reference.partition("@")[2]
        back = goal if former is not None and former.version == goal else 0
        with suppress(P2PError):  # the undo does not depend on it
            self._client.call(
                Withdraw(record.name, record.version, bytes(record.content), goal, tag, back)
            )

    def _undo(self, reference: str, record: FileRecord) -> None:
        client, version = self._client, record.version
        found: Rollout = self._patiently(lambda: client.rollout(reference))
        if obstacle := self._obstacle(found, record):
            raise Conflict(obstacle)
        releases = self._patiently(lambda: client.releases(reference)).get(reference, ())
        if ownership.is_released_again(self._before[reference], releases, version):
            raise Conflict(f"another push has released v{version} again")
        tag = reference.partition("@")[2]
        if self.job is not None and self._is_new_tag(reference):
            self.said.append(self._patiently(partial(self.job.return_tag, tag)))
            self._removed.append(reference)
            return
        goal, skipped = self._goal(found, releases, record)
        if self.job is not None:
            self._patiently(partial(self.job.announce, tag, goal))
        elif self.is_created:
            self._withdraw(reference, record, goal)
        doubts: list[OutcomeUnknown] = []

        def attempt() -> Undone:
            if doubts and (done := _gone_back(found, goal, client.rollout(reference))):
                return done
            try:
                return client.undo_rollout(
                    reference, version=version, unless_complete=True, to=goal
                )
            except OutcomeUnknown as error:
                doubts.append(error)
                raise
            except Conflict:  # the lost attempt may have arrived only now
                if doubts and (done := _gone_back(found, goal, client.rollout(reference))):
                    return done
                raise

        try:
            done: Undone = self._patiently(attempt)
        except P2PError as error:
            is_final = isinstance(error, Conflict | Cancelled) and not isinstance(error, Contended)
            if doubts and not is_final:
                raise doubts[0] from error
            raise
        self.undone.append(done)
        warning = done.warning and f"Warning: {done.warning}"
        self.said += filter(None, [described(done, found.undo), skipped, warning])

    def _is_new_tag(self, reference: str) -> bool:
        return self.job is not None and self.job.before.get(reference.partition("@")[2]) == 0

    def _goal(
        self, found: Rollout, releases: Sequence[Release], record: FileRecord
    ) -> tuple[int, str]:
        """Return the version to go back to, and a sentence on what else that gives up. Raises
        :class:`Conflict`."""
        trial = self.job if self._is_trial else None
        if trial is not None:
            before = ownership.before_trial(releases, trial.base)
        elif (before := ownership.predecessor(found, releases)) is None:
            return found.undo, ""
        why = "has failed too"
        if before is not None and ownership.may_return_to(before):
            try:
                self._patiently(partial(self._client.lookup, f"{record.name}@v{before.version}"))
                return before.version, ""
            except NotFound:
                why = "is no longer kept"
        if trial is not None:
            return min(found.undo or trial.base, trial.base), ""
        assert before is not None
        if self.job is not None:
            raise Conflict(
                f"v{before.version}, which came before, {why}, and going back to v{found.undo} "
                f"would drop the work of other pushes"
            )
        return found.undo, f"v{before.version} {why}, and is given up too"

    def _obstacle(self, found: Rollout, record: FileRecord) -> str:
        """Return why the push may not undo the present release, or empty text if it may."""
        name, version = found.name, record.version
        if not ownership.names(found, record):
            now = "no version" if found.file is None else f"v{found.file.version}"
            return f"{name} names {now} now"
        if isinstance(split_reference(name)[1], int):
            return f"{name} always names this version"
        if has_completed(found):
            return f"the release of v{version} as {name} has completed"
        if name not in self.own:
            cure = "" if self.job else f". To undo it, run {_by_hand(name, record)}"
            return f"{name} named v{version} before this push, so the release is not its own{cure}"
        if not (found.undo or self._is_new_tag(name)):
            return f"{name} has no earlier good version to go back to"
        return ""


def _gone_back(before: Rollout, goal: int, now: Rollout) -> Undone | None:
    """Return the undo that lies between the two states, if there is one."""
    if before.file is None or now.file is None or now.file.version == before.file.version:
        return None
    if now.file.version != goal and not (now.release and now.release.back):
        return None
    return Undone(now.name, now.file, before.file.version, goal, False, release=before.release)


def _by_hand(reference: str, record: FileRecord) -> str:
    return quoted_command("rollout", reference, "--undo", "--version", str(record.version))
