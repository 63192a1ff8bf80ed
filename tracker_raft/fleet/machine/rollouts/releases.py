"""The history of the releases of one reference, and the ways back that follow from it. Pure.

A history is a tuple of rows, the oldest first. Each function returns the next one.

Rules
-----
* Two releases are *alike* if they have the same files and metadata, whatever their numbers.
* A *way back* is a complete release, unless a later one that is alike has halted or was undone.
  The newest way back is the last good version. An undo only goes there, so it never goes forward.
* A release that is alike to a way back *goes back*, and undoes the releases between them. That
  holds at once for the two newest ways back. An older one may no longer work on today's servers, so
  it is rolled out like a new version, and undoes the complete releases only when it completes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from hashlib import blake2b
from typing import Any, Final, NamedTuple

from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.fleet.protocol.releases import RELEASES_KEPT, ReleaseState
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.table import Row
from tracker_raft.protocol.fields import LABEL_BYTES_MAX, check_text, split_reference
from tracker_raft.protocol.signatures import check_signature

IN_PROGRESS: Final = ReleaseState.IN_PROGRESS.value
COMPLETE: Final = ReleaseState.COMPLETE.value
HALTED: Final = ReleaseState.HALTED.value
SUPERSEDED: Final = ReleaseState.SUPERSEDED.value
UNDONE: Final = ReleaseState.UNDONE.value
WAYS_BACK_KEPT: Final = 4
"""The number of complete releases that a full history keeps as undo targets, however many releases
follow them."""
_LIKENESS_BYTES: Final = 16


class ReleaseRow(NamedTuple):
    """A row of ``releases``: one period in which a reference named one version."""

    name: str
    number: int = 0
    version: int = 0
    content: bytes = b""
    likeness: bytes = b""
    """A hash of the content and the metadata."""
    pointer: bytes = b""
    """The signed statement that the reference named this version, or empty if there was none."""
    state: str = IN_PROGRESS
    time_ms: int = 0
    """The time at which the release began, by the leader's clock. It is 0 for a release from before
    cluster version 7."""
    by: str = ""
    is_back: bool = False
    is_proven: bool = False
    """Whether a switch command has succeeded on this release."""
    host: str = ""
    """The first host whose switch has failed, and ``message`` says why."""
    message: str = ""
    floor: int = 0
    """The highest superseded version that lagging hosts may no longer take. As for the next two
    fields, only the newest release's value counts."""
    awaits_ms: int = 0
    """The time until which an otherwise complete release waits for servers whose agents may be
    restarting."""
    lacks_proof: bool = False
    """Whether the release only waits for a switch command to succeed, while no host with one is
    live or restarting."""
    was_complete: bool = False
    """Whether the release had completed before it was undone, or before its first server came."""

    @property
    def is_given_up(self) -> bool:
        return self.state in (HALTED, UNDONE)

    def shown(self) -> dict[str, Any]:
        """Return the row as the reply to ``releases`` has it."""
        more = {"time_ms": self.time_ms, "by": self.by, "back": self.is_back}
        more |= {"proven": self.is_proven, "host": self.host, "message": self.message}
        more["was_complete"] = self.was_complete
        always = {"number": self.number, "version": self.version, "state": self.state}
        return always | {key: value for key, value in more.items() if value}


History = tuple[ReleaseRow, ...]


def likeness_of(content: bytes, meta: str) -> bytes:
    return blake2b(content + meta.encode(), digest_size=_LIKENESS_BYTES).digest()


def ways_back(history: History) -> Iterator[ReleaseRow]:
    """Yield the complete releases that an undo may return to, newest first. Several may have the
    same files and metadata."""
    given_up = set[bytes]()
    for one in reversed(history):
        if one.is_given_up:
            given_up.add(one.likeness)
        elif one.state == COMPLETE and one.likeness not in given_up:
            yield one


def ended(history: History) -> History:
    """Return the history after the reference has ceased to name its newest release's version."""
    if not history:
        return history
    last = history[-1]._replace(awaits_ms=0, lacks_proof=False)
    if last.state == IN_PROGRESS:
        last = _good_again(last._replace(state=SUPERSEDED))
    return *history[:-1], last


def begun(history: History, new: ReleaseRow, near: Iterable[ReleaseRow]) -> History:
    """Add a release. ``near`` holds the last good release and the one before."""
    if not history:
        return (new._replace(number=1),)
    history = ended(history)
    last, alike = history[-1], [one for one in history if one.likeness == new.likeness]
    is_back = any(one.likeness == new.likeness for one in ways_back(history))
    is_back &= last.likeness != new.likeness or last.is_back
    is_lower = is_back or new.version < last.version
    new = new._replace(
        number=last.number + 1,
        is_back=is_back,
        is_proven=any(one.is_proven for one in alike),
        floor=max(last.floor, *(one.version for one in history)) if is_lower else last.floor,
    )
    if is_back and last.state != COMPLETE and last.likeness != new.likeness:
        history = *history[:-1], last._replace(state=UNDONE)
    if is_back and any(one.likeness == new.likeness for one in near):
        history = _undone_since(history, new)
    return _bounded((*history, new))


def completed(history: History, pointer: bytes) -> History:
    """Return the history with its newest release marked complete, because all hosts run it."""
    earlier, last = history[:-1], history[-1]
    if last.is_back:
        earlier = _undone_since(earlier, last)
    last = last._replace(state=COMPLETE, pointer=pointer, host="", message="")
    return *earlier, last._replace(awaits_ms=0, lacks_proof=False, was_complete=False)


