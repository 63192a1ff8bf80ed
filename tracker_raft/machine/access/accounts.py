"""Accounts: what each key uses of the cluster, and what it may use. Pure.

Rules
-----
* A version counts with its size for the key that published it, as long as it is kept. A name counts
  for the key that published its newest version.
* So the use follows from the records of the names. It is in neither the digest nor snapshots, and
  is counted again when a snapshot is loaded. The same is true of open request sessions.
* A publish needs room for the whole new version. What it replaces is released after that.
* Removing is always allowed, also above the quota.
* A quota belongs to a key. The common one holds for all keys without their own, but not for
  operators, who can change it.

An account is the first 8 bytes of a key id, as at the end of the ids of its peers. Should several
keys have the same, they share the use and the lowest of their quotas.

Every publish is checked and counted. So each session refers to its :class:`Account`, and many
publishes are checked at once (:meth:`AccountTable.have_room`).
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from typing import Any, Final

from tracker_raft.config import MachineLimits
from tracker_raft.errors import LimitReached
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import Actor, check_key
from tracker_raft.protocol.quotas import AS_ALL, KINDS, UNLIMITED, SetQuota

ACCOUNT_BYTES: Final = 8
_NONE: Final[dict[str, int]] = {}
_UNITS: Final = {"names": "names", "size": "bytes"}


class Account:
    """The names, bytes and sessions that one key uses, and its quota."""

    __slots__ = ("id", "is_revoked", "names", "operating", "quota", "sessions", "size")

    def __init__(self, id: bytes, quota: dict[str, int]) -> None:
        self.id = id
        """The first bytes of the key id. The empty id stands for all callers without a
        certificate."""
        self.names = 0
        self.size = 0
        """The total bytes of all versions that count for this account."""
        self.sessions = 0
        """Open request sessions."""
        self.operating = 0
        """The number of open sessions that an operator or a tracker opened."""
        self.quota = quota
        """The account's own limits by kind, which override the common ones."""
        self.is_revoked = False
        """Whether this account's requests must be checked against the revoked keys."""


