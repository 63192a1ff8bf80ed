"""Runs the real steps of an agent, and stops them at each call to the trackers and each command.

A step is blocking code, whose stack cannot be copied. So a state remembers how the step began and
the answers that it has got. To go on, the step runs again with one more answer. Its journal and its
link are in memory, and never fail.
"""

from __future__ import annotations

from collections.abc import Iterator
from copy import replace
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from peer.fleet.agent.switch_steps import SwitchSteps
from peer.fleet.agent.switching import Name, Step, is_superseded, needs_turn, steps_for
from peer.fleet.store.local.journal import Entry
from peer.following.version_choice import Course, Seen, next_course
from peer.tasks import Cancel
from peer.tasks.scope import Closing
from tests.sim.fleet.model.trackers import NAME, Write, write_of
from tracker_raft.errors import OutcomeUnknown
from tracker_raft.fleet.client.results import Assignment
from tracker_raft.protocol.records import FileRecord

LOST: Final = "lost"
"""The answer to a call that has got no reply."""
ENDED: Final = "ended"
"""The answer to a command that a rollback has ended."""


class Work(NamedTuple):
    """A step that has begun."""

    step: Step
    name: Name
    answers: tuple[Any, ...] = ()


class Known(dict[object, "Agent"]):
    """The states of agents that one search has met."""

    def __init__(self, *, has_releases: bool) -> None:
        self.has_releases = has_releases


class Taken(NamedTuple):
    """The version that a slow host works on. The other hosts fetch each version at once."""

    course: Course
    record: FileRecord
    is_fetched: bool = False


class _Stopped(BaseException):
    """The step waits for an answer that it has not got yet."""


class _Host:
    """Stands in for the journal, the link, the command and the trackers of one run of a step."""

    def __init__(self, agent: Agent, answers: tuple[Any, ...] = ()) -> None:
        self.entry, self.link, self._is_server = agent.entry, agent.link, agent.is_server
        self.waits_for: Write | int | None = None
        self._answers = iter(answers)
        scope = SimpleNamespace(cancel=Cancel(), now_s=lambda: 0.0)
        heartbeat = SimpleNamespace(run=1, registered_until_s=60.0)
        self.steps = SwitchSteps(scope, "peer", self, heartbeat, self, self, self, lambda _: None)
        self.steps.has_releases = agent.has_releases

    def _answer(self, question: Write | int) -> Any:
        for answer in self._answers:
            return answer
        self.waits_for = question
        raise _Stopped

    def call(self, operation: Any, **_: object) -> SimpleNamespace:
        reply = self._answer(
            tuple(o for o in write_of(operation) if o[0] not in ("peer", "serial"))
        )
        if reply == LOST:
            raise OutcomeUnknown("no reply")
        return SimpleNamespace(body=reply)

    def run(self, switch: Any, _cancel: Cancel) -> str | None:
        if (failure := self._answer(switch.version)) == ENDED:
            raise Closing("the command was stopped")
        return failure

    def command_for(self, _reference: str) -> str | None:
        return "load" if self._is_server else None

    def get(self, _reference: str) -> Entry | None:
        return self.entry

    def put(self, _reference: str, entry: Entry | None) -> None:
        self.entry = entry

    def switch(self, _reference: str, record: FileRecord, **_: object) -> None:
        self.link = record

    def current(self, _reference: str) -> bytes | None:
        return None if self.link is None else self.link.content

    def record(self, _reference: str) -> FileRecord | None:
        return self.link

    def path_of(self, content: bytes) -> str:
        return content.hex()


