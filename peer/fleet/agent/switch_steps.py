"""Carries out the steps that :mod:`peer.fleet.agent.switching` chooses. Each of them blocks.

To switch, the host gets a turn from the trackers, records its intent in the journal, moves the
link, and runs the switch command. Then it records the result, and reports it. If the command fails,
the host *returns*: it switches back to its last good version.

Rules
-----
* The journal is durable before the link moves, so the command runs again after a crash.
* Once a command has ended, neither a failing disk nor absent trackers hold up what follows.
* A local fault is no verdict on a version: the host gives its turn back, and the step raises.
* The way back needs no room on the disk: it goes on if the journal cannot be written.
"""

from __future__ import annotations

import itertools
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from peer.fleet.agent.heartbeat import CALL_S, Heartbeat
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.reports import cut_message
from peer.fleet.agent.running import RunningVersions
from peer.fleet.agent.switch_commands import Interrupted, Sight, Switch, SwitchCommands, Terms
from peer.fleet.agent.switching import (
    Name,
    Step,
    Witnesses,
    after_command,
    after_return,
    can_return,
    failure_in,
    goes_back,
    intent,
    is_same,
    retracted,
    terms_of,
    with_evidence,
)
from peer.fleet.store.local.journal import Entry, Journal, Phase
from peer.tasks import Cancel, Scope
from peer.tasks.scope import Closing
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import (
    LocalError,
    NotFound,
    P2PError,
    Refused,
)
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.client.results import Turn
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.turns import SwitchState, TurnStep
from tracker_raft.protocol.records import FileRecord

ALARM_S: Final = 2.0
"""How long a host tries to report a failed switch to the trackers before it goes back to the good
version."""
LEASE_LEFT_S: Final = 2 * CALL_S
"""The least time that must remain of the agent's lease for a paced switch to begin."""

_log = logging.getLogger(__name__)


