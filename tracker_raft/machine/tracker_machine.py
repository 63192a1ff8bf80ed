"""Applies log entries to the replicated state, and returns the replies. Pure, total, deterministic.

Rules
-----
* The state depends on the applied entries alone: no clock, no randomness, no iteration over a set,
  nothing that depends on the version of Python. It does not depend on the insertion order of a dict
  either, which differs after loading a snapshot.
* :meth:`TrackerMachine.apply` never raises, whatever the bytes. A refusal is a reply.
* An entry first advances time, then ends expired leases and sessions, then runs its operations in
  order, then lets the parts finish it, such as by a slice of the sweep
  (:mod:`~machine.swarm.sweep`). Time never goes back: an older time in an entry is ignored.
* An unknown operation or a newer cluster version (:mod:`tracker_raft.versions`) stops the node
  **before** anything of the entry is applied. Skipping it would make this replica diverge.
* A write runs exactly once (:mod:`tracker_raft.machine.sessions`). Only ``open_session`` and the
  internal operations of the trackers run outside of a session.

What to re-check when you change it: every table must report each change to the digest. A machine
loaded from a snapshot computes the digest again and refuses a difference, and a snapshot in
progress learns of changes there. An old log must still give the same state, because replicas of
both releases run side by side during an upgrade.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import accumulate, groupby
from typing import Any, Final

from tracker_raft.config import MachineLimits
from tracker_raft.errors import (
    BadRequest,
    Damaged,
    Forbidden,
    LimitReached,
    P2PError,
    Unsupported,
)
from tracker_raft.machine.applied import Applied, Outcome
from tracker_raft.machine.handlers.dispatch import HANDLERS, Call
from tracker_raft.machine.kept_reply import UNREADABLE, mark_of
from tracker_raft.machine.names.publishing import are_alike, kind_of, run_together
from tracker_raft.machine.operations import OUTSIDE_SESSIONS, WIDE, names_of_maps, unknown, width
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.cursor import SnapshotCursor
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.loader import SnapshotLoader
from tracker_raft.machine.swarm.overview import Overview
from tracker_raft.machine.swarm.swarm_table import SwarmCapacity
from tracker_raft.machine.tables import DECODER, LETS_FLEET_REST, Tables
from tracker_raft.machine.upgrades import raise_version
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.costs import NAMES_MAX, SMALL
from tracker_raft.protocol.entries import LoggedOperation, unpack_entry
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.files import Publish, PublishIf
from tracker_raft.protocol.founding import Founding
from tracker_raft.protocol.operation import Kind, Operation, names_written
from tracker_raft.protocol.operation_list import COSTS, RENEW_MANY
from tracker_raft.protocol.quotas import UNLIMITED
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.protocol.swarm import Join
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.versions import NEWEST, OLDEST, RAISE_VERSION, Features

_LIMITS: Final = MachineLimits()
_READ: Final = Kind.READ
_HEAD: Final = ("applied", "time_ms", "sessions_opened", "horizon_index", "horizon_position")


def _places_of(outcomes: Sequence[Outcome], positions: Sequence[int]) -> dict[int, tuple[int, int]]:
    """Remove from each reply to a repeated operation the log position at which it first ran. Return
    these, keyed by the position in this entry."""
    again = {}
    for outcome, position in zip(outcomes, positions, strict=True):
        if isinstance(outcome, dict) and "at" in outcome:
            again[position] = outcome.pop("at")
    return again


class TrackerMachine:
    """The whole replicated state of one tracker. Only one thread may use it at a time."""

    def __init__(self, limits: MachineLimits = _LIMITS) -> None:
        self.time_ms = 0
        """Logical time: the newest time of any entry."""
        self.applied = 0
        """Index of the newest entry applied."""
        self._digest = Digest()
        self._tables = tables = Tables(limits, self._digest)
        self.features = tables.features
        """The behaviours of the cluster version. Callers only read them."""
        self.changes = tables.changes
        """The recent changes of names, for watches. Callers only read it."""
        self.placements = tables.placements
        """The placements, which say what each agent should have. Only the fleet reads them."""
        self.namespaces = tables.namespaces
        """The namespaces, which say who may see and write which names. Callers only read them."""
        self.settings = tables.settings
        """The replicated settings. Callers only read them."""
        self.rollover = tables.rollover
        """The state of the replacement of the certificate authorities. Callers only read it."""
        self._sessions, self._registry, self._fleet = tables.sessions, tables.registry, tables.fleet
        self._timed = [part for part in tables.parts if isinstance(part, TimedPart)]
        self._expiring = [part for part in self._timed if type(part).expire is not TimedPart.expire]
        self._ending, self._fleet_work = tables.ending, tables.fleet_work
        self._by_kind = {table.kind: table for part in tables.parts for table in part.tables()}
        self._limits = limits
        self._changed: Callable[[], None] | None = None
        self._assigned: Callable[[], None] | None = None

    @property
    def version(self) -> int:
        """The cluster version (:mod:`tracker_raft.versions`)."""
        return self.features.version

    @property
    def founding(self) -> Founding | None:
        """The founding of the cluster, or None if it has no id."""
        return self.settings.founding

    # -- writes -----------------------------------------------------------------------------------

    def work_of(self, op: str, size: int) -> int:
        """Estimate the work of applying the operation ``op`` of ``size`` bytes to this state."""
        each, per_byte, per_name = COSTS.get(op, SMALL)
        if per_name:
            each += per_name * min(len(self._fleet.placed), NAMES_MAX)
        return each + per_byte * size

    def apply(self, index: int, entry: bytes) -> Applied:
        """Apply the entry at ``index``, which must be above ``applied``. Never raises.

        A malformed entry has no effect on any replica, and no replies.
        """
        try:
            decoded = unpack_entry(entry, rows=self.features.publish_rows)
        except Unsupported as error:
            return Applied((), f"entry {index}: {error}; a newer version of this program wrote it")
        except BadRequest:
            self.applied = index
            return Applied(())
        operations = decoded.operations
        together = are_alike(operations)
        stop = None if together else unknown(decoded)
        if stop is not None:
            return Applied((), f"entry {index}: {stop}")
        sessions, changes = self._sessions, self.changes
        self.applied = sessions.index = index
        repeats = sessions.repeats
        self.time_ms = time_ms = max(decoded.time_ms, self.time_ms)
        self._registry.wall_ms = decoded.wall_ms if self.features.metadata else 0
        positions: list[int] | None = None
        end = len(operations)
        if not together:
            names = names_of_maps(operations)
            if not names <= LETS_FLEET_REST:
                self._fleet_work.wake()
            if not names.isdisjoint(WIDE):
                *positions, end = accumulate((width(body) for *_, body in operations), initial=0)
        fleet_works = time_ms >= self._fleet_work.rests_until_ms
        for timed in self._expiring:
            timed.expire(time_ms)
        horizon, kept = changes.horizon, len(changes)
        outcomes = self._publish(operations, 0) if together else None
        if outcomes is None:
            outcomes = self._run(operations, positions or range(end), tries_batches=not together)
        place = index, end
        for part in self._ending:
            part.end_entry(time_ms, place)
        if self._changed and (len(changes) != kept or changes.horizon != horizon):
            self._changed()
        if fleet_works and self._assigned and self._fleet.has_news:
            self._assigned()
        again = None
        if sessions.repeats > repeats:
            again = _places_of(outcomes, positions or range(end))
        return Applied(tuple(outcomes), None, positions, again)

    def _run(
        self,
        operations: Sequence[LoggedOperation],
        positions: Sequence[int],
        *,
        tries_batches: bool,
    ) -> list[Outcome]:
        """Run the operations in order, with publishes in batches where possible."""
        outcomes: list[Outcome] = []
        for alike, group in groupby(operations, kind_of):
            at, row = len(outcomes), tuple(group)
            self.changes.place = self.applied, positions[at]
            done = self._publish(row, positions[at]) if alike and tries_batches else None
            outcomes += done or map(self._answer, positions[at : at + len(row)], row)
        return outcomes

    def _publish(self, publishes: Sequence[LoggedOperation], first: int) -> list[Outcome] | None:
        """Run publishes of the same kind as a batch. None means that they must run one by one, as
        when one needs a check of rights or ends a binding to an origin."""
        tables = self._tables
        self.changes.place = self.applied, first
        if tables.namespaces.concern(publishes):
            return None
        if tables.bound_names.names and tables.bound_names.concern(publishes):
            return None
        return run_together(
            publishes, first, tables.sessions, tables.registry, tables.audit, self.time_ms
        )

    def skip(self, index: int) -> None:
        """Skip an entry of the consensus engine itself; only ``applied`` changes."""
        self.applied = index

    def _answer(self, position: int, logged: LoggedOperation) -> dict[str, Any]:
        """Run one operation, or return the recorded reply if it is a repeat."""
        session, seq, low, body = logged
        try:
            if isinstance(body, dict) and body.get("op") in OUTSIDE_SESSIONS:
                return {"ok": self._outside(body, position)}
            recorded = self._sessions.recall(session, seq, low, self.time_ms, body)
        except P2PError as error:
            return error.to_wire()
        if recorded is not None:
            return recorded
        self.changes.place = self.applied, position
        mark, actor = UNREADABLE, self._sessions.actor(session)
        try:
            operation = DECODER.parse(body, self.features.version)
            mark = 0 if type(operation) in (Publish, PublishIf) else mark_of(operation)
            self._tables.access.require_valid(actor)
            self.namespaces.check(actor, names_written(operation))
            call = Call(actor, self.time_ms, self.time_ms, position)
            ok = HANDLERS[type(operation)](operation, self._tables, call)
            if self._fleet.placed:
                self._fleet.written_by(actor)
            if actor is not None:
                self._tables.audit.note_write(position, actor, operation, ok)
            reply = {"ok": ok}
        except P2PError as error:
            reply = error.to_wire()
            if mark == 0:  # a publish needs its mark only now that it is refused
                mark = mark_of(operation)
        self._sessions.record(session, seq, reply, position, mark)
        return reply

    def _outside(self, body: dict[str, Any], position: int) -> dict[str, Any]:
        """Run an operation that needs no client session, such as opening one or renewing leases."""
        op = body["op"]
        if op == RENEW_MANY:
            renewed = self._tables.swarm.renew(body.get("peers"), self.time_ms)
            if self._fleet.agents:
                self._fleet.renew(body["peers"], self.time_ms)
            return renewed
        if op == OpenSession.op:
            secret_hash, by = body.get("secret_hash", b""), body.get("by")
            return self._sessions.open(self.time_ms, secret_hash, by, self._admit)
        if op == RAISE_VERSION:
            asked = check_int("version", body.get("version"), OLDEST, NEWEST)
            features = Features(asked)
            if features.foundings and "founding" in body:
                proposed = check_int("founding", body["founding"], 1, INTEGER_MAX)
                self.settings.note_founding(Founding(proposed, is_late=self.version > OLDEST))
            raise_version(self._tables, asked, self.time_ms)
            return {"version": self.version}
        operation = DECODER.parse(body, self.version)
        call = Call(None, self.time_ms, self.time_ms, position)
        return HANDLERS[type(operation)](operation, self._tables, call)

    def _admit(self, actor: Actor) -> None:
        """Raise a refusal unless ``actor`` may open a session."""
        self._tables.access.require_valid(actor)
        account = self._tables.accounts.of(actor.key)
        most = self._tables.accounts.quota(account, "sessions", is_operator=actor.is_operator)
        if most != UNLIMITED and account.sessions >= most:
            raise LimitReached(
                f"you have {account.sessions} open request sessions, your quota is {most}; none "
                f"opened. Each ends an hour after its last use, or when its client closes"
            )

    def on_changes(self, changed: Callable[[], None] | None) -> None:
        """Call ``changed`` after each entry that changed files. It must return quickly and not
        raise."""
        self._changed = changed

    def on_assignments(self, assigned: Callable[[], None] | None) -> None:
        """Call ``assigned`` after each entry that changed what agents should have. It must return
        quickly and not raise."""
        self._assigned = assigned

    def take_over_from(self, before: TrackerMachine) -> None:
        """Replace ``before``, which lags behind, and take over its callbacks."""
        self._changed, self._assigned = before._changed, before._assigned
        for notify in (self._changed, self._assigned):
            if notify:
                notify()

    def for_new_cluster(self, index: int) -> TrackerMachine:
        """Return the state for a cluster that is restored from this one, and begins at entry
        ``index``. It has the files, settings, keys and time.

        It has no leases, request sessions, changes, join tokens or role requests. Clients may still
        have numbers of the old cluster (sessions, log positions), which the new one must not reuse.
        So ``index`` must be beyond all of them
        (:func:`tracker_raft.raft.startup.bootstrap.next_era`).
        """
        machine = TrackerMachine(self._limits)
        machine.time_ms, machine.applied = self.time_ms, index
        machine.features.version = self.version
        machine._sessions.opened = index
        machine.changes.horizon = index, 0
        for kind, table in self._by_kind.items():
            if table.carried is not None:
                rows = (row for _, row in table.after(None) if row is not None)
                machine._by_kind[kind].load(table.carried(rows))
        if self.features.backup_contents:
            machine._registry.backed_up.note(index)
        if not machine._tables.sweep.always_trims:  # a restore must drop no version
            machine._tables.sweep.begin(machine.time_ms)
        machine._fleet_work.rest(machine.time_ms)
        return machine

    # -- reads ------------------------------------------------------------------------------------

    def query(
        self, operation: Operation, actor: Actor | None = None, now_ms: int = 0
    ) -> dict[str, Any]:
        """Run a read (:data:`~tracker_raft.protocol.operation_list.READS`), and return the ``ok``
        map of its reply.

        ``actor`` is the caller, or None in a cluster without identity. ``now_ms`` is the logical
        time, if that is later than the newest entry; ``audit`` counts from it.

        Raises :class:`~tracker_raft.errors.NotFound`, and :class:`BadRequest` for other operations.
        """
        if operation.declared.kind is not _READ:
            raise BadRequest(f"{operation.op!r} is not a read")
        call = Call(actor, self.time_ms, max(now_ms, self.time_ms))
        return HANDLERS[type(operation)](operation, self._tables, call)

    def secret_hash(self, session: int) -> bytes | None:
        """Return the hash of a session's secret. It is empty if the session has no secret, and None
        if the session is unknown."""
        return self._sessions.secret_hash(session)

    def refusal(self, actor: Actor | None, names: Sequence[str]) -> Forbidden | None:
        """Return the error that ``actor`` would get for writing these names, if any, by the entries
        applied so far."""
        try:
            self.namespaces.check(actor, names)
        except Forbidden as error:
            return error
        return None

    def quota(self, actor: Actor, kind: str) -> int:
        """Return the quota of ``actor`` for one of :data:`~tracker_raft.protocol.quotas.KINDS`,
        where 0 means no limit."""
        return self._tables.accounts.quota_of(actor, kind)

    def session_key(self, session: int) -> str:
        """Return the key id of the user who opened a session, or an empty string."""
        actor = self._sessions.actor(session)
        return "" if actor is None else actor.key

    def role_of(self, token: bytes) -> str | None:
        """Return the role that a join token grants, or None if the token is unknown or has
        expired."""
        return self._tables.access.role_of(token, self.time_ms)

    def key_left_ms(self, key: str) -> int:
        """Logical time until the newest certificate of this key ends, as far as it is logged."""
        return self._tables.access.key_left_ms(key, self.time_ms)

    def may_fetch(self, actor: Actor | None, content: bytes) -> bool:
        """Whether ``actor`` may have the pieces of ``content``: it sees one of its names, or all
        names there are. A content that lost its last name may have been in a closed namespace."""
        sees = self.namespaces.view(actor)
        bound = self._tables.bound_names
        if sees is not None and bound.names and (hashed := bound.hashed_name_of(content)):
            return sees(hashed)  # anybody can compute this id, and give it another name
        if sees is None or self._registry.search.is_seen(content, sees):
            return True
        if self._registry.staged_with(content):  # as if it were published
            return bool(self._registry.staged_with(content, sees))
        if former := self._registry.retention.former_name(
            content
        ):  # a download may outlast its version
            return sees(former)
        # A reader chooses the id of a draft, so it must not open a published content.
        is_draft = any(map(sees, bound.names_of(content)))
        return is_draft and not self._registry.search.is_hidden(content, sees)

    def tracker_keys(self) -> list[str]:
        """The keys of all trackers with a valid certificate that was not revoked, in no order."""
        return self._tables.access.trackers(self.time_ms)

    def newest_actions(self, count: int, now_ms: int) -> list[dict[str, Any]]:
        """The last rows of the audit trail at logical time ``now_ms``, newest first; none in a
        cluster without identity."""
        return self._tables.audit.newest(count, now_ms)

    def owner_of(self, key: str) -> tuple[str, str] | None:
        """Role and name of the owner of a key; None if it is revoked, or not known any more."""
        return self._tables.access.owner_of(key, self.time_ms)

    def has_certificate(self, node: str) -> bool:
        """Whether the tracker ``node`` has a valid certificate."""
        return self._tables.access.has_certificate(node, self.time_ms)

    def clients_issued_before(self, time_ms: int) -> int:
        """How many clients have a valid certificate that was issued before ``time_ms``."""
        return self._tables.access.issued_before(time_ms, self.time_ms)

    def is_revoked(self, key: str) -> bool:
        """Whether the key with this id was revoked."""
        return self._tables.access.is_revoked(key)

    @property
    def revocations(self) -> int:
        """A count that rises when this object revokes a key, or loads a revoked one."""
        return self._tables.access.revocations

    def capacity_for(self, wanted: Join) -> SwarmCapacity | None:
        """Return the use and limit of each table to which this join adds a row, or None if it only
        renews."""
        return self._tables.swarm.capacity_for(wanted)

    def lease_left_ms(self, peer: str) -> int | None:
        """Logical time until the lease of ``peer`` ends; None if it has none or it has expired."""
        expires_ms = self._tables.swarm.expires_ms(peer)
        if expires_ms is None or expires_ms <= self.time_ms:
            return None
        return expires_ms - self.time_ms

    def leases_ending(self, after_ms: int, until_ms: int) -> Iterator[tuple[str, int]]:
        """Yield the peer and the time of the last renewal of each lease that ends in this period.
        An agent comes twice if it is in a swarm."""
        peers = self._tables.swarm.ending(after_ms, until_ms)
        agents = self._fleet.leases_ending(after_ms, until_ms) if self._fleet.agents else ()
        for _, peer, renewed_ms in merge(peers, agents):
            yield peer, renewed_ms

    @property
    def agents(self) -> int:
        """The number of agents, with those that have gone."""
        return len(self._fleet.agents)

    def drops_mark(self) -> bytes:
        """Return a mark that changes when retention drops a version, or a backup lets one go."""
        return self._registry.retention.drops_mark()

    def is_due(self, now_ms: int) -> bool:
        """Return whether anything expires or is due by ``now_ms``. This is cheaper than
        :meth:`next_expiry_ms`."""
        return any(part.is_due(self.time_ms, now_ms) for part in self._timed)

    def next_expiry_ms(self) -> int | None:
        """Return the earliest logical time at which something expires or a sweep is due. None means
        never."""
        times = (part.next_expiry_ms(self.time_ms) for part in self._timed)
        return min((time_ms for time_ms in times if time_ms is not None), default=None)

    @property
    def state_hash(self) -> str:
        """The hash of the whole state as 64 hexadecimal digits. Equal states have equal hashes.

        Covers logical time, all tables and recorded replies, but not ``applied`` or the texts of
        recorded refusals. The cost does not depend on the size of the state.
        """
        scalars = (self.time_ms, self._sessions.opened, *self.changes.horizon)
        if not self.features.versioned_state:
            return self._digest.hex(*scalars)
        return self._digest.hex(*scalars, self.version)

    def counts(self) -> dict[str, int]:
        """Return the sizes of the tables. ``contents`` counts the contents that at least one peer
        serves."""
        return {
            "files": len(self._registry),
            "versions": self._registry.versions,
            "contents": self._tables.swarm.contents,
            "leases": len(self._tables.swarm),
            "memberships": self._tables.swarm.memberships,
            "sessions": len(self._sessions),
        }

    def overview(self) -> Overview:
        """Return a read-only view of names and swarms for monitoring."""
        return Overview(self._registry, self._tables.swarm)

    def __repr__(self) -> str:
        return f"<TrackerMachine applied={self.applied} time_ms={self.time_ms} {self.counts()}>"

    # -- snapshot ---------------------------------------------------------------------------------

    def begin_snapshot(self) -> SnapshotCursor:
        """A cursor that reads the present state while further entries are applied.

        It returns the same bytes as :meth:`snapshot` now. Starting another cursor invalidates this
        one. Read it to the end or close it: until then it keeps every changed row that it has not
        read. Starting one is fast for any state.
        """
        return self._cursor(tracked=True)

    def snapshot(self) -> Iterator[bytes]:
        """The state as blocks for :meth:`restore`; the same bytes for equal states.

        Raises RuntimeError if the machine changes before the iterator is used up.
        """
        cursor = self._cursor(tracked=False)

        def blocks() -> Iterator[bytes]:
            while (block := cursor.next()) is not None:
                if self.applied != cursor.applied:
                    raise RuntimeError("machine changed while its snapshot was read as a whole")
                if block:
                    yield block

        return blocks()

    def _cursor(self, *, tracked: bool) -> SnapshotCursor:
        numbers = self.applied, self.time_ms, self._sessions.opened, *self.changes.horizon
        head = dict(zip(_HEAD, numbers, strict=True))
        if self.features.versioned_state:
            head["cluster_version"] = self.version
        tables = [*self._by_kind.values()]
        return SnapshotCursor(head, self.state_hash, tables, self._digest, tracked=tracked)

    @classmethod
    def loader(cls, limits: MachineLimits = _LIMITS) -> SnapshotLoader[TrackerMachine]:
        """Return a loader that builds a machine from a snapshot, chunk by chunk.

        :meth:`~SnapshotLoader.finish` returns the machine, if the state hash computed from what was
        loaded equals the one in the snapshot.
        """
        machine = cls(limits)
        return SnapshotLoader(machine, machine._load)

    def records(self) -> Iterator[FileRecord]:
        """All versions of all files, by name."""
        name = ""
        while names := self._registry.names_after(name, 1000):
            for name in names:
                yield from self._registry.records_of(name)

    @classmethod
    def restore(cls, chunks: Iterable[bytes], limits: MachineLimits = _LIMITS) -> TrackerMachine:
        """Load the machine from a snapshot in chunks of any size.

        Raises :class:`Damaged` or :class:`Unsupported`.
        """
        restoring = cls.loader(limits)
        for chunk in chunks:
            restoring.feed(chunk)
        return restoring.finish()

    def _load(self, kind: str, body: Any) -> None:
        if table := self._by_kind.get(kind):
            row_checks.check(table, body)
            table.load(body)
        elif kind == "head":
            row_checks.numbers(*(body.get(key) for key in _HEAD))
            row_checks.indices(body["applied"], body["horizon_index"])
            self.applied, self.time_ms = body["applied"], body["time_ms"]
            self._sessions.opened = body["sessions_opened"]
            self.changes.horizon = body["horizon_index"], body["horizon_position"]
            self.features.version = body.get("cluster_version", OLDEST)
        elif kind != "end":
            raise Damaged(f"snapshot has a block of unknown kind {kind!a}")
        elif body["state_hash"] != self.state_hash:
            raise Damaged(
                f"snapshot has state hash {body['state_hash']}, its content has {self.state_hash}"
            )
        else:
            self._fleet_work.rest(self.time_ms)
