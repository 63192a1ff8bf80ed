"""Runs one push: checks, hashes, serves, waits for the copies, and commits."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import replace
from typing import Any, Final, Protocol, TypeVar

from peer.content.manifest import Manifest, content_id
from peer.files.deliveries.records import note_shared
from peer.files.source.changes import change_since, was_written_to
from peer.files.source.listing import Listing
from peer.files.source.scan import HashProgress, Scanned, hashed
from peer.fleet.agent_socket.connection import AgentFailed, OptionalAgent
from peer.fleet.agent_socket.location import sockets_of
from peer.fleet.delta import pushed_files
from peer.fleet.own_changes import moment, note_push
from peer.fleet.pushing import checks, ownership, rollouts
from peer.fleet.pushing.based import BasedRelease
from peer.fleet.pushing.clock import PushClock
from peer.fleet.pushing.decisions import (
    ADMIT,
    MORE_TIME,
    NO_BASE,
    POLL_S,
    REACHABLE,
    WHEN_WRITTEN,
    Decision,
    Step,
    Waiting,
    not_held,
    poll_s,
    too_few,
)
from peer.fleet.pushing.keeping import (
    misfit,
    set_after_push,
    taking_the_room,
)
from peer.fleet.pushing.later_versions import LaterVersions
from peer.fleet.pushing.left_base import BYTES_MIN, LeftBase
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import NOTHING, NotPushed, Pushed, PushRequest
from peer.fleet.pushing.restarts import Remedy, Shortage, expected, is_worth_waiting, takers
from peer.fleet.pushing.rollout_watch import Committed, RolloutWatch
from peer.fleet.pushing.staged import Terms, Transaction
from peer.fleet.pushing.undoing import Undoing
from peer.fleet.pushing.unstaged import Unstaged
from peer.fleet.store.arrivals import REHASHED_BYTES_MAX
from peer.support.scratch import scratch_directory
from peer.transfer.announce.publishing import check_holds, version_meant
from peer.transfer.announce.sources import listed_beside
from peer.transfer.download import time_limits
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import (
    LocalError,
    OutcomeUnknown,
    P2PError,
    TooFewHosts,
    Unavailable,
)
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.results import AgentRecord, Rollout, Undone
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.last_resort import always_heard

STARTING_S: Final = 3.0
"""How long a push waits for an agent that was started just before it to report to the trackers."""

_log = logging.getLogger(__name__)
_retention_log = always_heard(logging.getLogger("peer.fleet.pushing.keeping"))
_T = TypeVar("_T")


class Release(Protocol):
    """The interface through which a push creates its version at the trackers. The methods raise the
    trackers' errors, and may be repeated after an outage."""

    is_newest: bool
    """Whether the commit has made this version the newest of its name."""
    is_created: bool
    """Whether the commit has created the version, which did not exist before."""
    commits_keep: bool
    """Whether the commit carries the retention."""

    @property
    def what(self) -> str:
        """The name of the pushed version, for messages."""

    @property
    def left(self) -> str:
        """A phrase for messages that says what state a failed push leaves, such as "nothing was
        published"."""

    def check(self) -> None:
        """Check before hashing that the trackers would accept the push. Raises the errors that
        :meth:`begin` would raise for any content."""

    def begin(self, file: NewFile, apart: str, now_s: float) -> VersionCopies:
        """Make agents fetch the version, and return the state of its copies. The agent ``apart``
        gets a copy only if no other can."""

    def choose_again(self, apart: str, now_s: float) -> None:
        """Have the trackers choose among the agents that run now. They also count the default
        number of copies again."""

    def poll(self, now_s: float) -> VersionCopies: ...

    def commit(self) -> tuple[FileRecord, dict[str, int], str] | None:
        """Publish the version, and move its tags. Return its record, the previous version of each
        tag, and a warning or empty text. None means that copies are missing again."""

    def finish(self) -> None:
        """End a committed push that has waited. Until then a repeat is a retry. Raises nothing."""

    def abort(self) -> None:
        """Give up the push at the trackers. This raises nothing."""