class AccountTable(StatePart):
    """The use of all accounts, and the quotas. A method that raises has changed nothing."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self._limits = limits
        self._digest = digest
        self._accounts: dict[bytes, Account] = {}
        """The accounts that use any names, bytes or sessions, by id."""
        self._rows: dict[bytes, dict[tuple[str, str], int]] = {}
        """Quotas by key and kind, for each account. Those of the empty key are the common ones."""
        self._own: dict[bytes, dict[str, int]] = {}
        """The lowest quota of each kind among the keys of each account."""
        self.nobody = Account(b"", _NONE)
        self._most_names: float = limits.names_per_key
        """The common quota of names. ``_most_size`` is the common quota of bytes."""
        self._most_size: float = math.inf

    def of(self, key: str) -> Account:
        """The account of a key id; :attr:`nobody` for an empty one."""
        return self._of(_account_of(key))

    def _of(self, id: bytes) -> Account:
        """Return the account with this id. An account that uses nothing is made anew, and not
        stored."""
        if not id:
            return self.nobody
        return self._accounts.get(id) or Account(id, self._own.get(id, _NONE))

    # -- use --------------------------------------------------------------------------------------

    def charge(self, id: bytes, names: int, size: int, sessions: int = 0) -> Account:
        """Add to what an account uses; negative numbers release."""
        account = self._of(id)
        account.names += names
        account.size += size
        account.sessions += sessions
        if account.names or account.size or account.sessions:
            self._accounts[id] = account
        else:
            self._accounts.pop(id, None)
        return account

    def open_session(self, actor: Actor) -> Account:
        account = self.charge(_account_of(actor.key), 0, 0, 1)
        account.operating += actor.is_operator
        return account

    def close_session(self, actor: Actor) -> None:
        self.charge(_account_of(actor.key), 0, 0, -1).operating -= actor.is_operator

    def revoke(self, key: str) -> None:
        """Drop the quotas of a revoked key, and mark its account, which may still have open
        sessions."""
        self.of(key).is_revoked = True
        for kind in KINDS if _account_of(key) in self._rows else ():
            self._set(key, kind, None)

    def quota(self, account: Account, kind: str, *, is_operator: bool = False) -> int:
        """Return the limit of ``kind`` for ``account``, or :data:`UNLIMITED`. ``is_operator`` says
        that the account belongs to an operator, even if it has no open session."""
        limit = account.quota.get(kind)
        if limit is None:
            limit = UNLIMITED if account.operating or is_operator else self._common(kind)
        return limit

    def quota_of(self, actor: Actor, kind: str) -> int:
        """Return the limit of ``kind`` for ``actor``. Each request asks for one."""
        if not self._own and kind != "names":
            return UNLIMITED
        return self.quota(self.of(actor.key), kind, is_operator=actor.is_operator)

    def _common(self, kind: str) -> int:
        default = self._limits.names_per_key if kind == "names" else UNLIMITED
        return self._own.get(b"", _NONE).get(kind, default)

    def require(self, account: Account, names: int, size: int) -> None:
        """Raise :class:`LimitReached` unless ``account`` may publish this much more."""
        if account is self.nobody:
            return
        for kind, more in (("names", names), ("size", size)):
            limit, used = self.quota(account, kind), getattr(account, kind)
            if more and limit != UNLIMITED and used + more > limit:
                raise LimitReached(
                    f"you have published {used} {_UNITS[kind]}, and {more} more would exceed your "
                    f"quota of {limit}; nothing was published. Remove some, or ask an operator to "
                    f"raise it with 'p2p-cluster user quota'"
                )

    def has_room(self, account: Account, size: int) -> bool:
        """Return whether the quota of ``account`` allows one new name of ``size`` bytes."""
        is_usual = (
            account.names < self._most_names
            and account.size + size <= self._most_size
            and not account.quota
            and not account.is_revoked
        )
        return is_usual or self.have_room((account,), (size,))

    def have_room(self, accounts: Sequence[Account], sizes: Sequence[int]) -> bool:
        """Return whether the quotas allow all these publishes together: one new name for each pair
        of account and size. False means that some may be refused."""
        most_names, most_size = self._most_names - len(accounts), self._most_size - sum(sizes)
        near = [
            account
            for account in dict.fromkeys(accounts)
            if account.names > most_names
            or account.size > most_size
            or account.quota
            or account.is_revoked
        ]
        if not near:  # the usual case
            return True
        sums: dict[Account, tuple[int, int]] = {}
        for account, more in zip(accounts, sizes, strict=True):
            names, size = sums.get(account, (0, 0))
            sums[account] = names + 1, size + more
        try:
            for account in near:
                self.require(account, *sums[account])
        except LimitReached:
            return False
        return not any(account.is_revoked for account in near)

    # -- quotas -----------------------------------------------------------------------------------

    def change(self, wanted: SetQuota) -> None:
        """Set or clear the quotas in ``wanted``. Raises :class:`LimitReached` if the table is
        full."""
        values = {kind: getattr(wanted, kind) for kind in KINDS}
        new = {kind: value for kind, value in values.items() if value is not None}
        before = self._rows.get(_account_of(wanted.key), {})
        set_now = [kind for kind, value in new.items() if value != AS_ALL]
        added = sum((wanted.key, kind) not in before for kind in set_now)
        count, limit = sum(map(len, self._rows.values())), self._limits.quotas_max
        if added and count + added > limit:
            raise LimitReached(f"{count} quotas, limit {limit}; nothing was changed")
        for kind, value in new.items():
            self._set(wanted.key, kind, None if value == AS_ALL else value)

    def _set(self, key: str, kind: str, limit: int | None) -> None:
        id = _account_of(key)
        rows = self._rows.setdefault(id, {})
        if (before := rows.pop((key, kind), None)) is not None:
            self._digest.remove("quota", key, kind, before)
        if limit is not None:
            rows[key, kind] = limit
            self._digest.add("quota", key, kind, limit)
        own: dict[str, int] = {}
        for (_, each), one in rows.items():
            own[each] = min(one or own.get(each, UNLIMITED), own.get(each) or one)
        self._own[id] = own
        if not rows:
            del self._rows[id], self._own[id]
        if id in self._accounts:
            self._accounts[id].quota = own
        self._most_names = self._common("names") or math.inf
        self._most_size = self._common("size") or math.inf

    def shown(self, key: str, *, is_operator: bool) -> dict[str, Any]:
        """Return the reply to ``quota``: the key's use, its limits and the common limits."""
        account = self.of(key)
        return {
            "used": {kind: getattr(account, kind) for kind in ("names", "size", "sessions")},
            "quota": {kind: self.quota(account, kind, is_operator=is_operator) for kind in KINDS},
            "common": {kind: self._common(kind) for kind in KINDS},
        }

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``quotas``: (key, kind, limit), sorted by key and kind."""
        check = row_checks.each(_check_quota)
        return (
            Table(
                "quotas", "quota", itemgetter(1, 2), self._rows_after, check, self.load, all_rows
            ),
        )

    def _rows_after(self, place: tuple[str, str] | None) -> Iterator[tuple[Any, Row]]:
        rows = {place: limit for own in self._rows.values() for place, limit in own.items()}
        for found in sorted(rows):
            if place is None or found > place:
                yield found, (*found, rows[found])

    def load(self, rows: Iterable[tuple[str, str, int]]) -> None:
        for key, kind, limit in rows:
            self._set(key, kind, limit)


def _account_of(key: str) -> bytes:
    return bytes.fromhex(key[: 2 * ACCOUNT_BYTES])


def _check_quota(key: str, kind: str, limit: int) -> None:
    if key != "":
        check_key(key)
    if kind not in KINDS:
        raise ValueError("a quota of an unknown kind")
    row_checks.numbers(limit)
