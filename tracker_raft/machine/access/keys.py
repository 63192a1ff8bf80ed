"""Join tokens, and the keys with a certificate. Pure.

Rules
-----
* A token lets a limited number of keys join until its end. A key that joins again with the same
  token uses it once, so an interrupted join can be repeated on any tracker.
* A key is here from its first certificate until :data:`KEPT_MS` after its last one has ended. A
  revoked key is here for longer than any of its certificates can be valid.
* From cluster version 4 on that time is :data:`RENEWABLE_MS`, so a host that was switched off keeps
  its key. A full table goes back to :data:`KEPT_MS`, to make room. And a revoked key stays
  while it has a role in a namespace, or its thief could join again and have that role.
* From cluster version 8 on, a key then *lapses* if it is revoked, has a role or owns names.
  Its row stays with the end 0, so it can still be revoked by name, and joins again only if it is
  not. Only a full table drops such rows, and never one with a role.
* Revoking a key ends the token that it joined with, whose secret its owner knows, and the tokens
  that it made. Each key has the one that invited it, so an operator can find those who joined with
  them.
* Ended rows are removed by later operations of this table, some at a time. Until then they count
  towards the limits, but have no effect.
* A cluster without identity has no rows, and the same state hash and snapshot as before.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from itertools import filterfalse, islice
from operator import itemgetter
from typing import Any, Final, NamedTuple

from sortedcontainers import SortedDict, SortedList

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Conflict, Forbidden, LimitReached, NotFound, Unavailable
from tracker_raft.machine.access.accounts import Account, AccountTable
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.access import (
    KEY_CHARS_MIN,
    TRACKER_DAYS,
    AccessRole,
    Actor,
    AddToken,
    Keys,
    RenewKey,
    UseToken,
    check_key,
    check_principal,
    check_role,
)
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import Signature
from tracker_raft.versions import Features

DAY_MS: Final = 86_400_000
KEPT_MS: Final = DAY_MS
"""How long a key is kept after its last certificate ends. Certificates end by the clocks of the
machines that check them, which may be late."""
RENEWABLE_MS: Final = 30 * DAY_MS
ENDED_MAX: Final = 64
"""The most expired keys that one operation removes."""


_FIRST_ALIVE: Final = 1, ""
"""The place in the order of expiry that follows all lapsed keys."""
FOUND_MAX: Final = 8
"""The most keys that a search for a user examines by name, and again by id prefix."""


class Token(NamedTuple):
    """A join token, which lets a limited number of keys join with one role until it expires."""

    token: bytes
    role: str
    name: str
    uses: int
    """The number of keys that may still join with this token."""
    ends_ms: int
    maker: str = ""
    """The id of the key that created this token."""

    @property
    def row(self) -> tuple[Any, ...]:
        return self if self.maker else self[:-1]


class Key(NamedTuple):
    """The cluster's record of one key: its owner, its expiry and whether it is revoked."""

    key: str
    role: str
    """The key's access role. Role and :attr:`name` are empty if the key was revoked without ever
    having joined."""
    name: str
    token: bytes
    """The token with which the key joined, or empty if it used none."""
    ends_ms: int
    """The logical time at which the key's last certificate ends."""
    revoked: bool
    inviter: str = ""
    """The id of the key that created this key's join token, or empty if that is unknown."""

    @property
    def row(self) -> tuple[Any, ...]:
        return self if self.inviter else self[:-1]


