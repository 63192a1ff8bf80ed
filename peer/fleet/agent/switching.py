"""Decides the next steps of a name that has a switch command or a paced placement. Pure.

Rules
-----
* A switch begins only with a turn that the trackers have granted. Their hint only says when to ask.
* A return needs no turn. Nor does an interrupted switch that is not paced.
* The trackers say when a failed version is tried again. The journal remembers the failure until
  they have recorded it.
* A host gives up a row that it cannot use now, because other hosts wait behind it. But it keeps its
  turn until its server is back, if it can.
* A lagging host keeps its place in the queue when it turns to a newer version that is here.
* Under a limit, a host whose return has failed repeats it, and a rollback ends a running command.
* A host without a server does not keep a version that has halted, because a server may arrive.
* If the first workers find a version that is unproved, undone or stale, their host goes to the last
  proved one, and then takes a turn. While its workers are unknown, it asks only for a rollback.
* Between switches, the journal follows what the workers show. A server that goes down runs its
  command again, so that the trackers learn why.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, Flag, auto
from typing import NamedTuple, Protocol

from peer.fleet.agent.switch_commands import NO_SERVER, Evidence, Sight, Terms
from peer.fleet.store.local.journal import Entry, Phase
from tracker_raft.fleet.client.results import Turn
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.records import FileRecord


class Step(Enum):
    TAKE = auto()
    """Ask for a turn, and switch if it is granted."""
    RESUME = auto()
    """Run an interrupted switch again, without a turn."""
    RETURN = auto()
    """Go back to the good version."""
    RECOVER = auto()
    """Run the command for the good version again, after a return has failed."""
    RETRACT = auto()
    """Count as running nothing, so that the trackers assign the last good version."""
    NOTE = auto()
    """Record what the workers show, and tell the trackers."""
    CORRECT = auto()
    """Tell the trackers what this host runs, because their hint shows something else."""
    REPORT = auto()
    """Tell the trackers of the failure in the journal."""
    RELEASE = auto()
    """Give up the turn, or the place in the queue, that the trackers show for this host."""
    SAVE = auto()
    """Write a journal entry again that the disk has refused."""
    FORGET = auto()
    """Remove the journal entry, unless its reference is still placed and only lacks a version."""

    @property
    def switches(self) -> bool:
        """Whether this step may move the link and run the switch command."""
        return self in (Step.TAKE, Step.RESUME, Step.RETURN, Step.RECOVER)


class Running(NamedTuple):
    """The state of the server of one reference."""

    version: int = 0
    """The version that the server runs, or ran before it went down. 0 means none."""
    is_down: bool = False
    """Whether the server's last switch command has failed or has not ended."""

    def with_workers(self, seen: Sight) -> Running:
        """An absent server is down only if a switch has caused that."""
        is_there = seen.report.presence != Presence.ABSENT
        return Running(self.version, seen.is_lost or (self.is_down and is_there))


class Start(Flag):
    """What the first worker of a host may wait for, instead of loading the host's version."""

    AT_ONCE = 0
    WITH_PROVED = auto()
    WITH_FIX = auto()
    """Another version is ready, in case the host's version crashes."""


class Name(NamedTuple):
    """The state of one placed reference on this host, from which its next steps are chosen."""

    reference: str
    command: str | None = None
    entry: Entry | None = None
    linked: bytes | None = None
    """The content that the reference's link leads to."""
    is_placed: bool | None = None
    """Whether the reference is placed on this host. None means that the trackers have not answered
    yet."""
    wanted: FileRecord | None = None
    """The assigned version, if this host accepts it."""
    is_stored: bool = False
    """The wanted version is here, and nothing has kept it from being prepared."""
    is_prepared: bool = False
    """The wanted version is durable, and has its path."""
    turn: Turn = Turn()
    """The trackers' hint about this host's turn to switch. It may be stale."""
    has_fault: bool = False
    """Whether the host still pauses after a local fault that ended its last attempt to switch."""
    is_saved: bool = True
    running: Running = Running()
    is_lagging: bool = False
    """The host wants its version even if another supersedes it
    (:mod:`peer.following.version_choice`)."""
    is_behind: bool = False
    """Another version has superseded the wanted one."""
    workers: Sight = Sight()
    is_coming: bool = False
    """The wanted version is being fetched or prepared, and that has not failed."""

    def __repr__(self) -> str:
        return f"<Name {self.reference} entry={self.entry} wanted={self.wanted}>"


