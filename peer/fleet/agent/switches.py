"""Starts the steps of the names that have a switch command or a paced placement.

Such a name cannot simply move its link. It needs a turn, and its command may run for minutes or
fail. So in each pass of the reconciler, :meth:`Switches.step` observes these names, lets
:mod:`peer.fleet.agent.switching` choose their steps, and runs :mod:`peer.fleet.agent.switch_steps`
as tasks.

Rules
-----
* A name runs one step at a time. A host asks for a turn only while the name's command is free.
* A step is repeated at once when the hint has changed, and otherwise after a pause.
* The heartbeat reports local faults as failures. It reports a failed command only below cluster
  version 5, where the trackers have no turns.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Container, Mapping
from concurrent.futures import Future
from copy import replace
from functools import partial
from typing import Final, NamedTuple

from peer.fleet.agent.assignments import Assigned
from peer.fleet.agent.causes import code_of
from peer.fleet.agent.heartbeat import RETRY_S
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.plan import LOCAL_RETRY_S, WRITES_MAX, Duty, Failure, failure_after
from peer.fleet.agent.switch_commands import SwitchCommands
from peer.fleet.agent.switch_steps import SwitchSteps
from peer.fleet.agent.switching import (
    Name,
    Step,
    Witnesses,
    has_failed,
    is_same,
    is_superseded,
    needs_turn,
    steps_for,
)
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.local.journal import Journal, Phase
from peer.tasks import Cancel, Scope
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.results import Turn
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.turns import SwitchState

START_S: Final = 2.0
"""A new agent waits this long for the trackers before it acts on its journal alone."""
FUTILE_S: Final = 10.0
"""A step pauses this long if it needs an operator to upgrade the cluster or end a placement."""


class Versions(NamedTuple):
    """Says how far the assigned versions have come. The first two fields hold marks of duties."""

    stored: Container[bytes] = ()
    """These versions are in the store, and their preparation has not failed."""
    prepared: Container[bytes] = ()
    """These versions are also durable, and have paths."""
    failing: Container[bytes] = ()
    """The contents whose task has failed, or whose fetch has no source."""


class _Attempt(NamedTuple):
    step: Step
    name: Name
    done: Future[None]
    superseded: Cancel

    @property
    def command(self) -> str | None:
        """Return the switch command that this step may run."""
        return self.name.command if self.step.switches else None


class _Pause(NamedTuple):
    """Delays the repetition of a step that has ended. ``name`` is the state that the step saw."""

    name: Name
    until_s: float
    fault: Failure | None = None


def _must_pause(step: Step, name: Name, pauses: Mapping[Step, _Pause], now_s: float) -> bool:
    lasting = {after: one for after, one in pauses.items() if now_s < one.until_s}
    if step is Step.RELEASE and (taken := lasting.get(Step.TAKE)) and taken.fault is None:
        has_place = name.turn.state is not SwitchState.QUEUED
        if has_place and is_same(name.turn, taken.name.wanted):
            return True  # that step has freed the place, and the hint lags behind
    if (pause := lasting.get(step)) is None:
        return False
    if pause.fault is None:
        return name == pause.name
    return step is not Step.TAKE or name.wanted == pause.name.wanted


class Switches:
    """Tracks the running steps and their pauses. Only the reconciler's loop may use it."""

    def __init__(
        self,
        scope: Scope,
        paths: PlacedPaths,
        journal: Journal,
        commands: SwitchCommands | None,
        steps: SwitchSteps,
        wakeups: Wakeups,
        on_event: Callable[[str], object],
        witnesses: Witnesses | None = None,
    ) -> None:
        self._witnesses = witnesses
        self.held = set[bytes]()
        """The assigned versions that are not ready because their links may move only with a turn,
        each as a :attr:`Duty.mark`."""
        self.reports = list[AgentReport]()
        self.is_idle = True
        """This is true while no step is running or left to do."""
        self._scope, self._paths, self._journal = scope, paths, journal
        self._commands, self._steps, self._on_event = commands, steps, on_event
        self._wakeups = wakeups
        self._running: dict[str, _Attempt] = {}
        self._pauses: dict[str, dict[Step, _Pause]] = {}
        self._recoveries: dict[str, Failure] = {}
        """This says, for each server that is down, when the agent repeats its return."""
        self._fetch_only = frozenset[str]()
        self._alone_at_s = scope.now_s() + START_S

    def contents(self) -> set[bytes]:
        """Return the contents that the journal and the workers need, which must stay in the
        store."""
        return self._journal.contents().union(self._witnesses.contents() if self._witnesses else ())

    def left_by(self, reference: str) -> set[bytes]:
        """Return the contents that a name runs or may return to until its switch has succeeded."""
        entry, linked = self._journal.get(reference), self._paths.current(reference)
        good = None if entry is None or entry.good is None else bytes(entry.good.content)
        return {content for content in (linked, good) if content is not None}

    def has_begun(self, duty: Duty) -> bool:
        """Return whether the switch to the version of a placed duty has begun, or has ended."""
        if self._command(duty.reference) is None:
            return self._paths.current(duty.reference) == duty.record.content
        if (entry := self._journal.get(duty.reference)) is None:
            return False
        return is_same(entry.target, duty.record) or is_same(entry.good, duty.record)

    def gave_up(self, duty: Duty) -> bool:
        """Return whether the last request for a turn found the duty's version stale, or met a local
        fault."""
        is_stale = is_same(self._steps.stale.get(duty.reference), duty.record)
        return is_stale or self._fault(Name(duty.reference, wanted=duty.record)) is not None

    def in_use(self) -> set[str]:
        """Return the references whose links a server needs, even if they are no longer placed."""
        switching = (name for name, one in self._running.items() if one.step.switches)
        return {*switching, *filter(self._command, self._journal.entries())}

    def collect(self, now_s: float) -> None:
        """Record the results of the steps that have ended."""
        for reference in [name for name, one in self._running.items() if one.done.done()]:
            step, name, done, _ = self._running.pop(reference)
            self._ended(step, name, done.exception(), now_s)

    def _ended(self, step: Step, name: Name, error: BaseException | None, now_s: float) -> None:
        if step is Step.RECOVER:
            last = self._recoveries.get(name.reference)
            self._recoveries[name.reference] = failure_after(last, "", now_s)
        pauses = self._pauses.setdefault(name.reference, {})
        if error is None or self._scope.cancel.is_set():
            pauses[step] = _Pause(name, now_s + (FUTILE_S if step is Step.FORGET else RETRY_S))
            return
        before = pauses[step].fault if step in pauses else None
        fault = failure_after(before, str(error), now_s, code_of(error))
        fault = replace(fault, retry_at_s=min(fault.retry_at_s, now_s + LOCAL_RETRY_S))
        if before is None or before.reason != fault.reason:
            self._on_event(f"{name.reference}: {error}")
        pauses[step] = _Pause(name, fault.retry_at_s, fault)

    def step(self, assigned: Assigned | None, versions: Versions, now_s: float) -> None:
        """Start the due steps, and update :attr:`held`, :attr:`reports` and :attr:`is_idle`."""
        self._fetch_only = assigned.fetch_only if assigned else frozenset()
        placed = (one for one in (assigned.duties if assigned else ()) if one.is_placed)
        duties = {one.reference: one for one in placed if one.reference not in self._fetch_only}
        references = {*self._journal.entries(), *self._journal.unsaved(), *self._running}
        references.update(assigned.turns if assigned else (), filter(self._command, duties))
        if assigned is not None:
            references |= assigned.behind - self._fetch_only
        self._pauses = {name: one for name, one in self._pauses.items() if name in references}
        self._recoveries = {name: o for name, o in self._recoveries.items() if name in references}
        self.held, self.reports, self.is_idle = set(), [], not self._running
        may_act = assigned is not None or now_s >= self._alone_at_s
        names = dict[str, Name]()
        # If names share a command, the one that has waited longest comes first.
        for reference in sorted(references, key=lambda one: (self._last_s(one), one)):
            duty = duties.get(reference)
            names[reference] = name = self._observe(reference, assigned, duty, versions, now_s)
            running = self._running.get(reference)
            if duty is not None and (needs_turn(name) or (running and running.step.switches)):
                self.held.add(duty.mark)
                self.reports += self._failure(name, bytes(duty.record.content))
            if running is not None and is_superseded(running.step, running.name, name):
                running.superseded.set()
            steps = steps_for(name) if running is None else []
            self.is_idle &= not steps and not name.has_fault
            if running is None and may_act:
                self._start(self._without_early_recovery(steps, reference, now_s), name, now_s)
        if self._witnesses is not None and assigned is not None:
            self._witnesses.follow(names)

    def _without_early_recovery(
        self, steps: list[Step], reference: str, now_s: float
    ) -> list[Step]:
        """Leave out the repetition of a failed return until its growing pause has ended."""
        if Step.RECOVER not in steps:
            self._recoveries.pop(reference, None)
            return steps
        pause = self._recoveries.setdefault(reference, failure_after(None, "", now_s))
        return [one for one in steps if one is not Step.RECOVER or now_s >= pause.retry_at_s]

    def _command(self, reference: str) -> str | None:
        if self._commands is None or reference in self._fetch_only:
            return None
        return self._commands.command_for(reference)

    def _last_s(self, reference: str) -> float:
        pauses = self._pauses.get(reference, {}).values()
        return max((one.until_s for one in pauses), default=-math.inf)

    def _observe(
        self,
        reference: str,
        assigned: Assigned | None,
        duty: Duty | None,
        versions: Versions,
        now_s: float,
    ) -> Name:
        name = Name(
            reference,
            self._command(reference),
            self._journal.get(reference),
            self._paths.current(reference),
            is_saved=reference not in self._journal.unsaved(),
        )
        if self._witnesses is not None and name.command is not None:
            name = name._replace(workers=self._witnesses.sight(reference))
        if assigned is not None:
            turn = assigned.turns.get(reference, Turn())
            if not turn.may_ask:
                turn = replace(turn, asks=0)  # else each refused ask would cause the next one
            name = name._replace(
                is_placed=reference in assigned.placed,
                turn=turn,
                is_lagging=reference in assigned.lagging,
                is_behind=reference in assigned.behind,
            )
        if duty is not None and not duty.refusal:
            name = name._replace(
                wanted=duty.record,
                is_stored=duty.mark in versions.stored,
                is_prepared=duty.mark in versions.prepared,
            )
            is_over = name.is_prepared or duty.record.content in versions.failing
            name = name._replace(is_coming=not is_over)
        if name.turn.paced or name.turn.runs is not None or name.turn.proved or name.is_behind:
            running = self._steps.running.of(reference, name.wanted)
            name = name._replace(running=running.with_workers(name.workers))
        fault = self._fault(name)
        return name._replace(has_fault=fault is not None and now_s < fault.retry_at_s)

    def _fault(self, name: Name) -> Failure | None:
        """Return the local fault that ended the last attempt to switch to the wanted version."""
        pauses = self._pauses.get(name.reference, {})
        tried = [pauses[step] for step in (Step.TAKE, Step.RESUME) if step in pauses]
        last = max(tried, key=lambda one: one.until_s, default=None)
        return last.fault if last is not None and last.name.wanted == name.wanted else None

    def _failure(self, name: Name, content: bytes) -> list[AgentReport]:
        if name.entry is not None and has_failed(name):
            return []  # the report of its turn has the failure
        is_switching = name.entry is not None and name.entry.phase is Phase.SWITCHING
        fault = None if is_switching and name.reference in self._running else self._fault(name)
        return [] if fault is None else [fault.report(content)]

    def _start(self, steps: list[Step], name: Name, now_s: float) -> None:
        pauses = self._pauses.get(name.reference, {})
        busy = [one.command for one in self._running.values()]
        for step in steps:
            command = name.command if step.switches else None
            is_free = busy.count(command) < (WRITES_MAX if command is None else 1)
            if not is_free or _must_pause(step, name, pauses, now_s):
                continue
            superseded = Cancel(self._scope.cancel)
            try:
                work = partial(self._steps.run, step, name, superseded)
                done = self._scope.spawn("agent-switch", work)
            except P2PError as error:
                self._ended(step, name, error, now_s)
            else:
                self._running[name.reference] = _Attempt(step, name, done, superseded)
                done.add_done_callback(lambda _: self._wakeups.reconciler.set())
            return
