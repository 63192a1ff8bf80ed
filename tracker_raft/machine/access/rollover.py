"""The replacement of the cluster's authorities. Pure.

Private keys are never here: the trackers hand them to each other. This table says which authorities
are new, which trackers have their keys, and since when they count.

Steps
-----
1. *Begin*: a tracker has made new authorities. The keys of all trackers that are no members are
   revoked. Nothing else changes until every member has the new private keys, however long one of
   them is down.
2. *Issue*: every member has them, and a certificate by the new authority. All certificates come
   from the new authorities from now on. Those by earlier ones are accepted until each of them has
   ended.
3. *Finish*: no others are accepted.

If a second one begins before step 2, and a member has the new private keys, the first one goes on.
Otherwise whoever made these keys may be gone, and the second one replaces it.

If it is *urgent*, somebody else has the private keys of the present authorities. Then only the keys
that belonged to members at the first step get the new ones, steps 2 and 3 are one, and all join
lines end with them. Clients are not cut off: the trackers renew the certificate of each key in the
log, whatever certificate it has now.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from tracker_raft.errors import BadRequest, Conflict
from tracker_raft.machine.access.keys import DAY_MS, KEPT_MS, AccessTable
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.access import CLIENT_DAYS, check_key
from tracker_raft.protocol.rollover import AdvanceRollover, BeginRollover, RolloverStep

ACCEPTED_MS: Final = CLIENT_DAYS * DAY_MS + KEPT_MS
"""How long the old authorities are accepted: longer than any certificate of a client is valid."""


class Rollover(NamedTuple):
    """The state of the latest replacement of the cluster's certificate authorities."""

    trackers: bytes
    clients: bytes
    """The SHA-256 of the new client authority's certificate. ``trackers`` is the same for the
    tracker authority."""
    urgent: bool
    members: str
    """Keys of the trackers that get the new private keys, separated by spaces."""
    holders: str
    """The key ids of the trackers that already have the new private keys, separated by spaces."""
    issued_ms: int = 0
    """The time since which the new authorities issue all certificates, or 0 if they do not yet."""
    ends_ms: int = 0
    """The time from which only certificates of the new authorities are accepted."""

    @property
    def authorities(self) -> tuple[bytes, bytes]:
        return self.trackers, self.clients

    def goes_on(self, members: Iterable[str]) -> bool:
        """Return whether this rollover can continue: it is not urgent, does not issue yet, and one
        of the key ids in ``members`` can give the new private keys to the others."""
        is_open = not (self.issued_ms or self.urgent)
        return is_open and not {*self.holders.split()}.isdisjoint(members)

    def is_finished(self, now_ms: int) -> bool:
        """Whether only the new authorities are accepted."""
        return bool(self.issued_ms) and now_ms >= self.ends_ms


class RolloverTable(TimedPart):
    """The latest replacement of the certificate authorities, if there was one. A method that raises
    has changed nothing, apart from removing expired rows of ``access``."""

    def __init__(self, access: AccessTable, digest: Digest) -> None:
        self._access = access
        self._digest = digest
        self.last: Rollover | None = None

    def begin(self, wanted: BeginRollover, now_ms: int) -> dict[str, Any]:
        """Start replacing the certificate authorities. Raises :class:`Conflict` or
        :class:`Unavailable`."""
        last = self.last
        if last is not None and last.trackers == wanted.trackers:
            return {}
        if last is not None and last.issued_ms and now_ms < last.ends_ms and not wanted.urgent:
            raise Conflict(
                f"the authorities were replaced {(now_ms - last.issued_ms) // DAY_MS} days ago, "
                f"and some clients may know only those before; nothing was done. 'rotate-ca "
                f"--finish' ends that early"
            )
        members = self._access.keys_of_trackers(wanted.nodes, now_ms)
        self._access.revoke_other_trackers(members, now_ms)
        if last is not None and not wanted.urgent and last.goes_on(members):
            return {}
        keys = " ".join(sorted(members))
        self._put(Rollover(wanted.trackers, wanted.clients, wanted.urgent, keys, ""))
        return {}

    def advance(self, wanted: AdvanceRollover, now_ms: int) -> dict[str, Any]:
        """Record one step of the rollover: hold, issue or finish. Raises :class:`Conflict` or
        :class:`BadRequest`."""
        last = self.last
        if last is None or last.trackers != wanted.trackers:
            raise Conflict("other authorities were made since; nothing was done")
        match wanted.step:
            case RolloverStep.HOLD:
                if not wanted.key:
                    raise BadRequest("key is missing; nothing was done")
                holders = {*last.holders.split(), wanted.key}
                self._put(last._replace(holders=" ".join(sorted(holders))))
            case RolloverStep.ISSUE if not last.issued_ms:
                ends_ms = now_ms if last.urgent else now_ms + ACCEPTED_MS
                self._put(last._replace(issued_ms=max(now_ms, 1), ends_ms=ends_ms))
                if last.urgent:
                    self._access.end_tokens()
            case RolloverStep.FINISH:
                if not last.issued_ms:
                    raise Conflict("not all trackers have the new authorities yet; nothing changed")
                self._put(last._replace(ends_ms=min(last.ends_ms, now_ms)))
        return {}

    def may_hold(self, node: str, key: str) -> bool:
        """Whether the tracker linked as ``node``, with a certificate for ``key``, gets the new
        private keys. Others may have issued that certificate, so the log says whose key it is."""
        last = self.last
        if last is None or self._access.tracker_of(key) != node:
            return False
        # One that joined after the first step gets them too, unless it may be an intruder.
        return not last.urgent or key in last.members.split()

    def lacking(self, nodes: Iterable[str]) -> tuple[str, ...]:
        """Return the trackers among ``nodes`` that do not have the new private keys."""
        keys = () if self.last is None else self.last.holders.split()
        holders = {self._access.tracker_of(key) for key in keys}
        return tuple(node for node in nodes if node not in holders)

    def next_expiry_ms(self, time_ms: int) -> int | None:
        """Return when the old authorities stop being accepted, if that is after ``time_ms``."""
        last = self.last
        return last.ends_ms if last is not None and last.ends_ms > time_ms else None

    def _put(self, new: Rollover) -> None:
        if self.last is not None:
            self._digest.remove("rollover", *self.last)
        self.last = new
        self._digest.add("rollover", *new)

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``rollover``, which has at most one row."""
        check = row_checks.each(_check_rollover)
        return (
            Table("rollover", "rollover", lambda _: "", self._rows_after, check, self.load, None),
        )

    def _rows_after(self, key: str | None) -> Iterator[tuple[str, Row]]:
        if key is None and self.last is not None:
            yield "", self.last

    def load(self, rows: Iterable[Iterable[Any]]) -> None:
        for row in rows:
            self._put(Rollover(*row))


def _check_rollover(
    trackers: bytes,
    clients: bytes,
    urgent: bool,
    members: str,
    holders: str,
    issued_ms: int,
    ends_ms: int,
) -> None:
    row_checks.content(trackers)
    row_checks.content(clients)
    if type(urgent) is not bool:
        raise ValueError("a rollover that is neither urgent nor not")
    for key in [*members.split(), *holders.split()]:
        check_key(key)
    row_checks.numbers(issued_ms, ends_ms)