class Agent:
    """One state of an agent with its disk, on any host. Equal states are one object."""

    def __init__(
        self,
        known: Known,
        is_server: bool,
        entry: Entry | None = None,
        link: FileRecord | None = None,
        work: Work | None = None,
        waits_for: Write | int | None = None,
        stale: int = 0,
    ) -> None:
        self.has_releases = known.has_releases
        self.stale = stale
        """The trackers have called this version stale; 0: none."""
        self.is_server, self.entry, self.link, self.work = is_server, entry, link, work
        self.loads = waits_for if isinstance(waits_for, int) else 0
        """The version for which its command runs; 0: none does."""
        self.call = waits_for if isinstance(waits_for, tuple) else None
        """What it is about to tell the trackers."""
        self.number = len(known)
        self._known = known
        self._next: dict[object, Any] = {}

    @classmethod
    def new(cls, known: Known, *, is_server: bool) -> Agent:
        """Return an agent with an empty disk."""
        return cls(known, is_server).killed()

    def _become(
        self,
        entry: Entry | None,
        link: FileRecord | None,
        work: Work | None = None,
        waits_for: Write | int | None = None,
        stale: int = 0,
    ) -> Agent:
        # What a step has read earlier is in the journal by now, or in what it waits for.
        key = self.is_server, entry, link, waits_for, stale, work and (work.step, work.name.wanted)
        if key not in self._known:
            self._known[key] = Agent(
                self._known, self.is_server, entry, link, work, waits_for, stale
            )
        return self._known[key]

    def with_empty_disk(self) -> Agent:
        return self._become(None, None)

    def killed(self) -> Agent:
        if "killed" not in self._next:
            self._next["killed"] = self._become(self.entry, self.link)
        return self._next["killed"]

    def _run(self, work: Work, began: Agent) -> Agent:
        host = _Host(began, work.answers)
        try:
            host.steps.run(work.step, work.name, Cancel())
        except _Stopped:
            found = self._become(host.entry, host.link, work, host.waits_for)
            found._next.setdefault("began", began)
            return found
        stale = host.steps.stale.get(NAME)
        return self._become(host.entry, host.link, stale=stale.version if stale else 0)

    def answered(self, answer: Any) -> Agent:
        """Return the state after the reply to its call, or the result of its command."""
        key = tuple(answer["turn"].items()) if isinstance(answer, dict) else answer
        if ("answer", key) not in self._next:
            work = self.work._replace(answers=(*self.work.answers, answer))
            self._next["answer", key] = self._run(work, self._next["began"])
        return self._next["answer", key]

    def _observe(self, assignment: Assignment, taken: Taken | None) -> Name:
        """Return what ``Switches`` sees of the reference."""
        host = _Host(self)
        runs_none = host.steps.running.runs_none(NAME)
        wanted = assignment.fallback if assignment.fallback and runs_none else assignment.record
        name = Name(
            NAME,
            host.command_for(NAME),
            self.entry,
            host.current(NAME),
            is_placed=True,
            wanted=wanted,
            is_stored=True,
            is_prepared=True,
            turn=replace(assignment.turn, asks=0),
        )
        if taken is not None:
            name = name._replace(
                wanted=taken.record,
                is_stored=taken.is_fetched,
                is_prepared=taken.is_fetched,
                is_lagging=taken.course.is_lagging,
                is_behind=taken.record != wanted,
            )
        if name.turn.paced or name.turn.runs is not None or name.is_behind:
            name = name._replace(running=host.steps.running.of(NAME, name.wanted))
        return name

    def has_begun(self, record: FileRecord) -> bool:
        return self.entry is not None and record in (self.entry.target, self.entry.good)

    def taking(self, before: Taken, assignment: Assignment, *, is_newest_here: bool) -> Taken:
        """Return what a slow server works on next, as ``Courses`` does."""
        newest, record = assignment.record, before.record
        is_stale = self.stale == record.version
        seen = Seen(
            newest.version, assignment.turn.floor, self.has_begun(record), is_stale, is_newest_here
        )
        course = next_course(before.course if self.has_releases else None, seen)
        if course.taken == record.version:
            return before._replace(course=course)
        return Taken(course, newest, is_newest_here)

    def choices(self, assignment: Assignment, view: int, taken: Taken | None) -> Choices:
        """Return what it can do with an assignment. Equal assignments have the same ``view``."""
        if (key := (view, taken)) not in self._next:
            name = self._observe(assignment, taken)
            if self.work is not None:
                must_end = is_superseded(self.work.step, self.work.name, name)
                self._next[key] = Choices(must_end=bool(self.loads) and must_end)
            else:
                ready = None if needs_turn(name) else name.wanted
                self._next[key] = Choices(tuple(self._begun(name)), ready)
        return self._next[key]

    def _begun(self, name: Name) -> Iterator[Agent]:
        """Any step may run, because those before it may pause."""
        for step in steps_for(name):
            yield self._run(Work(step, name), self)
        if not needs_turn(name) and name.linked != name.wanted.content:
            yield self._become(self.entry, name.wanted)


class Choices(NamedTuple):
    begun: tuple[Agent, ...] = ()
    """The states after each step that it may begin."""
    ready: FileRecord | None = None
    """The version that needs no turn, and is ready once the link leads to it."""
    must_end: bool = False
    """Its command is superseded."""