class AccessTable(StatePart):
    """The join tokens and the known keys. A method that raises has changed nothing, apart from
    removing expired rows."""

    def __init__(
        self, limits: MachineLimits, digest: Digest, features: Features, accounts: AccountTable
    ) -> None:
        self._limits = limits
        self._accounts = accounts
        self._digest = digest
        self._tokens: dict[bytes, Token] = {}
        self._keys: SortedDict[str, Key] = SortedDict()
        self._named: dict[str, dict[str, None]] = {}
        """Keys by name."""
        self._trackers: dict[str, None] = {}
        """Keys of trackers that are not revoked."""
        self.revocations = 0
        """A count that rises when a key is revoked. It is neither stored nor in the digest."""
        self._ends: SortedList[tuple[int, str]] = SortedList()
        """A pair (ends_ms, key) for each key, in order of expiry."""
        self._features = features
        self.has_role: Callable[[str], bool] = lambda key: False
        """A callback that returns whether a key has a role in any namespace."""
        self.key_changes = 0
        """Counts the keys that were stored or dropped, for caches."""
        self.on_other_line: Callable[[str, str], None] = lambda before, after: None

    # -- tokens -----------------------------------------------------------------------------------

    def add_token(self, wanted: AddToken, now_ms: int, maker: str = "") -> dict[str, Any]:
        """Store a join token. ``maker`` is the caller's key, or empty if it has none. Raises
        :class:`LimitReached`."""
        self._remove_ended(now_ms)
        limit = self._limits.tokens_max
        if wanted.token not in self._tokens and len(self._tokens) >= limit:
            raise LimitReached(f"{len(self._tokens)} join tokens, limit {limit}; none was added")
        ends_ms = now_ms + wanted.ttl_ms
        whose = wanted.role, wanted.name
        self._put_token(Token(wanted.token, *whose, wanted.uses, ends_ms, maker))
        return {"ttl_ms": wanted.ttl_ms}

    def remove_token(self, token: bytes, now_ms: int) -> dict[str, Any]:
        """Delete a join token. Raises :class:`NotFound`."""
        self._remove_ended(now_ms)
        if token not in self._tokens:
            raise NotFound("there is no such join token (any more)")
        self._drop_token(token)
        return {}

    def use_token(self, wanted: UseToken, now_ms: int) -> dict[str, Any]:
        """Admit a key with a join token, and return its role and name. Raises :class:`Forbidden` or
        :class:`LimitReached`."""
        self._remove_ended(now_ms)
        token, known = self._tokens.get(wanted.token), self._keys.get(wanted.key)
        if token is None:
            raise Forbidden("the join line is not valid, or not any more; nothing was done")
        if known is not None and known.revoked:
            raise Forbidden(f"key {wanted.key[:16]} is revoked; nothing was done")
        if known is not None and known.token == token.token:
            return self._renewed(known, now_ms)
        if not token.uses:
            raise Forbidden(
                "the join line was used as often as it allows; nothing was done. Ask an operator "
                "for a new one from 'p2p-cluster invite', with --uses N for several machines"
            )
        name = token.name or wanted.name
        new = Key(wanted.key, token.role, name, token.token, now_ms, False, token.maker)
        reply = self._admit(new, now_ms)
        self._put_token(token._replace(uses=token.uses - 1))
        if known is not None:
            self.on_other_line(known.token.hex(), token.token.hex())
        return reply

    def end_tokens(self) -> None:
        """Delete all join tokens."""
        for token in [*self._tokens]:
            self._drop_token(token)

    def line_of(self, key: str) -> str:
        """Return the id of the token with which ``key`` last joined, or an empty string."""
        known = self._keys.get(key)
        return "" if known is None else known.token.hex()

    def has_joined(self, key: str, token: bytes) -> bool:
        """Whether the last join of ``key`` was with ``token``."""
        known = self._keys.get(key)
        return known is not None and known.token == token

    def role_of(self, token: bytes, now_ms: int) -> str | None:
        found = self._tokens.get(token)
        return None if found is None or found.ends_ms <= now_ms else found.role

    def shown_tokens(self, now_ms: int) -> dict[str, Any]:
        """Return the reply to ``tokens``: the join tokens that can still be used."""
        rows = [
            {
                "token": one.token,
                "role": one.role,
                "name": one.name,
                "uses": one.uses,
                "ttl_ms": one.ends_ms - now_ms,
                "maker": one.maker,
            }
            for _, one in sorted(self._tokens.items())
            if one.uses and one.ends_ms > now_ms
        ]
        return {"tokens": rows}

    # -- keys -------------------------------------------------------------------------------------

    def renew_key(self, wanted: RenewKey, now_ms: int) -> dict[str, Any]:
        """Record that a key gets a new certificate, and return its role and name. Raises
        :class:`Forbidden` or :class:`LimitReached`."""
        self._remove_ended(now_ms)
        known = self._keys.get(wanted.key)
        if known is None:  # it was made before the cluster, as the first tracker's
            return self._admit(
                Key(wanted.key, wanted.role, wanted.name, b"", now_ms, False), now_ms
            )
        if known.revoked:
            raise Forbidden(f"key {wanted.key[:16]} is revoked; nothing was done")
        return self._renewed(known, now_ms)

    def revoke(self, key: str, now_ms: int) -> dict[str, Any]:
        """Revoke ``key``, and delete the tokens that it joined with or created. Raises
        :class:`LimitReached`."""
        self._remove_ended(now_ms)
        known = self._keys.get(key)
        if known is None:
            self._require_room()
            known = Key(key, "", "", b"", 0, True)
        ends_ms = now_ms + TRACKER_DAYS * DAY_MS  # trackers renew theirs without asking
        self._put_key(known._replace(ends_ms=ends_ms, revoked=True))
        for token in [*self._tokens.values()]:
            if token.token == known.token or token.maker == key:
                self._drop_token(token.token)
        return {"role": known.role, "name": known.name}

    def keys_of_trackers(self, nodes: Iterable[str], now_ms: int) -> tuple[str, ...]:
        """The key of each of these trackers. Raises :class:`Unavailable` if one is not known yet,
        and :class:`Conflict` if a tracker has several."""
        found = []
        for node in nodes:
            own = [key for key in sorted(self._named.get(node, ())) if self._is_valid(key, now_ms)]
            if not own:
                raise Unavailable(
                    f"no certificate of tracker {node} is known yet; nothing was done"
                )
            if len(own) > 1:
                ids = ", ".join(key[:16] for key in own)
                raise Conflict(
                    f"tracker {node} has {len(own)} certificates: {ids}; nothing was done. Revoke "
                    f"those that it does not use; its 'status' shows the one in use"
                )
            found += own
        return tuple(found)

    def _is_valid(self, key: str, now_ms: int) -> bool:
        """Return whether ``key`` belongs to a tracker and has a valid certificate."""
        return bool(self.tracker_of(key)) and self._keys[key].ends_ms > now_ms

    def has_certificate(self, node: str, now_ms: int) -> bool:
        """Whether the tracker ``node`` has a valid certificate."""
        return any(self._is_valid(key, now_ms) for key in self._named.get(node, ()))

    def tracker_of(self, key: str) -> str:
        """The node id of the tracker with this key; empty if it is of no tracker, or revoked."""
        known = self._keys.get(key)
        is_tracker = known is not None and known.role == AccessRole.TRACKER and not known.revoked
        return known.name if known is not None and is_tracker else ""

    def revoke_other_trackers(self, members: Collection[str], now_ms: int) -> None:
        """Revoke the keys of all trackers but ``members``."""
        for key in [key for key in self._trackers if key not in members]:
            self.revoke(key, now_ms)

    def issued_before(self, time_ms: int, now_ms: int) -> int:
        """How many clients have a valid certificate that was issued before ``time_ms``."""
        last_ms = time_ms + AccessRole.READER.days * DAY_MS
        some = self._ends.irange((now_ms, "g"), (last_ms, ""), inclusive=(False, False))
        found = (self._keys[key] for _, key in some)
        return sum(not one.revoked and one.role != AccessRole.TRACKER for one in found)

    def owner_of(self, key: str, now_ms: int) -> tuple[str, str] | None:
        """Role and name of the owner of a key; None if it is revoked, or not known any more."""
        known = self._keys.get(key)
        if known is None or known.revoked or not known.ends_ms:
            return None
        return None if known.ends_ms + self._kept_ms() <= now_ms else (known.role, known.name)

    def key_left_ms(self, key: str, now_ms: int) -> int:
        known = self._keys.get(key)
        return 0 if known is None else max(known.ends_ms - now_ms, 0)

    def is_revoked(self, key: str) -> bool:
        known = self._keys.get(key)
        return known is not None and known.revoked

    def trackers(self, now_ms: int) -> list[str]:
        """The keys of all trackers with a valid certificate, in no order."""
        return [key for key in self._trackers if self._keys[key].ends_ms > now_ms]

    def is_operator(self, key: str) -> bool:
        """Whether the certificate of ``key`` allows everything, as far as the cluster knows it."""
        known = self._keys.get(key)
        return known is not None and known.role in (AccessRole.OPERATOR, AccessRole.TRACKER)

    def require_valid(self, actor: Actor | None) -> None:
        """Raise :class:`Forbidden` if the key of ``actor`` was revoked. Trackers refuse its
        requests, but one may be on its way."""
        if actor is not None and self.is_revoked(actor.key):
            raise Forbidden(f"the certificate of {actor.name} was revoked; nothing was done")

    def name_of(self, key: str) -> str:
        """Return the name of the key's owner, or an empty string for an unknown key."""
        known = self._keys.get(key)
        return "" if known is None else known.name

    def shown(self, record: FileRecord) -> dict[str, Any]:
        """Return a version's record as a look-up sends it, with the key id and name of each known
        signer."""
        signed = filter(None, (record.signature, record.pointer))
        keys = dict.fromkeys(Signature.parse(data).signer for data in signed)
        signers = tuple((key, name) for key in keys if (name := self.name_of(key)))
        return replace(record, signers=signers).to_wire()

    def find(self, user: str, among: Iterable[str] | None = None) -> str:
        """Return the key of a user, given a name, a key id or the first digits of an id.

        ``among`` limits the search to these keys. None means all keys that are not revoked, and any
        whole id. Raises :class:`NotFound` or :class:`Conflict`.
        """
        is_id = len(user) >= KEY_CHARS_MIN
        if among is not None:
            found = [
                key
                for key in among
                if self.name_of(key) == user or (is_id and key.startswith(user))
            ]
        else:
            some = islice(self._keys.irange(user, user + "g"), FOUND_MAX) if is_id else ()
            named = self._named.get(user, {})
            alive = [*islice((key for key in named if self._keys[key].ends_ms), FOUND_MAX)]
            both = dict.fromkeys([*(alive or sorted(named)[:FOUND_MAX]), *some])
            found = [key for key in both if not self._keys[key].revoked]
        if len(found) > 1:
            ids = ", ".join(key[:16] for key in sorted(found))
            raise Conflict(f"{user!r} means several keys: {ids}; give one id. Nothing was done")
        if found:
            return found[0]
        if among is None and parse_content_hex(user) is not None and not self.is_revoked(user):
            return user
        raise NotFound(f"nobody here has the name or key id {user!r}; nothing was done")

    def page(
        self, wanted: Keys, now_ms: int, account_of: Callable[[str], Account]
    ) -> dict[str, Any]:
        """Return the reply to ``keys``: one page of keys, each with its owner and use."""
        found = [self._keys[key] for key in self._after(wanted.after, wanted.limit + 1)]
        rows = [
            {
                "key": one.key,
                "role": one.role,
                "name": one.name,
                "ttl_ms": max(one.ends_ms - now_ms, 0),
                "revoked": one.revoked,
                "age_ms": _age_ms(one, now_ms),
                "inviter": one.inviter,
                "token": one.token,
                "names": account.names,
                "size": account.size,
            }
            for one in found[: wanted.limit]
            for account in (account_of(one.key),)
        ]
        return {"keys": rows, "more": len(found) > wanted.limit}

    def _after(self, key: str, count: int) -> Iterator[str]:
        return islice(self._keys.irange(key, inclusive=(False, True)), count)

    def _admit(self, new: Key, now_ms: int) -> dict[str, Any]:
        if new.key not in self._keys:
            self._require_room()
        return self._renewed(new, now_ms)

    def _renewed(self, key: Key, now_ms: int) -> dict[str, Any]:
        """Store ``key`` with the end of a certificate that is issued now."""
        ends_ms = now_ms + AccessRole(key.role).days * DAY_MS
        self._put_key(key._replace(ends_ms=ends_ms))
        return {"role": key.role, "name": key.name}

    def _require_room(self) -> None:
        limit = self._limits.keys_max
        if len(self._keys) >= limit:
            raise LimitReached(f"{len(self._keys)} keys, limit {limit}; nothing was done")

    # -- rows -------------------------------------------------------------------------------------

    def _kept_ms(self) -> int:
        """Return how long a key is kept after its last certificate ends."""
        has_room = len(self._keys) < self._limits.keys_max
        return RENEWABLE_MS if self._features.renewable_keys and has_room else KEPT_MS

    def _remove_ended(self, now_ms: int) -> None:
        for token in [one.token for one in self._tokens.values() if one.ends_ms <= now_ms]:
            self._drop_token(token)
        first_kept = now_ms - self._kept_ms() + 1, ""
        if len(self._keys) >= self._limits.keys_max:
            lapsed = (key for _, key in self._ends.irange(None, _FIRST_ALIVE))
            for key in list(islice(filterfalse(self.has_role, lapsed), ENDED_MAX)):
                self._drop_key(key)
        for _, key in list(islice(self._ends.irange(_FIRST_ALIVE, first_kept), ENDED_MAX)):
            known = self._keys[key]
            if self._features.lapsed_keys and self._matters(known):
                self._put_key(known._replace(ends_ms=0))
            elif known.revoked and self._features.renewable_keys and self.has_role(key):
                self._put_key(known._replace(ends_ms=now_ms))
            else:
                self._drop_key(key)

    def _matters(self, key: Key) -> bool:
        """Return whether the cluster remembers ``key`` after its time."""
        if len(self._keys) >= self._limits.keys_max or key.role == AccessRole.TRACKER:
            return self.has_role(key.key)
        return key.revoked or self.has_role(key.key) or self._accounts.of(key.key).names > 0

    def _put_token(self, token: Token) -> None:
        if token.token in self._tokens:
            self._drop_token(token.token)
        self._tokens[token.token] = token
        self._digest.add("token", *token.row)

    def _drop_token(self, token: bytes) -> None:
        self._digest.remove("token", *self._tokens.pop(token).row)

    def _put_key(self, key: Key) -> None:
        if key.key in self._keys:
            self._drop_key(key.key)
        self._keys[key.key] = key
        self.key_changes += 1
        self.revocations += key.revoked
        self._named.setdefault(key.name, {})[key.key] = None
        if key.role == AccessRole.TRACKER and not key.revoked:
            self._trackers[key.key] = None
        self._ends.add((key.ends_ms, key.key))
        self._digest.add("key", *key.row)

    def _drop_key(self, key: str) -> None:
        known = self._keys.pop(key)
        self.key_changes += 1
        self._trackers.pop(key, None)
        self._ends.remove((known.ends_ms, key))
        same = self._named[known.name]
        del same[key]
        if not same:
            del self._named[known.name]
        self._digest.remove("key", *known.row)

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``tokens`` and ``keys``. A row has the fields of
        :class:`Token` or :class:`Key`, and rows are sorted by the first field. An empty last field
        is left out."""
        tokens, keys = row_checks.each(_check_token), row_checks.each(_check_key)
        return (
            Table(
                "tokens", "token", itemgetter(1), self._tokens_after, tokens, self.load_tokens, None
            ),
            Table("keys", "key", itemgetter(1), self._keys_after, keys, self.load_keys, _carried),
        )

    def _tokens_after(self, token: bytes | None) -> Iterator[tuple[bytes, Row]]:
        for found in sorted(self._tokens):
            if token is None or found > token:
                yield found, self._tokens[found].row

    def _keys_after(self, key: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._keys.irange(key, inclusive=(False, True)):
            yield found, self._keys[found].row

    def load_tokens(self, rows: Iterable[Iterable[Any]]) -> None:
        for row in rows:
            self._put_token(Token(*row))

    def load_keys(self, rows: Iterable[Iterable[Any]]) -> None:
        for row in rows:
            key = Key(*row)
            self._put_key(key)
            if key.revoked:
                self._accounts.revoke(key.key)


def _age_ms(key: Key, now_ms: int) -> int:
    """Return the time since the key's last certificate was issued, or 0 for a revoked key."""
    return 0 if key.revoked else now_ms + AccessRole(key.role).days * DAY_MS - key.ends_ms


def _check_token(
    token: bytes, role: str, name: str, uses: int, ends_ms: int, maker: str | None = None
) -> None:
    row_checks.content(token)
    check_role(role)
    if name != "":
        check_principal(name)
    row_checks.numbers(uses, ends_ms)
    if maker is not None:
        check_key(maker)


def _check_key(
    key: str,
    role: str,
    name: str,
    token: bytes,
    ends_ms: int,
    revoked: bool,
    inviter: str | None = None,
) -> None:
    check_key(key)
    if type(revoked) is not bool:
        raise ValueError("a key that is neither revoked nor not")
    if (role, name) != ("", "") or not revoked:
        check_role(role)
        check_principal(name)
    if token != b"":
        row_checks.content(token)
    row_checks.numbers(ends_ms)
    if inviter is not None:
        check_key(inviter)


def _carried(rows: Iterable[Row]) -> Iterator[Row]:
    """Return the keys that a restored cluster inherits: all but the trackers' unrevoked keys.

    Old trackers sign nothing for a new cluster, and the new trackers log their keys when they
    start.
    """
    keys = (Key(*row) for row in rows)
    return (key for key in keys if key.revoked or key.role != AccessRole.TRACKER)