class Push:
    """Runs one push through ``peer``. ``agent`` is the setting that says where this machine's agent
    is. ``began`` is its place among other pushes, if its work began before this."""

    def __init__(
        self,
        peer: PushingPeer,
        request: PushRequest,
        agent: str | None,
        deadline_s: float | None = None,
        cancel: threading.Event | None = None,
        *,
        began: int = 0,
    ) -> None:
        self._began, self._moment = began, moment()
        self._has_path = request.path != NOTHING
        self._asked = request
        self._peer = peer
        self._client = peer.client
        self._request = request
        self._agent = agent
        self._clock = PushClock(peer.client, deadline_s, cancel)
        self._withdrawn: list[str] = []
        self._agents: list[AgentRecord] = []
        """All agents, as the trackers last listed them."""
        self._about_local: dict[str, Any] = {}
        """The local agent's description of itself, such as its peer id and store. It is empty if
        none answers."""
        self._base: LeftBase | None = None
        self._served: bytes | None = None
        self._based: BasedRelease | None = None
        self._later: LaterVersions | None = None
        self._listed: Listing | None = None
        """For a trial, the files that its job has listed. Others may have come since."""
        self._misfit = ""
        self._signer_refusal = ""
        """Why hosts are expected to refuse the signer, with the cure."""
        self._doubt: OutcomeUnknown | None = None
        """The error of a commit that may have taken effect."""
        self._undoing: Undoing | None = None
        if request.undo_on_failure and not request.takes_out:  # a trial's job undoes it
            self._undoing = Undoing(self._client, self._clock.patiently, request)
        self.moved: list[str] = []
        """The placed names that the push has moved. :meth:`run` sets it, for a push that waits."""

    def run(
        self,
        on_hashed: HashProgress | None = None,
        on_copies: Callable[[VersionCopies], object] | None = None,
    ) -> Pushed:
        """Hash and serve the files, wait for their copies, and commit the version. Raises the
        errors of :func:`peer.push`."""
        request = self._request
        if request.path == NOTHING:
            with scratch_directory() as empty:
                self._request = replace(request, path=empty)
                return self.run(on_hashed, on_copies)
        if not os.path.lexists(request.path):
            raise LocalError(
                f"{os.fspath(request.path)} does not exist; nothing was published. Check the path"
            )
        with self._checking():
            meant = request.name, request.name_content
            version = self._clock.patiently(lambda: version_meant(self._client, *meant))
            release = self._released = self._clock.patiently(lambda: self._release(version))
            if request.wait:
                self._clock.patiently(lambda: rollouts.check_placed(self._client, request))
            try:
                self._clock.patiently(self._find_agents)
            except NotPushed:
                with suppress(TooFewHosts):  # an agent would not help a user who may not push
                    release.check()
                raise
            self._clock.patiently(lambda: self._with_hosts(release.check))
            # A version that exists keeps its signature.
            doubt = self._clock.patiently(self._check_signer) if version is None else ""
            terms = request.path, request.follow_links, request.selection
            listing = self._listed or listed_beside(version, *terms, on_hashed)[0]
            self._listing = listing
            note_shared(request.path)
            if request.base is None:
                self._clock.patiently(lambda: checks.check_empty(self._peer, request, listing))
            checks.check_room(expected(self._agents, request.on), request, listing)
        self._about_local = _local_agent(self._agent, time_limits.for_agent(self._clock.limit_s))
        served = self._peer.bytes_served
        file, change = self._serve(listing, version, on_hashed)
        placed: set[str] = set()
        try:
            first = self._clock.patiently(lambda: self._begin(release, file))
            if self._base is not None:
                self._base.begin(agent_fetches=any(one.peer == self._local for one in first.hosts))
            held, done = self._held(release, first, on_copies or (lambda _: None)), None
            while done is None:
                found = next(held)
                if request.wait:  # before the commit, so that nothing can fail after it
                    placed = self._clock.patiently(self._placed_names)
                if self._undoing is not None and self._doubt is None:
                    self._undoing.look_before(rollouts.movable(placed, request))
                if changed := change():
                    raise NotPushed(f"during the push {changed}; {release.left}. {WHEN_WRITTEN}")
                self._clock.check_cancelled()
                done = self._clock.patiently(lambda: self._doubted(release.commit))
        except BaseException as error:
            self._give_up(release, error)
            raise
        record, before, warning = done
        self._note(record)
        self.moved = rollouts.moved(placed, request, record, release.is_newest)
        if self._based is not None:
            self._later = LaterVersions(self._peer, record, self._based.change, self._clock.left_s)
        if self._undoing is not None:
            changed_now = [
                one
                for one in self.moved
                if self._doubt is not None
                or ownership.is_changed_by_commit(one, before, record.version, release.is_created)
            ]
            self._undoing.committed(self.moved, changed_now, record)
            self._undoing.is_created = release.is_created
            if self._based is not None:
                self._undoing.job = self._based.withdrawal(record, before)
        holders = tuple(one for one in found.hosts if one.state is RolloutState.HAS)
        failed = tuple(one for one in found.hosts if one.state is RolloutState.FAILED)
        is_local = [one.peer for one in holders] == [self._local]
        tags = tuple((tag, before.get(tag, 0)) for tag in request.tags)
        tag, former = tags[0] if tags else (None, 0)
        sent = self._peer.bytes_served - served
        warnings = warning or doubt, self._retention_warning(release, record, len(holders))
        warning = ". ".join(filter(None, warnings))
        pushed = Pushed(record, holders, failed, is_local, tag, former, warning, sent, tags)
        unchecked = tuple(one for one in holders if one.peer not in found.checked)
        is_large = record.size > REHASHED_BYTES_MAX
        inherited = self._based.inherited if self._based and is_large else 0
        advice = self._leave_base(sent)
        pushed = replace(pushed, left_out=tuple(sorted(listing.protected)))
        return replace(pushed, advice=advice, unchecked=unchecked, inherited=inherited)

    def publish(self, file: NewFile, same: FileRecord | None = None) -> Pushed:
        """Publish a version without asking for copies, because hosts read it at its origin. With
        ``same``, which is the newest version and has these files, only move the tags."""
        client, request = self._client, self._request
        with self._checking():
            doubt = "" if same else self._clock.patiently(self._check_signer)
        terms = Terms(
            began=self._began, guards={"": same.content} if same else None, without_copies=True
        )
        release = Transaction(client, request, terms)
        try:
            while not (
                done := self._clock.patiently(lambda: self._doubted(lambda: release.publish(file)))
            ):
                self._clock.pause(0)
        except BaseException as error:
            self._give_up(release, error)
            raise
        record, before, warning = done
        self._note(record)
        tags = tuple((tag, before[tag]) for tag in request.tags)
        tag, former = tags[0] if tags else (None, 0)
        return Pushed(record, (), (), False, tag, former, warning or doubt, tags=tags)

    def _give_up(self, release: Release, error: BaseException) -> None:
        """End the push after ``error``. Raises another one if the version may be published."""
        release.abort()
        self._close_base(published=False)
        if self._doubt is None or error is self._doubt or not isinstance(error, P2PError):
            return
        # The error may claim that nothing was published.
        if isinstance(error, Cancelled):
            raise Cancelled(f"the push was cancelled; {self._doubt.message}") from error
        raise self._doubt from error

    def _note(self, record: FileRecord) -> None:
        tags = (f"{record.name}@{tag}" for tag in self._request.tags)
        note_push([record.name, record.versioned, *tags], record.version, self._moment)

    def _check_result(self, base: Manifest, new: Manifest) -> None:
        listing = self._listing if self._has_path else None
        checks.check_emptied(self._peer, self._request, listing, base, new)

    def _retention_warning(self, release: Release, record: FileRecord, copies: int) -> str:
        keep, is_due = self._request.keep, not release.commits_keep
        with self._clock.until_late():
            if warning := set_after_push(self._client, record, keep if is_due else None):
                return warning
            if self._based is not None:  # its versions share most of their files
                return ""
            agents = [one.peer for one in takers(self._agents, self._request.on)]
            self._misfit = misfit(self._client, record, agents, copies)
            return self._misfit

    def log_misfit(self) -> None:
        """Warn a program that may never read the result, and would later meet a full store."""
        if self._misfit:
            _retention_log.warning("%s", self._misfit)

    def close(self) -> None:
        """Stop serving the files, for a peer that outlives this push."""
        if self._based is not None:
            self._based.close()
        if self._served is not None:
            self._peer.sources.service.release(self._served, self)

    def _begin(self, release: Release, file: NewFile) -> VersionCopies:
        return self._with_hosts(lambda: release.begin(file, self._apart(), self._clock.now_s()))

    def _placed_names(self) -> set[str]:
        return {one.name for one in self._client.placements(self._request.bare_name)}

    def _doubted(self, commit: Callable[[], _T]) -> _T:
        try:
            return commit()
        except OutcomeUnknown as error:
            self._doubt = error
            raise

    def _leave_base(self, bytes_sent: int) -> str:
        """Finish keeping the committed version as a base for the next push's deltas. Return advice
        if this push lacked a base."""
        if (base := self._base) is None:
            return ""
        try:
            base.committed()
        except BaseException:
            self._close_base(published=True)
            raise
        if not self.moved:  # else the hosts of the rollout may ask for deltas yet
            self._close_base(published=True)
        return base.advice(bytes_sent)

    def _close_base(self, *, published: bool) -> None:
        base, self._base = self._base, None
        if base is not None:
            base.close(published=published)

    def wait(
        self,
        pushed: Pushed,
        show: Callable[[Rollout], object] | None = None,
        on_undone: Callable[[Undone], object] | None = None,
    ) -> Pushed:
        """Wait until the hosts run the version that :meth:`run` has pushed, or a later one that has
        the change of this job. ``on_undone`` receives each undo before the wait for the hosts to go
        back. Raises :class:`NotRolledOut` and :class:`Cancelled`."""
        committed = Committed(
            asked=self._asked,
            moved=self.moved,
            based=self._based,
            later=self._later,
            undoing=self._undoing,
            on_watched=lambda: self._close_base(published=True),
            finish=self._released.finish,
            further=self._further,
            changed=self._rewritten,
        )
        return RolloutWatch(self._client, self._clock, committed).wait(pushed, show, on_undone)

    def _further(self, request: PushRequest) -> Push:
        push = Push(self._peer, request, self._agent)
        push._clock, push._listed = self._clock, self._listing if self._has_path else None
        return push

    @contextmanager
    def _checking(self) -> Iterator[None]:
        """Let both a cancellation and the time limit interrupt the checks that come before
        hashing."""
        with self._clock.interruptible(), self._clock.until_late() as late:
            try:
                yield
            except (LocalError, Cancelled) as error:
                if not (late.is_set() and self._clock.is_late()):
                    raise
                base = " or the holders of its base" * (self._request.base is not None)
                raise NotPushed(
                    f"the time limit of {self._clock.limit_s:g} s passed while the push waited "
                    f"for the trackers{base}; nothing was published. Check them with "
                    f"'p2p-cluster status'. {MORE_TIME}"
                ) from error

    def _release(self, version: FileRecord | None) -> Release:
        request = self._request
        if request.base is not None:
            self._based = BasedRelease(self._peer, request, self._clock.pause, self._check_result)
            return self._based
        if version is None:
            return Transaction(self._client, request, Terms(began=self._began))
        return Unstaged(self._client, request, version)

    def _list_agents(self) -> list[AgentRecord]:
        self._agents = [*self._client.agents()]
        return self._agents

    def _find_agents(self) -> None:
        """List the agents, and wait briefly for any that are starting. Raises :class:`NotPushed` if
        too few may get a copy."""
        copies, on = self._request.copies, self._request.on
        while why := too_few(self._list_agents(), copies, on):
            is_early = self._clock.passed_s < STARTING_S
            if (
                not (is_early or is_worth_waiting(self._agents, copies, on))
                or self._clock.is_late()
            ):
                raise NotPushed(why)
            self._clock.sleep(POLL_S)

    def _with_hosts(self, call: Callable[[], _T]) -> _T:
        """Repeat a call that the trackers refuse for too few hosts, while an agent may be
        restarting. Raises :class:`NotPushed` if the refusal stands."""
        shortage = Shortage(self._request.copies, self._request.on)
        while True:
            try:
                return call()
            except TooFewHosts as error:
                remedy = shortage.next(self._list_agents())
                if remedy is Remedy.GIVE_UP or self._clock.is_late():
                    raise NotPushed(error.message) from None
            if remedy is Remedy.WAIT:
                self._clock.sleep(POLL_S)

    @property
    def _local(self) -> str:
        """The peer id of this machine's agent; empty if none answers."""
        return str(self._about_local.get("peer", ""))

    def _apart(self) -> str:
        """Return the id of this machine's agent, so that the trackers choose it last. The result is
        empty if the other agents are too few."""
        others = {one.peer for one in takers(self._agents, self._request.on)} - {self._local}
        return "" if len(others) < (self._request.copies or 0) else self._local

    def _check_signer(self) -> str:
        """Return a warning if some hosts may refuse this push's signer, and raise
        :class:`NotPushed` if all are known to.

        The trackers cannot know whom a host's owner trusts, so in doubt the hosts decide. The check
        is repeated briefly, because a host may have accepted the key a moment ago.
        """
        request = self._request
        self._signer_refusal = self._client.signer_refusal(request.name, request.tags) or ""
        while self._signer_refusal:
            refusal = checks.refusal_of_stranger(self._client, request)
            if request.ask_hosts or not refusal.is_certain:
                warning = f"some hosts may refuse this version: {self._signer_refusal}"
                return warning if refusal.is_likely else ""
            if self._clock.passed_s >= STARTING_S or self._clock.is_late():
                raise NotPushed(
                    f"nothing was published: {self._signer_refusal.rstrip('.')}. If the hosts "
                    f"accept this key already, push with --ask-hosts (ask_hosts=True)"
                )
            self._clock.sleep(POLL_S)
        return ""

    def _serve(
        self, listing: Listing, version: FileRecord | None, on_hashed: HashProgress | None
    ) -> tuple[NewFile, Callable[[], str]]:
        """Hash and serve. Returns the content, and a call that says how its files have changed."""

        def progress(done: int, total: int) -> None:
            if self._clock.is_late():
                raise NotPushed(
                    f"the time limit of {self._clock.limit_s:g} s passed while the files were "
                    f"hashed; nothing was published. {MORE_TIME}"
                )
            if on_hashed is not None:
                on_hashed(done, total)

        self._peer.listen()  # fail before hashing, which takes long
        piece_bytes = given.piece_bytes if (given := version or self._based) else None
        try:
            scanned = hashed(listing, self._request.rehash, progress, piece_bytes)
        except LocalError as error:
            if not was_written_to(listing):
                raise
            raise LocalError(f"{error}; nothing was published. {WHEN_WRITTEN}") from error
        manifest = scanned.manifest
        if version is not None:
            check_holds(version, scanned)
        encoded = scanned.encoded or manifest.encode()
        content = content_id(encoded)
        if self._based is not None:
            self._based.add(scanned)
        else:
            self._served, service = content, self._peer.sources.service
            self._clock.patiently(
                lambda: service.serve(scanned, self._withdrawn.append, holder=self)
            )
            pushed_files.remember(content, scanned)
            if version is None and manifest.size >= BYTES_MIN:  # an old version is no base
                self._base = self._base_of(scanned, content)
        numbers = manifest.size, len(encoded), manifest.piece_bytes
        file = NewFile(self._request.bare_name, content, *numbers)
        return file, self._rewritten if self._listed else lambda: change_since(listing, manifest)

    def _rewritten(self) -> str:
        """Say so if a listed file was changed or removed. New files do not count."""
        is_changed = self._has_path and was_written_to(self._listing)
        return f"a file of {self._listing.top} has changed" if is_changed else ""

    def _base_of(self, scanned: Scanned, content: bytes) -> LeftBase:
        name, previous = self._request.bare_name, None
        with self._clock.interruptible(), self._clock.until_late(), suppress(P2PError):
            previous = self._clock.patiently(lambda: self._client.lookup(name))
        return LeftBase(scanned, content, name, previous, self._about_local, self._clock.is_over)

    def _held(
        self, release: Release, found: VersionCopies, show: Callable[[VersionCopies], object]
    ) -> Iterator[VersionCopies]:
        """Wait, and yield each time the copies exist. Ends only by an error."""
        waiting = Waiting(found, self._clock.now_s(), self._clock.until_s)
        shortage: Shortage | None = None
        while True:
            show(found)
            self._clock.check_cancelled()
            decision = waiting.next(found, self._clock.now_s(), "".join(self._withdrawn[:1]))
            if decision.step is Step.COMMIT:
                yield found
                if self._clock.is_late():
                    raise NotPushed(f"the time limit has passed; {release.left}. {MORE_TIME}")
            if decision.lacks_hosts and not self._clock.is_late():
                shortage = shortage or self._shortage(found)
            elif decision.step is Step.ABORT:
                raise self._failure(release, found, decision)
            else:
                shortage = None
            self._clock.sleep(poll_s(self._clock.passed_s) if shortage is None else POLL_S)
            with self._clock.until_late() as late:
                try:
                    remedy = None if shortage is None else shortage.next(self._list_agents())
                    if remedy is Remedy.GIVE_UP:
                        raise self._failure(release, found, decision)
                    if remedy is Remedy.TRY_AGAIN:
                        with suppress(TooFewHosts):  # the next answer shows the same
                            release.choose_again(self._apart(), self._clock.now_s())
                    found = self._with_hosts(lambda: release.poll(self._clock.now_s()))
                except (Unavailable, OutcomeUnknown, LocalError) as error:
                    if isinstance(error, LocalError) and not late.is_set():
                        raise
                    _log.info("cannot ask the trackers for copies: %s", error)
                    shortage = None  # they may not have chosen again

    def _shortage(self, found: VersionCopies) -> Shortage:
        """Start tracking a lack of hosts. If a host has left, the trackers will be asked to choose
        again: they replace a failed host at once, but one that leaves only later."""
        request = self._request
        has_left = len(found.hosts) < found.wanted
        tried = None if has_left else takers(self._agents, request.on)
        return Shortage(request.copies, request.on, tried)

    def _failure(self, release: Release, found: VersionCopies, decision: Decision) -> NotPushed:
        admit = self._signer_refusal or ADMIT
        cure = decision.cure.replace(ADMIT, admit[0].upper() + admit[1:])
        if self._based is not None:
            cure = cure.replace(REACHABLE, f"{NO_BASE}. {REACHABLE}")
        staying = taking_the_room(self._client, self._request.bare_name, found.hosts)
        return not_held(found, decision._replace(cure=cure), release.what, release.left, staying)


def _local_agent(named: str | None, answer_s: float) -> dict[str, Any]:
    """Return what this machine's agent says about itself, or an empty dict if none answers."""
    for place in sockets_of(named):
        try:
            return OptionalAgent(place, answer_s=answer_s).about()
        except AgentFailed:
            continue
    return {}
