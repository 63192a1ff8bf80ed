"""Request sessions: each write runs exactly once, however often it is sent. Pure.

This is the scheme of the Raft thesis, section 6.3. A client opens a session through the log and
numbers its writes 1, 2, 3... Each write carries ``low``, the lowest number whose reply the client
still waits for. The table records the replies from ``low`` on, which the client may request again.

Rules
-----
* A ``seq`` with a recorded reply gets that reply; nothing runs.
* A ``seq`` below the recorded ``low`` gets ``outcome_unknown``. It may have run, and does not run
  again.
* A ``seq`` of ``low`` + ``session_window_max`` or more gets ``limit_reached``. It does not run, and
  the refusal is not recorded.
* ``low`` never decreases, whatever the order of messages.
* A refusal by an operation is recorded like any reply, so that a repeat gets the same.
* A session expires after ``session_ttl_ms`` of logical time without use, with its replies. Its
  number is never reused, so a late write gets ``session_expired`` and cannot run.
* From cluster version 3 on (``guarded_sessions``):

  * A reply is recorded with the log position of its operation, which a repeat returns too, and with
    a mark of the operation. Another operation with the same number gets ``session_expired``.
  * ``low`` rises by at most ``session_skip_max`` at a time.
  * Recorded replies have a size limit, per session and in total.
  * A session may have the hash of a secret, and the principal who opened it.
    :mod:`tracker_raft.server.session_owners` checks both.

Reporting to the digest
-----------------------
Every write changes its session, and most replies are dropped at the next write. So changes are
reported to the digest later, for all sessions *touched* since the last report
(:class:`~machine.snapshot.digest.Part`). Until then :attr:`SessionTable._by_use` has an earlier
time of use for them, and expiry reports before it relies on that.

The digest covers the error code of a recorded refusal but not its text. So releases with different
wording, and Python versions that quote differently, have the same state.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import repeat
from operator import itemgetter
from typing import Any, Final

import msgpack
from msgspec import Struct, field
from sortedcontainers import SortedDict

from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest, LimitReached, OutcomeUnknown, P2PError, SessionExpired
from tracker_raft.machine.access.accounts import Account, AccountTable
from tracker_raft.machine.kept_reply import (
    KeptReply,
    PlacedReply,
    Reply,
    is_same,
    tail_of,
    units_of,
)
from tracker_raft.machine.names.record import NewName, bound
from tracker_raft.machine.operations import Decoder
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest, Item
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.access import Actor, check_actor
from tracker_raft.protocol.entries import Body, LoggedOperation
from tracker_raft.protocol.sessions import OpenSession
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.versions import Features

TOUCHED_MAX: Final = 1_024
"""The most changed sessions that wait to be added to the state hash. Adding them takes some
milliseconds."""


class Session(Struct):
    account: Account
    used_ms: int
    low: int = 1
    replies: dict[int, KeptReply] = field(default_factory=dict)
    """The recorded replies by sequence number. The reply to a publish may be stored as the new name
    until it is hashed, because most are dropped before their bytes are needed."""
    fresh: list[int] = field(default_factory=list)
    """The sequence numbers of the replies that are not yet in the state hash. Some may already be
    dropped."""
    reported: dict[int, int] = field(default_factory=dict)
    """The hash of each reply that is in the state hash, by sequence number."""
    last_reported: tuple[int, int] | None = None
    """The session's (low, used_ms) as the state hash last received them."""
    last_hash: int = 0
    secret_hash: bytes = b""
    actor: Actor | None = None
    """The user who opened the session, or None if the cluster had no identity."""
    long: int = 0
    """The KiB that the session's replies take beyond the first KiB of each."""

    @property
    def end(self) -> tuple[bytes | str, ...]:
        """The optional last fields of the session's snapshot row: the hash of its secret, and its
        actor."""
        if self.actor is not None:
            return self.secret_hash, *self.actor
        return (self.secret_hash,) if self.secret_hash else ()


