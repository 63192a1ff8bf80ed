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

from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.table import Row
from tracker_raft.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.protocol.fields import LABEL_BYTES_MAX, check_text, split_reference
from tracker_raft.protocol.releases import RELEASES_KEPT, ReleaseState
from tracker_raft.protocol.signatures import check_signature

IN_PROGRESS: Final = ReleaseState.IN_PROGRESS.value
COMPLETE: Final = ReleaseState.COMPLETE.value
HALTED: Final = ReleaseState.HALTED.value
SUPERSEDED: Final = ReleaseState.SUPERSEDED.value
UNDONE: Final = ReleaseState.UNDONE.value
WAYS_BACK_KEPT: Final = 4
"""A full history keeps this many ways back, however many releases have followed them."""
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
    """The signed statement that the reference named this version; empty: there was none."""
    state: str = IN_PROGRESS
    time_ms: int = 0
    """When it began, by the leader's clock; 0: before cluster version 7."""
    by: str = ""
    is_back: bool = False
    is_proven: bool = False
    """A switch command has succeeded on it."""
    host: str = ""
    """The first host whose switch has failed, and ``message`` says why."""
    message: str = ""
    floor: int = 0
    """No lagging host may take a superseded version up to this number. Only the newest row's
    counts, as for the next two fields."""
    awaits_ms: int = 0
    """It only waits for servers whose agents may restart until then."""
    lacks_proof: bool = False
    """It only waits for a server, and none is live or restarting."""
    was_complete: bool = False
    """It had completed before it was undone."""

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
    """Yield the newest first. Several may be alike."""
    given_up = set[bytes]()
    for one in reversed(history):
        if one.is_given_up:
            given_up.add(one.likeness)
        elif one.state == COMPLETE and one.likeness not in given_up:
            yield one


def ended(history: History) -> History:
    """The reference no longer names the version of its newest release."""
    if not history:
        return history
    last = history[-1]._replace(awaits_ms=0, lacks_proof=False)
    return *history[:-1], last._replace(state=SUPERSEDED) if last.state == IN_PROGRESS else last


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
    """All hosts run the version of the newest release."""
    earlier, last = history[:-1], history[-1]
    if last.is_back:
        earlier = _undone_since(earlier, last)
    last = last._replace(state=COMPLETE, pointer=pointer, host="", message="")
    return *earlier, last._replace(awaits_ms=0, lacks_proof=False)


def proven(history: History, version: int) -> History:
    """A switch command has succeeded on a version."""
    alike = {one.likeness for one in history if one.version == version and not one.is_proven}
    return tuple(one._replace(is_proven=True) if one.likeness in alike else one for one in history)


def failed_late(history: History, version: int, host: str, message: str, *, halts: bool) -> History:
    """A switch has failed on a version that another one had superseded."""
    found = latest_of(history, version)
    if found is None or found.state != SUPERSEDED:
        return history
    if any(one.likeness == found.likeness for one in ways_back(history)):
        return history  # the host is sick, and not the version
    failed = found._replace(state=HALTED if halts else SUPERSEDED, host=host, message=message)
    return tuple(failed if one is found else one for one in history)


def latest_of(history: History, version: int) -> ReleaseRow | None:
    return next((one for one in reversed(history) if one.version == version), None)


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
    return max(1, min(last.version - version, last.number))


def _undone_since(history: History, back: ReleaseRow) -> History:
    """Mark the complete releases that have followed the one to which ``back`` returns."""
    goals = (one.number for one in ways_back(history) if one.likeness == back.likeness)
    goal = next(goals, back.number)
    return tuple(
        one._replace(state=UNDONE, was_complete=True)
        if one.number > goal and one.state == COMPLETE
        else one
        for one in history
    )


def _bounded(history: History) -> History:
    """Forget the oldest release that is not needed. What it forbade stays forbidden."""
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
    """Return the first of each group of releases that are alike."""
    found: dict[bytes, ReleaseRow] = {}
    for one in ways:
        found.setdefault(one.likeness, one)
    return [*found.values()]


def carried_releases(rows: Iterable[Row]) -> Iterator[Row]:
    """A cluster that is restored from a backup knows no agents, so it awaits none by name."""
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