class SwitchSteps:
    """Carries out the steps of a switch: it asks for the turn, moves the link, runs the command and
    reports.

    Any thread may call it, but only one at a time for each name. ``on_event`` receives log lines
    for people.
    """

    def __init__(
        self,
        scope: Scope,
        peer: str,
        trackers: TrackerClient,
        heartbeat: Heartbeat,
        paths: PlacedPaths,
        journal: Journal,
        commands: SwitchCommands | None,
        on_event: Callable[[str], object],
        witnesses: Witnesses | None = None,
    ) -> None:
        self._witnesses = witnesses
        self.stale: dict[str, FileRecord] = {}
        """The version of each reference that the trackers called stale when this host last asked
        for a turn."""
        self._scope, self._peer, self._trackers = scope, peer, trackers
        self._agent_calls = AgentClient(trackers)
        self._heartbeat, self._paths, self._journal = heartbeat, paths, journal
        self._commands, self._on_event = commands, on_event
        self.running = RunningVersions(paths, journal, commands)
        self._serials = itertools.count(1)

    def run(self, step: Step, name: Name, superseded: Cancel) -> None:
        """Carry out one ``step`` for ``name``, and block until it has ended.

        ``superseded`` ends the step's command, but not the return to the good version that follows.
        Closing the scope sets it too. A local fault raises :class:`P2PError`; an error of the
        trackers does not.
        """
        reference, entry = name.reference, name.entry or Entry(name.reference)
        match step:
            case Step.TAKE:
                self._take(name, superseded)
            case Step.RESUME:
                assert entry.target is not None
                self._paths.switch(reference, entry.target)
                self._finish(entry, terms_of(name), superseded)
            case Step.RETURN:
                self._return(entry)
            case Step.RECOVER:
                self._recover(entry, superseded)
            case Step.RETRACT:
                linked = entry.good or self._paths.record(reference)
                self._note(reference, retracted(entry._replace(good=linked)))
                has_started = name.workers.report.presence == Presence.WAITING
                why = "a server has started" if has_started else "the rollout has halted"
                if has_started or name.turn.state is not SwitchState.QUEUED:  # else it is a retry
                    self._on_event(f"{reference}: {why}, so this host takes a proved version")
            case Step.NOTE:
                assert name.workers.evidence is not None
                self._note(reference, with_evidence(entry, name.workers.evidence))
                self._on_event(f"{reference}: its server is {name.workers.evidence.value}")
                self._correct(name)
            case Step.CORRECT:
                self._correct(name)
            case Step.REPORT:
                is_superseded = name.wanted is not None and not is_same(entry.target, name.wanted)
                self._report(entry, is_superseded=is_superseded)
            case Step.RELEASE:
                self._release(reference, name.turn)
            case Step.SAVE:
                self._journal.put(reference, name.entry)
            case Step.FORGET if not self._awaits_a_version(name, entry):
                self._journal.put(reference, None)

    # -- forward ----------------------------------------------------------------------------------

    def _take(self, name: Name, superseded: Cancel) -> None:
        reference, wanted = name.reference, name.wanted
        assert wanted is not None
        until_s = self._heartbeat.registered_until_s  # read first: the lease may change meanwhile
        if (turn := self._tell(reference, wanted, TurnStep.ASK, lagging=name.is_lagging)) is None:
            return
        if turn.stale:
            self.stale[reference] = wanted
        else:
            self.stale.pop(reference, None)
        if not turn.granted:
            self._refused(name, turn)
            return
        is_back = goes_back(name._replace(turn=turn))
        try:
            entry = self._begin(name, wanted, until_s if turn.paced else None, is_back=is_back)
        except P2PError:
            self._tell(reference, wanted, TurnStep.DONE)
            raise
        if entry is not None:
            terms = terms_of(name._replace(turn=turn))
            self._finish(entry, terms, superseded, name if turn.paced and not is_back else None)

    def _refused(self, name: Name, turn: Turn) -> None:
        entry = name.entry
        is_off = turn.halted or turn.state in (SwitchState.RETURNING, SwitchState.FAILED)
        if is_off and entry is not None and entry.phase is Phase.SWITCHING and can_return(entry):
            self._return(entry)
        if turn.state in (SwitchState.SWITCHING, SwitchState.RETURNING):
            self._release(name.reference, turn)

    def _begin(
        self, name: Name, wanted: FileRecord, until_s: float | None, *, is_back: bool
    ) -> Entry | None:
        """Record the switch in the journal, move the link, and return the journal entry. None means
        that no command follows, or that the turn may have ended."""
        reference = name.reference
        if name.command is None:
            if self._is_leased(until_s):
                self._paths.switch(reference, wanted, back=is_back)
                self._tell(reference, wanted, TurnStep.DONE)
            return None
        before = name.entry
        if before is None:
            is_other = name.linked not in (None, wanted.content)
            before = Entry(reference, good=self._paths.record(reference) if is_other else None)
        entry = intent(before, wanted, is_paced=until_s is not None, last_good=name.turn.good)
        try:
            (self._note if is_back else self._journal.put)(reference, entry)
            if self._is_leased(until_s):
                self._paths.switch(reference, wanted, back=is_back)
                return entry
        except P2PError:
            if entry.is_paced or self._paths.current(reference) == name.linked:
                self._undo(name, entry)
            raise
        self._note(reference, name.entry)
        return None

    def _undo(self, before: Name, entry: Entry) -> None:
        """Put the link and the journal back to the version that the server runs, after a switch
        whose command never began."""
        reference, good = entry.reference, entry.good
        if good is not None and good.content == before.linked != self._paths.current(reference):
            with suppress(P2PError):
                self._paths.switch(reference, good, back=True)
        if before.linked == self._paths.current(reference):
            self._note(reference, before.entry)
        elif good is None:  # the link stays, and the server is as it was: without a version
            is_untouched = before.entry is None or before.entry.runs_good
            self._note(reference, entry._replace(phase=Phase.IDLE, runs_good=is_untouched))

    def _is_leased(self, until_s: float | None) -> bool:
        if until_s is None:
            return True
        left_s = min(until_s, self._heartbeat.registered_until_s) - self._scope.now_s()
        return left_s >= LEASE_LEFT_S

    def _finish(
        self, entry: Entry, terms: Terms, superseded: Cancel, before: Name | None = None
    ) -> None:
        """Run the switch command, record and report its result, and go back to the good version if
        it fails. ``before`` is the state to restore if the command cannot start."""
        reference, target = entry.reference, entry.target
        assert target is not None
        try:
            outcome = self._command(
                reference, target, entry.previous, superseded, terms, entry.is_return
            )
        except Closing:
            if self._scope.cancel.is_set():  # the next agent goes on, and keeps the turn
                raise
            self._on_event(f"{reference}: a rollback has ended the command for v{target.version}")
            if can_return(entry):
                self._return(entry)
            else:
                self._tell(reference, target, TurnStep.DONE)
            return
        except P2PError as error:
            has_begun = isinstance(error, Interrupted)
            if before is not None and not has_begun:
                self._undo(before, entry)
            self._tell(reference, target, TurnStep.DONE, interrupted=has_begun)
            raise
        entry, failure = after_command(entry, outcome), failure_in(outcome)
        self._note(reference, entry)
        if failure is None:
            self._tell(reference, target, TurnStep.DONE)
            remark = f"; {outcome}" if outcome else ""
            self._on_event(f"{reference}: switched to v{target.version}{remark}")
            return
        self._on_event(f"{reference}: the command for v{target.version} failed: {failure}")
        if entry.phase is Phase.RETURNING:
            self._return(entry)
        else:
            self._report(entry)

    def _command(
        self,
        reference: str,
        record: FileRecord,
        previous: bytes,
        cancel: Cancel,
        terms: Terms,
        is_return: bool,
    ) -> str | None:
        """Run the switch command for ``record``, and return its outcome as
        :meth:`SwitchCommands.run` does."""
        assert self._commands is not None
        paths = self._paths
        left = paths.path_of(previous) if previous else None
        about = record.published_at, record.publisher, record.meta, is_return, record, terms
        switch = Switch(reference, record.version, paths.path_of(record.content), left, *about)
        self._on_event(f"{reference}: starting the command for v{record.version}")
        outcome = self._commands.run(switch, cancel)
        if outcome is not None and cancel.is_set():
            raise Closing("the command was stopped")
        return outcome

    # -- back -------------------------------------------------------------------------------------

    def _return(self, entry: Entry) -> None:
        reference, good, target = entry.reference, entry.good, entry.target
        assert good is not None
        assert target is not None
        is_first = entry.phase is not Phase.STRANDED
        if entry.phase is Phase.SWITCHING:
            self._note(reference, entry := entry._replace(phase=Phase.RETURNING))
        if entry.failure and is_first:
            self._tell(reference, target, TurnStep.RETURNING, entry, ALARM_S)
        try:
            self._paths.switch(reference, good, back=True)
            outcome = self._command(
                reference, good, target.content, self._scope.cancel, Terms(), True
            )
        except P2PError as error:
            if is_first and not self._scope.cancel.is_set():
                why = entry.failure and _both(entry.failure, good, str(error))
                self._end(entry._replace(phase=Phase.STRANDED, failure=why))
            raise
        entry, failure = after_return(entry, outcome), failure_in(outcome)
        if failure is None:
            self._on_event(f"{reference}: returned to v{good.version}")
        else:
            self._on_event(f"{reference}: the return to v{good.version} failed: {failure}")
            if is_first:
                entry = entry._replace(failure=_both(entry.failure, good, failure))
        self._end(entry)

    def _recover(self, entry: Entry, superseded: Cancel) -> None:
        """Try again to go back to the good version, after that has failed. This needs no turn,
        because the trackers already count the host as down."""
        reference, good = entry.reference, entry.good
        assert good is not None
        left = b"" if entry.target is None else entry.target.content
        self._paths.switch(reference, good, back=True)
        try:
            outcome = self._command(reference, good, left, superseded, Terms(is_proved=True), True)
        except Closing:
            return
        if (failure := failure_in(outcome)) is None:
            self._note(reference, after_return(entry, outcome))
            self._on_event(f"{reference}: returned to v{good.version}")
        else:
            self._on_event(f"{reference}: the return to v{good.version} failed again: {failure}")

    def _end(self, entry: Entry) -> None:
        """Record and report the end of a switch back to the good version, which gives up the host's
        turn."""
        assert entry.target is not None
        self._note(entry.reference, entry)
        if entry.failure:
            self._report(entry)
        else:
            self._tell(entry.reference, entry.target, TurnStep.DONE)

    # -- the trackers and the journal -------------------------------------------------------------

    def _awaits_a_version(self, name: Name, entry: Entry) -> bool:
        """Return whether the reference is still placed but names no version, so that its journal
        entry must stay.

        That happens when a broken version is removed with its tag. The trackers then assign
        nothing, and the server keeps the good version while that is published.
        """
        good, trackers = entry.good, self._trackers
        if name.command is None or entry.phase is not Phase.IDLE or name.is_placed:
            return False
        if good is None or name.linked != good.content:
            return False
        try:
            placements = trackers.placements(good.name, deadline_s=CALL_S)
            if all(one.name != name.reference for one in placements):
                return False
            with suppress(NotFound):
                trackers.lookup(name.reference, deadline_s=CALL_S)
                return False  # it has a version, so it is placed only on other hosts
            return is_same(trackers.lookup(good.versioned, deadline_s=CALL_S), good)
        except P2PError as error:
            return not isinstance(error, Refused)

    def _report(self, entry: Entry, *, is_superseded: bool = False) -> None:
        assert entry.target is not None
        reply = self._tell(entry.reference, entry.target, TurnStep.FAILED, entry)
        if reply is not None or is_superseded:
            self._note(entry.reference, entry._replace(failure=""))

    def _release(self, reference: str, row: Turn) -> None:
        """Give up this host's turn, or its place in the queue.

        A failure is reported only if the trackers' reply shows an unfinished return. ``row`` may be
        stale, and a needless failure would halt the rollout.
        """
        found = self._tell(reference, row, TurnStep.DONE)
        if found is not None and found.state is SwitchState.RETURNING:
            self._tell(reference, found, TurnStep.FAILED)

    def _tell(
        self,
        reference: str,
        about: FileRecord | Turn,
        step: TurnStep,
        failed: Entry | None = None,
        deadline_s: float = CALL_S,
        *,
        interrupted: bool = False,
        lagging: bool = False,
    ) -> Turn | None:
        """Report one step of a switch to the trackers, and return their reply. None means that they
        did not answer; the journal or their next hint then causes a repeat."""
        good = failed.good if failed is not None and can_return(failed) else None
        running = self.running.of(reference, about if isinstance(about, FileRecord) else None)
        running = running.with_workers(seen := self._sight(reference))
        try:
            return self._agent_calls.report_turn(
                self._peer,
                self._heartbeat.run,
                reference,
                about.version,
                about.content,
                step,
                "" if failed is None else failed.failure,
                previous=0 if good is None else good.version,
                serial=next(self._serials),
                deadline_s=deadline_s,
                runs=running.version,
                down=running.is_down,
                interrupted=interrupted,
                no_command=not self._is_server(reference, seen),
                server=seen.report,
                lagging=lagging,
            )
        except P2PError as error:
            _log.info("cannot report the switch of %s to the trackers: %s", reference, error)
            return None

    def _sight(self, reference: str) -> Sight:
        return Sight() if self._witnesses is None else self._witnesses.sight(reference)

    def _is_server(self, reference: str, seen: Sight) -> bool:
        if seen.report.presence:
            return True
        if (entry := self._journal.get(reference)) is not None and entry.no_server:
            return False
        return self._commands is not None and self._commands.command_for(reference) is not None

    def _correct(self, name: Name) -> None:
        seen = self._sight(name.reference)
        running = self.running.of(name.reference, name.wanted).with_workers(seen)
        # Until a command has run, only the link says what runs, and that proves no version.
        is_explained = bool(seen.report.presence) and name.turn.proved is not None
        is_loaded = name.entry is not None and self._is_server(name.reference, seen)
        try:
            self._agent_calls.report_running(
                self._peer,
                self._heartbeat.run,
                name.reference,
                running.version,
                down=running.is_down,
                no_command=not (is_loaded or is_explained),
                server=seen.report,
                serial=next(self._serials),
                deadline_s=CALL_S,
            )
        except P2PError as error:  # the trackers' next hint causes another attempt
            _log.info("cannot tell the trackers what runs of %s: %s", name.reference, error)

    def _note(self, reference: str, entry: Entry | None) -> None:
        with suppress(LocalError):  # a later step saves it, and says why it cannot
            self._journal.put(reference, entry)


def _both(failure: str, good: FileRecord, of_return: str) -> str:
    """Join the reasons why a switch and the return from it failed, within the size limit of one
    message."""
    joint = f"; the return to v{good.version} failed too: "
    if failure == of_return:
        return failure
    first = failure or "the switch was interrupted"
    room = MESSAGE_BYTES_MAX - len(joint)
    second = _end_of(of_return, max(room // 2, room - len(first.encode())))
    return cut_message(_end_of(first, room - len(second.encode())) + joint + second)


def _end_of(text: str, bytes_max: int) -> str:
    data = text.encode(errors="replace")
    if len(data) <= bytes_max:
        return text
    return "..." + data[3 - bytes_max :].decode(errors="ignore")