class SessionTable(TimedPart):
    """All open sessions."""

    def __init__(
        self,
        limits: MachineLimits,
        digest: Digest,
        features: Features,
        accounts: AccountTable,
        decoder: Decoder,
    ) -> None:
        self.opened = 0
        """The number of sessions ever opened, which is also the number of the newest one."""
        self._limits = limits
        self._digest = digest
        self._accounts = accounts
        self._decoder = decoder
        self._now_ms = self._reported_ms = 0
        """The time of the last :meth:`expire`, and that time when the state hash was last updated.
        Sessions that changed since then were used no earlier."""
        self._sessions: SortedDict[int, Session] = SortedDict()
        self._unknown = Session(accounts.nobody, 0)
        self._touched: dict[int, Session] = {}
        """The sessions that have changed since the state hash was last updated."""
        self._by_use: SortedDict[int, dict[int, None]] = SortedDict()
        """The sessions by the time of last use that the state hash has, longest unused first."""
        self._pack = msgpack.Packer(use_bin_type=True).pack
        self.index = 0
        """Log index of the current entry."""
        self.repeats = 0
        """The number of retried writes that were answered with a recorded reply that has a log
        position."""
        self._features = features
        self._calm_until_ms: float = 0
        """No session expires before this time. A use only postpones an expiry, and a new session
        lasts as long as any other."""
        self._units = 0
        """The total size of all recorded replies, in KiB."""
        digest.join(self)

    @property
    def _skip_max(self) -> int:
        return self._limits.session_skip_max if self._features.guarded_sessions else INTEGER_MAX

    def secret_hash(self, number: int) -> bytes | None:
        """Return the hash of a session's secret. It is empty if the session has no secret, and None
        if the session is unknown."""
        session = self._sessions.get(number)
        return None if session is None else session.secret_hash

    def actor(self, number: int) -> Actor | None:
        """Return the user who opened a session, if it exists and the cluster has an identity."""
        session = self._sessions.get(number)
        return None if session is None else session.actor

    def owner(self, number: int) -> tuple[Actor | None, Account]:
        """Return the :meth:`actor` of a session, and its quota account."""
        session = self._sessions.get(number, self._unknown)
        return session.actor, session.account

    def owners(self, numbers: Iterable[int]) -> tuple[list[Actor | None], list[Account]]:
        """Return the actors of these sessions, and their accounts."""
        found = [*map(self._sessions.get, numbers, repeat(self._unknown))]
        return [one.actor for one in found], [one.account for one in found]

    def __len__(self) -> int:
        return len(self._sessions)

    def open(
        self,
        now_ms: int,
        secret_hash: object = b"",
        by: object = None,
        admit: Callable[[Actor], None] = lambda actor: None,
    ) -> dict[str, Any]:
        """Open a session, for the actor ``by``. ``admit`` may raise a refusal. Raises
        :class:`LimitReached` when the table is full."""
        guarded = {}
        if not self._features.guarded_sessions:
            secret_hash, by = b"", None
        actor = None if by is None else check_actor(by)
        if secret_hash != b"":
            secret_hash = OpenSession(secret_hash).secret_hash  # type: ignore[arg-type]
            guarded = {"guarded": True}
        limit = self._limits.sessions_max
        if len(self._sessions) >= limit:
            raise LimitReached(
                f"{len(self._sessions)} request sessions, limit {limit}; none opened"
            )
        if actor is not None:
            admit(actor)
        self.opened += 1
        session = self._touched[self.opened] = self._sessions[self.opened] = Session(
            self._accounts.nobody, now_ms
        )
        session.secret_hash = secret_hash
        self._belongs(session, actor)
        return {"session": self.opened, "ttl_ms": self._limits.session_ttl_ms, **guarded}

    def _belongs(self, session: Session, actor: Actor | None) -> None:
        session.actor = actor
        if actor is not None:
            session.account = self._accounts.open_session(actor)

    def close(self, number: int) -> None:
        """Remove a session and its replies, if it exists."""
        session = self._sessions.pop(number, None)
        if session is not None:
            if session.actor is not None:
                self._accounts.close_session(session.actor)
            self._touched.pop(number, None)
            self._forget_below(number, session, max(session.replies, default=0) + 1)
            self._untell(number, session)

    def expire(self, now_ms: int) -> None:
        """Close expired sessions. Called once per entry; it also limits the number of unreported
        sessions."""
        if now_ms == self._now_ms:
            return
        self._now_ms = now_ms
        if len(self._touched) >= TOUCHED_MAX:
            self.settle()
        if now_ms < self._calm_until_ms:
            return
        while self.is_due(now_ms, now_ms):
            for number in sorted(self._by_use.peekitem(0)[1]):
                self.close(number)
        self._calm_until_ms = min(self._earliest_ms(), now_ms + self._limits.session_ttl_ms)

    def is_due(self, time_ms: int, now_ms: int) -> bool:
        """Whether a session expires at ``now_ms`` or earlier."""
        if now_ms < self._calm_until_ms or self._earliest_ms() > now_ms:
            return False
        self.settle()
        return self._earliest_ms() <= now_ms

    def next_expiry_ms(self, time_ms: int) -> int | None:
        self.settle()
        return int(self._earliest_ms()) if self._by_use else None

    def _earliest_ms(self) -> float:
        """A lower bound for the next expiry: sessions may have been used since the last report."""
        first_ms = self._by_use.peekitem(0)[0] if self._by_use else math.inf
        if self._touched:
            first_ms = min(first_ms, self._reported_ms)
        return float(first_ms + self._limits.session_ttl_ms)

    # -- one write --------------------------------------------------------------------------------

    def recall(
        self, number: int, seq: int, low: int, now_ms: int, body: Body
    ) -> dict[str, Any] | None:
        """Return the recorded reply of write ``seq``. None means that the caller must run the write
        and then :meth:`record` its reply.

        A recorded reply may have ``at``, the log position of the operation. Counts as use of the
        session and raises its low. Raises :class:`SessionExpired`, :class:`BadRequest`,
        :class:`OutcomeUnknown` or :class:`LimitReached`: the write must not run, and the refusal is
        not recorded.
        """
        session = self._sessions.get(number)
        if session is None:
            raise SessionExpired(f"request session {number} is not known; nothing was run")
        if not 1 <= low <= seq:
            raise BadRequest(f"seq is {seq} and low is {low}, expected 1 <= low <= seq; not run")
        # The first limit is never the higher one, and is quicker to look up.
        if low > session.low + self._limits.session_skip_max and low > session.low + self._skip_max:
            raise LimitReached(
                f"low of session {number} is {low}, {session.low} before: it may rise by "
                f"{self._skip_max} at a time; not run"
            )
        if low > session.low:
            self._forget_below(number, session, low)
            session.low = low
        session.used_ms = now_ms
        self._touched[number] = session
        if session.low <= seq < session.low + self._limits.session_window_max:
            reply = session.replies.get(seq)
            if reply is None:
                self._require_room(number, session)
                return None
            return self._again(number, seq, reply, body)
        if seq < session.low:
            raise OutcomeUnknown(
                f"write {seq} of session {number} is below {session.low}, the lowest its client "
                f"still waited for. It may have run before; it was not run now"
            )
        raise LimitReached(
            f"write {seq} of session {number} with {session.low} unanswered: a session has "
            f"at most {self._limits.session_window_max} writes in progress; not run"
        )

    def _again(self, number: int, seq: int, kept: KeptReply, body: Body) -> dict[str, Any]:
        placed = tail_of(kept)
        if len(placed) == 1:
            return _answer(placed[0])
        index, position, mark, reply = placed
        answer = _answer(reply)
        if not is_same(body, mark, answer, self._decoder):
            raise SessionExpired(
                f"write {seq} of session {number} was another operation; this one was not run. "
                f"Clients must not share a session"
            )
        self.repeats += 1
        return {**answer, "at": (index, position)}

    def _require_room(self, number: int, session: Session) -> None:
        """Raise :class:`LimitReached` if no further reply may be recorded for this session."""
        own, limits = len(session.replies) + session.long, self._limits
        has_room = own < limits.session_reply_units_max and self._units < limits.reply_units_max
        if has_room or not self._features.guarded_sessions:
            return
        if own >= limits.session_reply_units_max:
            raise LimitReached(
                f"session {number} has {own} KiB of recorded replies, limit "
                f"{limits.session_reply_units_max}; not run. Raising low drops them"
            )
        if self._units >= limits.reply_units_max and own >= limits.reply_units_free:
            raise LimitReached(
                f"all sessions have {self._units} KiB of recorded replies, limit "
                f"{limits.reply_units_max}, and session {number} {own}; not run. Raising low drops "
                f"them"
            )

    def is_tight(self, count: int) -> bool:
        """Whether ``count`` more replies may exceed the limit of all sessions."""
        return self._units + count >= self._limits.reply_units_max

    def _keep(self, session: Session, seq: int, kept: KeptReply) -> None:
        units = units_of(kept)
        self._units += units
        session.long += units - 1
        session.replies[seq] = kept
        session.fresh.append(seq)

    def record(
        self, number: int, seq: int, reply: dict[str, Any], position: int = 0, mark: int = 0
    ) -> None:
        """Record the reply of a write that :meth:`recall` let run, unless it closed its session.

        ``mark`` identifies the operation (:func:`~tracker_raft.machine.kept_reply.mark_of`).
        """
        session = self._sessions.get(number)
        if session is None:
            return
        ok = reply.get("ok")
        kept: Reply = self._pack(ok) if ok is not None else (reply["error"], reply["message"])
        placed: PlacedReply = (self.index, position, mark, kept)
        self._keep(session, seq, placed if self._features.guarded_sessions else kept)

    def recall_many(
        self, operations: Sequence[LoggedOperation], now_ms: int
    ) -> dict[int, dict[str, Any]]:
        """Return the recorded replies to several different writes, by their index in
        ``operations``. The others must run. Unlike :meth:`recall`, this returns a refusal as the
        reply."""
        replies = {}
        get, touched, window = self._sessions.get, self._touched, self._limits.session_window_max
        skip = self._skip_max
        for at, (number, seq, low, body) in enumerate(operations):
            session = get(number)
            if (
                session is not None
                and (was := session.low) <= low <= seq < low + window
                and seq not in (kept := session.replies)
                and low - was <= skip
                and not session.long
            ):  # the usual case: the steps of recall that apply
                if low == was + 1 and not session.reported:  # one write after the other
                    if kept.pop(was, None) is not None:
                        self._units -= 1
                elif low > was:
                    self._forget_below(number, session, low)
                session.low = low
                session.used_ms = now_ms
                touched[number] = session
                continue
            try:
                if (reply := self.recall(number, seq, low, now_ms, body)) is not None:
                    replies[at] = reply
            except P2PError as error:
                replies[at] = error.to_wire()
        return replies

    def record_bound(
        self,
        numbers: Iterable[int],
        seqs: Iterable[int],
        files: Iterable[NewName],
        positions: Iterable[int],
    ) -> None:
        """Record the replies to publishes of new names. A reply below the session's ``low`` is
        skipped, as a later write of the same entry may have raised it."""
        sessions, index, guarded = self._sessions, self.index, self._features.guarded_sessions
        for number, seq, file, at in zip(numbers, seqs, files, positions, strict=True):
            session = sessions[number]
            if seq >= session.low:
                session.replies[seq] = (index, at, 0, file) if guarded else file
                session.fresh.append(seq)
                self._units += 1

    def _forget_below(self, number: int, session: Session, low: int) -> None:
        """Drop the replies below ``low``, iterating over the smaller of numbers and replies."""
        replies = session.replies
        if len(replies) == 1:  # one write after the other
            (seq,) = replies
            if seq < low:
                if session.reported:
                    row = number, seq, replies[seq]
                    self._digest.remove_known(session.reported.pop(seq), _reply_item, row)
                del replies[seq]
                self._units -= 1 + session.long
                session.long = 0
            return
        if low - session.low < len(replies):
            gone = [seq for seq in range(session.low, low) if seq in replies]
        else:
            gone = [seq for seq in replies if seq < low]
        for seq in gone:
            reply, known = replies.pop(seq), session.reported.pop(seq, None)
            units = units_of(reply)
            self._units -= units
            session.long -= units - 1
            if known is not None:
                self._digest.remove_known(known, _reply_item, (number, seq, reply))

    # -- reporting to the digest ------------------------------------------------------------------

    def settle(self) -> None:
        """Add all changes of sessions and replies since the last call to the state hash."""
        touched, self._touched = self._touched, {}
        self._reported_ms = self._now_ms
        moved, rows = [], list[Item]()
        for number, one in touched.items():
            if (state := (one.low, one.used_ms)) != one.last_reported:
                self._untell(number, one)
                one.last_reported = state
                moved.append((number, state, one))
            for seq in one.fresh:
                if seq in one.replies:
                    rows.append(("reply", number, seq, *self._packed(one, seq)))
            one.fresh.clear()
        hashes = self._digest.insert_many([*map(_session_item, moved)])
        for (number, _, one), known in zip(moved, hashes, strict=True):
            one.last_hash = known
            if (same := self._by_use.get(one.used_ms)) is None:
                same = self._by_use[one.used_ms] = {}
            same[number] = None
        for row, known in zip(rows, self._digest.insert_many(rows), strict=True):
            touched[row[1]].reported[row[2]] = known

    def _settle_many(self) -> None:
        if len(self._touched) >= TOUCHED_MAX:
            self.settle()

    def _untell(self, number: int, session: Session) -> None:
        """Remove the last reported state of a session from the state hash and the expiry index."""
        if (state := session.last_reported) is not None:
            self._digest.remove_known(session.last_hash, _session_item, (number, state, session))
            same = self._by_use[state[1]]
            del same[number]
            if not same:
                del self._by_use[state[1]]

    def _packed(self, session: Session, seq: int) -> tuple[Any, ...]:
        """Return the fields that follow the sequence number in a reply's snapshot row, packing the
        reply if needed."""
        tail = tail_of(session.replies[seq])
        if isinstance(reply := tail[-1], tuple) and len(reply) != 2:
            reply = self._pack(bound(reply))
            tail = (*tail[:-1], reply)
            session.replies[seq] = tail if len(tail) > 1 else reply
        return tail

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``sessions`` and ``replies``.

        A session is (number, low, used_ms), then the hash of its secret and the fields of its actor
        if it has them. Sessions are sorted by used_ms and number.

        A reply is (session, seq, reply) or (session, seq, index, position, mark, reply). Replies
        are sorted by session and seq.
        """
        sessions, replies = row_checks.each(_check_session), row_checks.each(_check_reply)
        return (
            Table(
                "sessions",
                "session",
                itemgetter(3, 1),
                self._sessions_after,
                sessions,
                self.load_sessions,
                None,
            ),
            Table(
                "replies",
                "reply",
                itemgetter(1, 2),
                self._replies_after,
                replies,
                self.load_replies,
                None,
            ),
        )

    def _sessions_after(self, key: tuple[int, int] | None) -> Iterator[tuple[Any, Row]]:
        for used_ms in self._by_use.irange(None if key is None else key[0]):
            for number in sorted(self._by_use[used_ms]):
                if key is None or (used_ms, number) > key:
                    one = self._sessions[number]
                    yield (used_ms, number), (number, one.low, used_ms, *one.end)

    def _replies_after(self, key: tuple[int, int] | None) -> Iterator[tuple[Any, Row | None]]:
        """Yield the snapshot rows of the replies after ``key``. A session without replies yields a
        placeholder with seq 0, which no write has."""
        last, last_seq = key or (0, 0)
        for number in self._sessions.irange(last):
            replies = self._sessions[number].replies
            if number == last:
                replies = {seq: reply for seq, reply in replies.items() if seq > last_seq}
            elif not replies:
                yield (number, 0), None
            for seq in sorted(replies):
                yield (number, seq), (number, seq, *tail_of(replies[seq]))

    def load_sessions(self, rows: Iterable[Sequence[Any]]) -> None:
        for number, low, used_ms, *end in rows:
            session = self._touched[number] = self._sessions[number] = Session(
                self._accounts.nobody, used_ms, low
            )
            session.secret_hash, *actor = end or (b"",)
            self._belongs(session, Actor(*actor) if actor else None)
            self._settle_many()

    def load_replies(self, rows: Iterable[Sequence[Any]]) -> None:
        """Load replies after the sessions. Raises KeyError for a reply without a session."""
        for number, seq, *place, said in rows:
            session = self._sessions[number]
            reply: Reply = said if isinstance(said, bytes) else (said[0], said[1])
            if place:
                index, position, mark = place
                self._keep(session, seq, (index, position, mark, reply))
            else:
                self._keep(session, seq, reply)
            self._touched[number] = session
            self._settle_many()


def _reply_item(row: tuple[int, int, KeptReply]) -> Item:
    number, seq, kept = row
    return "reply", number, seq, *tail_of(kept)


def _session_item(row: tuple[int, tuple[int, int], Session]) -> Item:
    number, state, session = row
    return "session", number, *state, *session.end


def _answer(reply: Reply | NewName) -> dict[str, Any]:
    """Decode a recorded reply into the map that is sent to the client."""
    if isinstance(reply, bytes):
        return {"ok": msgpack.unpackb(reply)}
    if len(reply) == 2:
        word, text = reply
        return {"error": word, "message": text}
    return {"ok": bound(reply)}


def _check_session(
    number: int, low: int, used_ms: int, secret_hash: bytes = b"", *actor: Any
) -> None:
    row_checks.numbers(number, low, used_ms)
    if type(secret_hash) is not bytes:
        raise ValueError("an invalid hash of a secret")
    if actor:
        check_actor(actor)


def _check_reply(session: int, seq: int, *tail: Any) -> None:
    """Validate a recorded reply in a snapshot. ``tail`` is the reply, alone or after its log
    position and mark."""
    *place, reply = tail
    row_checks.numbers(session, seq, *place)
    if len(place) not in (0, 3):
        raise ValueError("a reply without its place")
    if type(reply) is bytes:
        if type(msgpack.unpackb(reply, strict_map_key=True)) is not dict:
            raise ValueError("a reply that is not a map")
    elif type(reply) is not list or [*map(type, reply)] != [str, str]:
        raise ValueError("an invalid reply")