def proven(history: History, version: int) -> History:
    """Return the history with a record that a switch command has succeeded on ``version``."""
    alike = {one.likeness for one in history if one.version == version and not one.is_proven}
    return tuple(
        _good_again(one._replace(is_proven=True)) if one.likeness in alike else one
        for one in history
    )


def _good_again(release: ReleaseRow) -> ReleaseRow:
    """Complete a superseded release that only lacked a server's proof, if it has that now and no
    host has failed on it."""
    if release.state == SUPERSEDED and release.was_complete and release.is_proven:
        return release if release.host else release._replace(state=COMPLETE, was_complete=False)
    return release


def overtaken(history: History) -> Iterator[ReleaseRow]:
    """Yield the superseded releases since the last complete one that may still become good, newest
    first."""
    for one in reversed(history):
        if one.state == COMPLETE:
            return
        if one.state == SUPERSEDED and not one.host and one.version > history[-1].floor:
            yield one


def with_state(history: History, release: ReleaseRow, state: str) -> History:
    changed = release._replace(state=state, was_complete=state == UNDONE)
    return tuple(changed if one is release else one for one in history)


def failed_late(history: History, version: int, host: str, message: str, *, halts: bool) -> History:
    """Return the history with a record that a switch failed on an already superseded
    ``version``."""
    found = latest_of(history, version)
    if found is None or found.state != SUPERSEDED:
        return history
    if any(one.likeness == found.likeness for one in ways_back(history)):
        return history  # the host is sick, and not the version
    failed = found._replace(state=HALTED if halts else SUPERSEDED, host=host, message=message)
    return tuple(failed if one is found else one for one in history)


def latest_of(history: History, version: int) -> ReleaseRow | None:
    return next((one for one in reversed(history) if one.version == version), None)


def went_back_from(history: History, version: int) -> bool:
    """Whether the latest release of a version was undone. It stays marked as halted if the undo
    has led to a release that never completed."""
    if (found := latest_of(history, version)) is None:
        return False
    return found.state == UNDONE or (found.state == HALTED and history[-1].version < version)


def may_pass(history: History, version: int) -> bool:
    """Return whether a lagging host may take a version on its way to the newest release."""
    if not history[-1].floor < version < history[-1].version:
        return False
    found = latest_of(history, version)
    return found is None or not found.is_given_up


def behind(history: History, version: int) -> int:
    """Return how many releases have begun since the last one of a version."""
    last = history[-1]
    if (found := latest_of(history, version)) is not None:
        return last.number - found.number
    if version > max(one.version for one in history):
        return 0  # the trackers were restored from a backup that is older than this version
    return max(1, min(last.version - version, last.number))


def _undone_since(history: History, back: ReleaseRow) -> History:
    """Mark as undone the complete releases after the one to which ``back`` returns."""
    goals = (one.number for one in ways_back(history) if one.likeness == back.likeness)
    goal = next(goals, back.number)
    return tuple(
        one._replace(state=UNDONE, was_complete=True)
        if one.number > goal and not one.is_given_up and (one.state == COMPLETE or one.was_complete)
        else one
        for one in history
    )


def _bounded(history: History) -> History:
    """Drop the oldest unneeded release from a history that is too long. If it was halted or undone,
    lagging hosts still may not take its version."""
    if len(history) <= RELEASES_KEPT:
        return history
    ways = [*ways_back(history)]
    needed = {*ways[:WAYS_BACK_KEPT], *[one for one in ways if one.is_proven][:2]}
    gone = next(one for one in history if one not in needed)
    *kept, last = (one for one in history if one is not gone)
    if gone.is_given_up:
        last = last._replace(floor=max(last.floor, gone.version))
    return *kept, last


def distinct(ways: Iterable[ReleaseRow]) -> Sequence[ReleaseRow]:
    """Return the first of each group of releases with the same files and metadata."""
    found: dict[bytes, ReleaseRow] = {}
    for one in ways:
        found.setdefault(one.likeness, one)
    return [*found.values()]


def carried_releases(rows: Iterable[Row]) -> Iterator[Row]:
    """Return the releases that a restored cluster inherits. It knows no agents, so the releases
    wait for none."""
    return (ReleaseRow._make(row)._replace(awaits_ms=0, lacks_proof=False) for row in rows)


def check_release_row(*fields: object) -> None:
    if len(fields) != len(ReleaseRow._fields):
        raise ValueError(f"a release with {len(fields)} fields")
    row = ReleaseRow._make(fields)
    split_reference(row.name)
    for field, default in ReleaseRow._field_defaults.items():
        if type(getattr(row, field)) is not type(default):
            raise ValueError(f"a release with an invalid {field}")
    row_checks.numbers(row.number, row.version, row.time_ms, row.floor, row.awaits_ms)
    row_checks.indices(row.number)
    row_checks.content(row.content)
    check_text("by", row.by, LABEL_BYTES_MAX)
    check_text("host", row.host, LABEL_BYTES_MAX)
    check_text("message", row.message, MESSAGE_BYTES_MAX)
    if row.pointer:
        check_signature("pointer", row.pointer)
    if row.state not in set(ReleaseState) or len(row.likeness) != _LIKENESS_BYTES:
        raise ValueError("a release in an unknown state")
