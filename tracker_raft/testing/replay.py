"""Judges what trackers answered by the place in the log that each answer names. Pure.

Every answer says which place in the log it is of. That is the order in which the trackers claim to
have done everything, so no search is needed: the writes are run again in that order by a state
machine on its own, without faults, and every answer must be the same. Real time must agree with
that order too.

The search of :mod:`.linearizability` needs no claim of the trackers, and finds what one wrong claim
explains. This finds what that search cannot see: a version counted twice, an answer of another
entry.

Operations are about names with values:

====================  ========================================================
``NAME``              a file; its value is the beginning of its content id
``NAME@TAG``          a tag; its value is that of the version that it refers to
``PEER of CONTENT``   a peer in a swarm; its value is ``partial`` or ``complete``
====================  ========================================================
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import Any, Final, NamedTuple

from tracker_raft.errors import NotFound
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.batches import PublishMany
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.fields import CONTENT_ID_BYTES
from tracker_raft.protocol.files import List, Lookup, Publish, Remove, Versions
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.retention import Tag, Untag
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.protocol.swarm import Complete, Join, Leave, Peers
from tracker_raft.versions import NEWEST, RAISE_VERSION, Features

READS: Final = frozenset({List.op, Lookup.op, Versions.op, Peers.op})
CHANGES: Final = frozenset({Publish.op, PublishMany.op, Remove.op, Tag.op, Untag.op})
"""The write operations that a watch shows."""
SWARM: Final = frozenset({Join.op, Complete.op, Leave.op, Peers.op})
ENDING: Final = frozenset({Remove.op, Untag.op, Leave.op})
VALUE_BYTES: Final = 8
PEERS_MAX: Final = 200
"""The most peers that the workload asks for in one answer."""
PARTIAL, COMPLETE = "partial", "complete"


def value_of(content: bytes) -> str:
    """Return the start of a content id in hex, which is short enough to read in a
    counterexample."""
    return content[:VALUE_BYTES].hex()


def name_of(peer: str, content: bytes) -> str:
    """Return the name under which a history records a peer's membership in the swarm of
    ``content``."""
    return f"{peer} of {value_of(content)}"


def found_in(body: Mapping[str, Any], name: str) -> tuple[str | None, int]:
    """Return the value and the version of ``name`` in a reply. For several versions, return their
    values, oldest first and separated by spaces, and the newest version."""
    if "peers" in body:
        states = {one["peer"]: COMPLETE if one["complete"] else PARTIAL for one in body["peers"]}
        return states.get(name.partition(" ")[0]), 0
    files = [body["file"]] if "file" in body else body.get("files") or body.get("removed")
    if not files:
        return None, body.get("left", 0)
    return " ".join(value_of(one["content"]) for one in files), files[-1]["version"]


class Answer(NamedTuple):
    """The trackers' recorded answer to one operation, with its times and its position in the
    log.

    Attributes:
        called: When the client made the call, in seconds since the history began.
        returned: When the call returned, in seconds since the history began.
        place: The position in the log. A write has its own position. A read has that of the newest
            entry that it reflects, and it reflects all of that entry.
        operation: The kind of operation, such as ``publish``.
        name: The name that the operation has read or written.
        value: The value that was written, read or removed, or None if the name is absent. The
            values of several versions are separated by spaces (:func:`found_in`).
        version: The version of the file in the answer, or 0 if there is none. For ``leave``, it is
            the number of swarms that were left.
    """

    called: float
    returned: float
    place: Place
    operation: str
    name: str
    value: str | None
    version: int

    @property
    def order(self) -> tuple[float, float]:
        """The key that sorts answers as the log does. A read follows the writes of its entry."""
        index, position = self.place
        return (index, inf) if self.operation in READS else (index, position)

    @property
    def written(self) -> PlacedWrite:
        """The change that this write made, in the form in which a watch shows it."""
        value = None if self.operation in ENDING else self.value
        return PlacedWrite(self.place, self.name, value, self.version)

    def __str__(self) -> str:
        version = f" as version {self.version}" if self.version else ""
        return f"{self.operation} {self.name} at {self.place}: {self.value or 'nothing'}{version}"


class PlacedWrite(NamedTuple):
    """The change that one write made, with its position in the log, as a watch shows it.

    Attributes:
        place: The log index of the write, and its position in that entry.
        name: The name that the write has changed.
        value: The name's new value, or None if the name was removed.
        version: The version that was published, tagged, untagged or removed.
    """

    place: Place
    name: str
    value: str | None
    version: int


def too_early(answers: Iterable[Answer]) -> Iterator[tuple[Answer, Answer]]:
    """Yield the pairs of answers that contradict real time: the second was requested after the
    first returned, but has an earlier log position."""
    by_end = sorted(answers, key=lambda one: one.returned)
    ended = iter(by_end)
    following = next(ended, None)
    newest: Answer | None = None
    for answer in sorted(by_end, key=lambda one: one.called):
        while following is not None and following.returned < answer.called:
            if newest is None or following.order > newest.order:
                newest = following
            following = next(ended, None)
        if newest is not None and answer.order < newest.order:
            yield newest, answer


def unexplained(
    answers: Sequence[Answer], changes: Iterable[PlacedWrite], *, continues_numbers: bool = False
) -> Iterator[tuple[Answer, str]]:
    """Replay the operations on a single state machine. Yield each answer that differs, with the
    expected one.

    ``changes`` has all changes that happened. A change without an answer belongs to a write whose
    answer was lost. Unless the cluster ``continues_numbers`` of removed names from the start, its
    version may have risen to that at any one moment.
    """
    answered = {one.place for one in answers if one.operation not in READS}
    lost = [
        Answer(0, 0, one.place, _operation_of(one), one.name, one.value, one.version)
        for one in changes
        if one.place not in answered
    ]
    ordered = sorted([*answers, *lost], key=lambda one: one.order)
    rises_at = 0 if continues_numbers else _after_forgotten_removals(ordered)
    single = _Single()
    single.raise_to(Features.continued_numbers.since - 1)
    for at, answer in enumerate(ordered):
        if at == rises_at:
            single.raise_to(NEWEST)
        value, version = single.answer(answer)
        if answer.returned and (value, version) != (answer.value, answer.version):
            yield answer, str(answer._replace(value=value, version=version))


def _after_forgotten_removals(ordered: Sequence[Answer]) -> int:
    """Return the index behind the last removal after which a name has begun again at version 1."""
    removed: dict[str, int] = {}
    last = 0
    for behind, one in enumerate(ordered, 1):
        if one.operation == Remove.op and one.version:
            removed[one.name] = behind
        elif one.operation in (Publish.op, PublishMany.op) and one.version == 1:
            last = max(last, removed.pop(one.name, 0))
    return last


def _operation_of(change: PlacedWrite) -> str:
    if "@" in change.name:
        return Untag.op if change.value is None else Tag.op
    return Remove.op if change.value is None else Publish.op


class _Single:
    """A lone state machine with one client, which computes the expected answers."""

    def __init__(self) -> None:
        self._machine = TrackerMachine()
        self._number = 0
        self._session = 0
        self._session = self._write(OpenSession().to_wire())["session"]

    def raise_to(self, version: int) -> None:
        self._write({"op": RAISE_VERSION, "version": version})

    def answer(self, asked: Answer) -> tuple[str | None, int]:
        """Repeat the operation of ``asked``, and return the value and version that the state
        machine gives."""
        operation = _repeated(asked)
        if asked.operation in READS:
            return found_in(self._read(operation), asked.name)
        found, version = found_in(self._write(operation.to_wire()), asked.name)
        if isinstance(operation, Join | Complete | Leave):  # the reply does not say it
            found, _ = found_in(self._read(Peers(operation.content, PEERS_MAX)), asked.name)
        return found, version

    def _read(self, operation: Operation) -> dict[str, Any]:
        try:
            return self._machine.query(operation)
        except NotFound:
            return {}

    def _write(self, operation: Mapping[str, Any]) -> dict[str, Any]:
        """Apply a write to the state machine, and return its result, which is empty if it was
        refused."""
        self._number += 1
        number = self._number
        packed = pack_operation(self._session, number, number, operation)
        (reply,) = self._machine.apply(number, pack_entry(0, [packed])).replies
        done: dict[str, Any] = reply.get("ok", {})
        return done


def _repeated(asked: Answer) -> Operation:
    """Rebuild the operation that a recorded answer belongs to."""
    name, _, tag = asked.name.partition("@")
    peer, _, content = asked.name.partition(" of ")
    match asked.operation:
        case Publish.op | PublishMany.op:  # one answer for each file
            return Publish(name, _content(asked.value), 1, 1, 65536, replace=True)
        case Remove.op:
            return Remove(name)
        case Tag.op:
            return Tag(name, tag, asked.version)
        case Untag.op:
            return Untag(name, tag)
        case Join.op:
            return Join(peer, "127.0.0.1:1", _content(content))
        case Complete.op:
            return Complete(peer, _content(content))
        case Leave.op:
            return Leave(peer, _content(content))
        case Peers.op:
            return Peers(_content(content), PEERS_MAX)
        case List.op:
            return List(name, limit=1)
        case Versions.op:
            return Versions(name)
        case _:
            return Lookup(asked.name)


def _content(value: str | None) -> bytes:
    """Pad a history's short hex ``value`` to a full content id."""
    return bytes.fromhex(value or "").ljust(CONTENT_ID_BYTES, b"\0")