class Witnesses(Protocol):
    """The interface to the workers of a host, whose verdicts count whenever they arrive."""

    def sight(self, reference: str) -> Sight: ...

    def follow(self, names: Mapping[str, Name]) -> None:
        """Take the state of the references, once the trackers have answered."""

    def contents(self) -> set[bytes]:
        """Return the contents that they use, which must stay in the store."""


def is_same(one: FileRecord | Turn | None, other: FileRecord | None) -> bool:
    """Return whether both arguments have the same version number and content."""
    if one is None or other is None:
        return False
    return (one.version, one.content) == (other.version, other.content)


def needs_turn(name: Name) -> bool:
    """Return whether the host needs the trackers' permission to switch to the wanted version. If
    not, the link may simply be set, and the name is then ready."""
    if name.wanted is None:
        return False
    if name.command is None:
        return name.turn.paced and name.linked != name.wanted.content
    entry = name.entry
    runs_it = entry is not None and entry.runs_good and is_same(entry.good, name.wanted)
    return not runs_it or _is_obsolete(name)


def has_failed(name: Name) -> bool:
    """Whether the wanted version has failed here, and only the journal knows it."""
    entry = name.entry
    return entry is not None and bool(entry.failure) and is_same(entry.target, name.wanted)


def can_return(entry: Entry) -> bool:
    return entry.good is not None and not is_same(entry.good, entry.target)


def is_untried(name: Name) -> bool:
    """Whether the host has linked the wanted version without a server, and servers have proved only
    another one."""
    proved = name.turn.proved
    return (
        _only_links(name)
        and name.wanted is not None
        and proved not in (None, 0, name.wanted.version)
    )


def _only_links(name: Name) -> bool:
    entry = name.entry or Entry(name.reference)
    return entry.no_server and entry.phase is Phase.IDLE and is_same(entry.good, name.wanted)


def steps_for(name: Name) -> list[Step]:
    """Return the steps that are left for ``name``, the most urgent first. If one must pause, the
    next one may run."""
    entry = name.entry or Entry(name.reference)
    if _is_obsolete(name):
        return [Step.FORGET, *_release(name)]
    if entry.phase is Phase.RETURNING:
        return [Step.RETURN]
    if _must_retract(name, entry):
        return [Step.RETRACT]
    if name.entry is not None and with_evidence(entry, name.workers.evidence) != entry:
        return [Step.NOTE]
    steps = list[Step]()
    if entry.failure and name.is_placed:
        steps.append(Step.REPORT)
    if entry.phase is Phase.SWITCHING and (step := _after_interruption(name, entry)):
        steps += [step, *(_release(name) if name.has_fault else ())]
    elif not _wants_turn(name) or _has_useless_row(name):
        steps += () if entry.failure else _release(name)
    elif name.is_prepared and _may_ask(name, entry):
        steps.append(Step.TAKE)
    if _is_misrecorded(name):
        steps.append(Step.CORRECT)
    if entry.phase is Phase.STRANDED:
        steps.append(Step.RETURN)
    elif _must_recover(name, entry):
        steps.append(Step.RECOVER)
    return steps if name.is_saved else [*steps, Step.SAVE]


def with_evidence(entry: Entry, evidence: Evidence | None) -> Entry:
    """Return the entry as the workers show it, unless a switch or its report is under way."""
    if evidence is None or entry.phase is not Phase.IDLE or entry.failure:
        return entry
    if evidence is Evidence.RETIRED:
        return entry._replace(runs_good=True, no_server=True)
    if evidence is Evidence.ABSENT:
        return entry._replace(runs_good=True)
    if entry.good is None:
        return entry
    return entry._replace(runs_good=evidence is Evidence.SERVES, no_server=False)


def _has_turn(name: Name) -> bool:
    return name.turn.state in (SwitchState.SWITCHING, SwitchState.RETURNING)


def _has_useless_row(name: Name) -> bool:
    keeps_place = name.is_lagging and name.turn.state is SwitchState.QUEUED
    return bool(_release(name)) and not is_same(name.turn, name.wanted) and not keeps_place


