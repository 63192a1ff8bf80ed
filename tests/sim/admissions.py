"""Who was let in and shut out in one run, and what must hold of it.

The judge is what clients were told, and the bytes of the committed log. It does not ask the state
machine what is allowed, so it also notices a rule that all trackers break alike:

* a revoked key does nothing that was asked for after the revocation was acknowledged, and changes
  nothing after its place in the log;
* a join line admits no more keys than it allows, and none after a key that used it was revoked;
* a namespace always has an owner;
* the audit trail has each change once, in the order of the log, by the key that asked;
* new authorities issue certificates only when all trackers have them.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Any

from tests.sim.violations import Rule, Violation
from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.copies import (
    RegisterAgent,
    ReleaseCopies,
    ReportCopies,
    ReportFailures,
)
from tracker_raft.fleet.protocol.jobs import BeginJob, Withdraw
from tracker_raft.fleet.protocol.rollouts import ReportRunning, SkipHost
from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, RenewStage
from tracker_raft.fleet.protocol.stores import FreeCopies, OpenInstance
from tracker_raft.fleet.protocol.turns import ReportTurn, RetryRollout
from tracker_raft.machine.operations import width
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import (
    BindHash,
    BindOrigin,
    BindStream,
    ClaimPart,
    DescribeOrigin,
    KeepListing,
    ReleasePart,
    ReportPart,
)
from tracker_raft.protocol.access import AddToken, RenewKey, Revoke, SetIdentity, UseToken
from tracker_raft.protocol.audit import Audit, NoteAction
from tracker_raft.protocol.backups import BeginBackup
from tracker_raft.protocol.batches import PublishMany
from tracker_raft.protocol.entries import LoggedOperation, operation_name, unpack_entry
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.namespaces import NamespaceMembers, Namespaces
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.retention import SetOwnRetention, Tag
from tracker_raft.protocol.role_requests import RequestRole
from tracker_raft.protocol.rollover import AdvanceRollover, BeginRollover
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.protocol.swarm import Complete, Join, JoinMany, Leave
from tracker_raft.raft.engine.engine import REGULAR

Position = tuple[int, int]
Trail = dict[Position, dict[str, Any]]
"""The rows of the audit trail, by place."""
LEAVES_NO_TRACE = (
    *(Join, JoinMany, Complete, Leave, RequestRole),
    *(OpenSession, CloseSession, RenewKey, ReportAgent),
    *(BeginRollover, AdvanceRollover, SetIdentity),
    *(ClaimPart, DescribeOrigin, ReportPart, ReleasePart),
    *(BindStream, BeginBackup, BeginJob, Withdraw),
    *(BindHash, RegisterAgent, ReportCopies, ReleaseCopies),
    *(ReportFailures, RenewStage, ReportTurn, ReportRunning),
    KeepListing,
    OpenInstance,
    FreeCopies,
)
"""Operations that the audit trail does not list."""


@dataclass(frozen=True, slots=True)
class Told:
    """An operation that somebody was told the outcome of."""

    asked_s: float
    told_s: float
    operation: Operation
    reply: dict[str, Any]
    at: Position
    key: str
    """Who asked; empty: it had no certificate yet."""

    @property
    def succeeded(self) -> bool:
        return "ok" in self.reply

    def __str__(self) -> str:
        return f"{self.operation} of {self.key[:8] or 'nobody'} at {self.at}"


@dataclass(slots=True)
class Admissions:
    """All of one run."""

    told: list[Told] = field(default_factory=list)
    """In the order of time."""
    lines: list[AddToken] = field(default_factory=list)
    """All join lines that operators handed out."""
    usable: list[AddToken] = field(default_factory=list)
    """Those of which nobody was told that they are not valid any more."""
    keys: dict[str, str] = field(default_factory=dict)
    """The key that each client uses, but for those who are operators from the start."""
    authorities: bytes = b""
    """The newest ones that somebody asked for."""

    def look(self, machine: TrackerMachine, *, same_members: bool) -> None:
        """After entries were applied. Raises :class:`Violation`."""
        for row in machine.query(Namespaces())["namespaces"]:
            namespace = row["namespace"]
            members = machine.query(NamespaceMembers(namespace))["members"]
            if not any(member["role"] == "owner" for member in members):
                raise Violation(Rule.NO_OWNER, f"{namespace!r} has the members {members}")
        last = machine.rollover.last
        if same_members and last is not None and last.issued_ms and last.members != last.holders:
            raise Violation(Rule.ISSUED_EARLY, f"{last}")

    def check(
        self, committed: dict[int, tuple[int, bytes]], machines: Sequence[TrackerMachine]
    ) -> None:
        """Judge the whole run. ``machines``: those that run at its end, the newest last. Raises
        :class:`Violation`."""
        self._check_revoked()
        self._check_lines()
        if machines:  # or all are damaged
            self._check_audit(dict(_logged(committed)), machines[-1])

    def _done(self, *kinds: type[Operation]) -> Iterator[Told]:
        return (one for one in self.told if one.succeeded and isinstance(one.operation, kinds))

    def _revoked(self) -> dict[str, float]:
        """When the revocation of each key was first acknowledged."""
        times: dict[str, float] = {}
        for one in self._done(Revoke):
            times.setdefault(one.operation.key, one.told_s)  # type: ignore[attr-defined]
        return times

    def _check_revoked(self) -> None:
        revoked = self._revoked()
        for one in self.told:
            admitted = isinstance(one.operation, UseToken | RenewKey)
            key = one.operation.key if admitted else one.key  # type: ignore[attr-defined]
            if one.succeeded and one.asked_s > revoked.get(key, math.inf):
                raise Violation(
                    Rule.REVOKED_WRITES, f"{one}, and {key[:8]} was revoked at {revoked[key]:.3f} s"
                )

    def _check_lines(self) -> None:
        revoked, joined = self._revoked(), defaultdict[bytes, dict[str, Told]](dict)
        for one in self._done(UseToken):
            assert isinstance(one.operation, UseToken)
            joined[one.operation.token].setdefault(one.operation.key, one)
        for line in self.lines:
            keys = joined[line.token]
            if len(keys) > line.uses:
                raise Violation(Rule.TOKEN_OVERUSED, f"{line} admitted {[key[:8] for key in keys]}")
            ended_s = min((revoked.get(key, math.inf) for key in keys), default=math.inf)
            for key, one in keys.items():
                if one.asked_s > ended_s:
                    raise Violation(
                        Rule.TOKEN_OVERUSED,
                        f"{line} admitted {key[:8]}, and one that used it was revoked before",
                    )

    def _check_audit(
        self, logged: dict[Position, LoggedOperation], machine: TrackerMachine
    ) -> None:
        listed = {(row["index"], row["position"]): row for row in _audit_of(machine)}
        _check_rows(listed, logged)
        revoked = sorted(self._done(Revoke), key=lambda one: one.at, reverse=True)
        ended = {one.operation.key: one.at for one in revoked}  # type: ignore[attr-defined]
        for place, row in listed.items():
            if place > ended.get(row["key"], place):
                raise Violation(Rule.REVOKED_WRITES, f"{row}, and it was revoked before")
        for one in self.told:
            if one.at[0] <= machine.applied:
                _check_listed(one, listed)


def _check_rows(listed: Trail, logged: dict[Position, LoggedOperation]) -> None:
    """Each row stands for an operation of the log, and no two for the same."""
    if [*listed] != sorted(listed):
        raise Violation(Rule.AUDIT, f"the rows are not in the order of the log: {[*listed]}")
    starts, seen = sorted(logged), set[Any]()
    for place, row in listed.items():
        start = starts[bisect_right(starts, place) - 1]
        session, seq, _, body = logged[start]
        is_note = operation_name(body) == NoteAction.op
        if row["action"] != (body["action"] if is_note else operation_name(body)):
            raise Violation(Rule.AUDIT, f"{row} stands for {body}")
        what = (session, seq, place[1] - start[1]) if session else repr(body)
        if what in seen:
            raise Violation(Rule.AUDIT, f"{row} is listed twice")
        seen.add(what)


def _check_listed(one: Told, listed: Trail) -> None:
    """Compare what somebody was told with the rows of the trail."""
    expected = _changes(one.operation, one.reply["ok"]) if one.succeeded else 0
    match one.operation:
        # Outside of sessions, an attempt whose answer was lost may have run before, elsewhere.
        case UseToken(key=key):
            own = (row for row in listed.values() if row["key"] == key)
            found = [row for row in own if row["action"] == UseToken.op]
            is_right = not expected or bool(found)  # with another line, too
        case NoteAction(detail=detail):
            found = [row for row in listed.values() if row["detail"] == detail]
            is_right = len(found) == expected
        case _:
            index, first = one.at
            width_max = width(one.operation.to_wire())
            places = ((index, first + offset) for offset in range(width_max))
            found = [listed[place] for place in places if place in listed]
            is_right = len(found) == expected and all(row["key"] == one.key for row in found)
    if not is_right:
        raise Violation(Rule.AUDIT, f"{one} made {expected} changes, listed are {found}")


def _changes(operation: Operation, ok: dict[str, Any]) -> int:
    """How many changes an operation made that got this reply."""
    match operation:
        case PublishMany():
            return len(operation.names) - len(ok["unchanged"])
        case Publish() | BindOrigin():
            return int(ok["created"])
        case Tag() | SetOwnRetention():
            return int(ok["changed"])
        case CommitStage() if ok["committed"]:
            return ok["created"] + sum(one != ok["file"]["version"] for one in ok["before"])
        case CommitStage():
            return 0
        case RetryRollout():
            return int(bool(ok["cleared"]))
        case SkipHost():
            return int(bool(ok["skipped"]))
        case EndStage():
            return int(bool(ok["aborted"]))
        case _:
            return int(not isinstance(operation, LEAVES_NO_TRACE))


def _audit_of(machine: TrackerMachine) -> Iterator[dict[str, Any]]:
    place: Position | None = (0, 0)
    while place is not None:
        page = machine.query(Audit(*place))
        yield from page["changes"]
        place = page["next"]


def _logged(
    committed: dict[int, tuple[int, bytes]],
) -> Iterator[tuple[Position, LoggedOperation]]:
    """The operations of the log, by position."""
    for index, (_, command) in sorted(committed.items()):
        if command[0] != REGULAR:
            continue
        try:
            operations = unpack_entry(command[1:]).operations
        except BadRequest:
            continue
        starts = accumulate((width(body) for *_, body in operations), initial=0)
        for start, one in zip(starts, operations, strict=False):
            yield (index, start), one