def _is_misrecorded(name: Name) -> bool:
    """Return whether the trackers are wrong about what this host runs, and need a correction.

    During a turn they keep what they knew before it. If they do not record the running version,
    they go by ready marks, which cannot show a superseded version.
    """
    turn, seen = name.turn, name.workers
    is_news = turn.server.presence != seen.report.presence or not seen.is_unknown
    if turn.proved is not None and turn.server != seen.report and is_news:
        return not _has_turn(name)
    if turn.runs is None:
        return name.is_behind and bool(name.running.version) and not _has_turn(name)
    return not _has_turn(name) and (turn.runs, turn.down) != name.running


def _must_recover(name: Name, entry: Entry) -> bool:
    """Return whether the server is down, and the host must run the command for its good version
    again. If that version is also the wanted one, the trackers say when to try it."""
    is_down = entry.phase is Phase.IDLE and entry.good is not None and not entry.runs_good
    is_counted = name.turn.paced and name.turn.runs is not None
    return is_down and is_counted and not is_same(entry.good, name.wanted)


def _must_retract(name: Name, entry: Entry) -> bool:
    """Return whether this host has no server, and has linked a version whose rollout has since
    halted or is retried. Or its first workers wait for a proved version, or their crash loop has
    caused the halt."""
    presence = name.workers.report.presence
    is_calm = entry.phase is Phase.IDLE and not entry.failure
    if presence == Presence.WAITING:
        return is_calm and bool(name.running.version or entry.good)
    if presence == Presence.CRASHING and name.turn.undone:
        return (
            is_calm and is_same(entry.good, name.wanted) and name.turn.runs == name.running.version
        )
    return _only_links(name) and name.turn.halted


def start_for(name: Name, running: FileRecord | None, *, is_bare: bool) -> Start:
    """Choose what the first worker may wait for, on a host that has the version ``running``."""
    entry, turn, proved = name.entry, name.turn, name.turn.proved or 0
    has_fix = name.is_prepared and not is_same(name.wanted, running)
    start = Start.WITH_FIX if has_fix else Start.AT_ONCE
    if name.wanted is None or (entry is not None and not entry.runs_good):
        return start
    if running is None or (entry is not None and entry.good is None):
        is_unfit = bool(proved)
    else:
        only_links = bool(proved) if entry is None else entry.no_server
        is_undone = is_bare and turn.undone and turn.runs in (None, running.version)
        tried = running if entry is None else entry.target or running
        is_stale = is_bare and max(running.version, tried.version) < proved  # it missed a release
        is_unfit = is_undone or is_stale or (only_links and running.version > proved)
    return start | Start.WITH_PROVED if is_unfit else start


def terms_of(name: Name) -> Terms:
    """Return what the trackers ask of the switch to the wanted version."""
    turn, version = name.turn, name.wanted.version if name.wanted else -1
    if turn.proved is None:
        is_proved = is_back = goes_back(name)
    else:
        is_proved = version == turn.proved
        has_its_files = name.wanted is not None and name.linked == name.wanted.content
        is_republished = has_its_files and 0 < name.running.version < version
        is_back = is_proved and (turn.undone or is_republished or version < name.running.version)
    is_absent = turn.server.presence == Presence.ABSENT
    return Terms(turn.paced, turn.soak_s, is_proved, is_back, may_be_empty=is_absent)


def retracted(entry: Entry) -> Entry:
    """Return the entry of a host whose link stays, although it counts as running nothing."""
    return Entry(entry.reference, runs_good=True, target=entry.good, no_server=True)


def goes_back(name: Name) -> bool:
    """Return whether switching to the wanted version is a rollback in a paced placement."""
    wanted, entry = name.wanted, name.entry or Entry(name.reference)
    if wanted is None or not name.turn.paced:
        return False
    good = entry.good
    if name.turn.back or (good and (good.content, good.meta) == (wanted.content, wanted.meta)):
        return True
    loading = entry.target.version if entry.target and entry.phase is Phase.SWITCHING else 0
    return wanted.version < (loading or name.running.version)


def is_superseded(step: Step, began: Name, name: Name) -> bool:
    """Return whether a change of the wanted version must end the command of a running step.
    ``began`` is the state when the step began, and ``name`` is the state now."""
    wanted, entry = name.wanted, name.entry
    if wanted is None or entry is None or is_same(began.wanted, wanted):
        return False
    if step is Step.RECOVER:  # the server is down already, and the new version may mend it
        return name.is_prepared and not is_same(entry.good, wanted)
    loads_other = entry.target is not None and entry.target.content != wanted.content
    may_soak = bool(name.turn.soak_s or name.workers.report.presence)
    is_back = goes_back(name) or (may_soak and wanted.version == name.turn.proved)
    return entry.phase is Phase.SWITCHING and loads_other and is_back


def _is_obsolete(name: Name) -> bool:
    """Return whether the name's journal entry is obsolete, because its command, placement or link
    is gone."""
    if (entry := name.entry) is None:
        return False
    if name.command is None or (name.is_placed is False and entry.phase is not Phase.RETURNING):
        return True
    known = {one.content for one in (entry.good, entry.target) if one is not None}
    return entry.phase is Phase.IDLE and name.linked is not None and name.linked not in known


def _after_interruption(name: Name, entry: Entry) -> Step | None:
    """Choose whether an interrupted switch resumes or goes back. None means that the host waits for
    a turn."""
    if name.is_placed is None:
        return None if entry.is_paced else Step.RESUME
    if not is_same(entry.target, name.wanted):
        # The new version may never come, and may need the room of this one. And to ask for it, the
        # host would have to give up its turn while its server is down.
        must_return = not name.is_stored or (name.turn.paced and _has_turn(name))
        return Step.RETURN if can_return(entry) and must_return else None
    is_free = not name.turn.paced and name.turn.state in (None, SwitchState.SWITCHING)
    return Step.RESUME if is_free and name.is_prepared else None


def _wants_turn(name: Name) -> bool:
    return needs_turn(name) and name.is_stored and not name.has_fault and not has_failed(name)


def _may_ask(name: Name, entry: Entry) -> bool:
    """Return whether the host should ask the trackers for a turn now. A hint that it has one
    already may be stale, so it asks then too."""
    if entry.phase is Phase.SWITCHING and can_return(entry):
        return True  # only a reply tells it of a halt
    if not (_has_turn(name) or _are_workers_ready(name, entry)):
        return False
    waits = name.turn.state in (SwitchState.QUEUED, SwitchState.FAILED)
    return name.turn.may_ask or not waits or not is_same(name.turn, name.wanted)


def _are_workers_ready(name: Name, entry: Entry) -> bool:
    """Whether the workers, or their absence, allow a turn for the wanted version."""
    presence, terms = name.workers.report.presence, terms_of(name)
    if presence == Presence.WAITING and name.turn.proved:
        return terms.is_proved
    if presence == Presence.CRASHING:
        return not name.workers.is_unknown or terms.is_back or is_same(entry.good, name.wanted)
    is_other = name.wanted is not None and name.linked != name.wanted.content
    return terms.is_back or not (name.workers.is_unknown or (name.workers.is_loading and is_other))


def _release(name: Name) -> list[Step]:
    return [] if name.turn.state in (None, SwitchState.FAILED) else [Step.RELEASE]


def intent(before: Entry, target: FileRecord, *, is_paced: bool, last_good: bytes = b"") -> Entry:
    """Build the journal entry with which a switch to ``target`` begins. ``last_good`` is the
    content of the last good version (:attr:`Turn.good`)."""
    is_return = False
    if before.good is None:
        previous = b""
        if before.is_return and is_same(before.target, target):  # it is tried again
            previous, is_return = before.previous, True
        elif before.no_server and before.target is not None and target.content == last_good:
            previous, is_return = before.target.content, True  # it has retracted that version
    elif not is_same(before.good, target):
        previous = before.good.content
    elif before.target is not None and not is_same(before.target, target):
        previous = before.target.content
    else:
        previous = before.previous
    entry = Entry(before.reference, Phase.SWITCHING, before.good, False, target, previous, is_paced)
    return entry._replace(is_return=is_return)


def failure_in(outcome: str | None) -> str | None:
    """Return why a command has failed, or None if it has not."""
    return None if outcome == NO_SERVER else outcome


def after_return(entry: Entry, outcome: str | None) -> Entry:
    """Return the entry once the command for the good version has ended."""
    runs_good = failure_in(outcome) is None
    return entry._replace(phase=Phase.IDLE, runs_good=runs_good, no_server=outcome == NO_SERVER)


def after_command(entry: Entry, outcome: str | None) -> Entry:
    """Return the journal entry that follows from the ``outcome`` of the switch command."""
    if (failure := failure_in(outcome)) is None:
        return Entry(entry.reference, good=entry.target, runs_good=True, no_server=bool(outcome))
    phase = Phase.RETURNING if can_return(entry) else Phase.IDLE
    return entry._replace(phase=phase, failure=failure)
