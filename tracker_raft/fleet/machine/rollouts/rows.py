"""Defines the records of a rollout: a row for each host, and the last good version. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Any, Final, NamedTuple

from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX, check_host
from tracker_raft.fleet.protocol.presence import Presence, check_server
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.table import Row
from tracker_raft.protocol.fields import check_peer, check_text, split_reference
from tracker_raft.protocol.signatures import check_signature

IDLE: Final = ""
QUEUED: Final = SwitchState.QUEUED.value
SWITCHING: Final = SwitchState.SWITCHING.value
RETURNING: Final = SwitchState.RETURNING.value
FAILED: Final = SwitchState.FAILED.value
PARKED: Final = "parked"
"""The state of a release 0.4.0 agent that has asked to run a preheated version. It waits, and never
gets a turn."""
_STATES: Final = IDLE, QUEUED, SWITCHING, RETURNING, FAILED, PARKED
_ABSENT, _SERVING = Presence.ABSENT.value, Presence.SERVING.value

RESTORED_MS: Final = 1
"""The placeholder for a deadline in a row that was restored from a backup. The first entry replaces
it, so that hosts have time to come back."""

_FIELDS_6: Final = 23
"""The number of fields of a host's row at cluster version 6."""
_FIELDS_7: Final = 27
_FIELDS_8: Final = 29
_WITHOUT_EPOCH: Final = 37

Version = tuple[int, bytes]
"""The number and the content of a version."""


class HostRow(NamedTuple):
    """A row of ``rollout_hosts``: one agent in the rollouts of one reference.

    A stored row keeps these invariants, which ``tests/sim/fleet/model`` checks in every state:

    * ``IDLE``: The host waits for nothing. ``order``, ``run``, ``since_ms`` and ``due_ms`` are 0.
      A plain row also has no ``interruptions`` or ``retries``. In every other state, ``version``
      and ``content`` are set.
    * ``QUEUED``: It waits for a turn. Only this state has an ``order``. ``run``, ``since_ms`` and
      ``due_ms`` are 0, and the host is not leaving.
    * ``SWITCHING``: It has a turn since ``since_ms``, and is not leaving. Only a turn has a
      ``run``.
    * ``RETURNING``: It keeps its turn after a failure, with the invariants of ``SWITCHING``. Only
      this state can be cleared.
    * ``FAILED``: Its turn is over, so ``run`` and ``since_ms`` are 0. It runs another version than
      ``version``, or is down. It is the only state without a turn that can have a ``due_ms``.
    * ``PARKED``: It never gets a turn. ``order``, ``run``, ``since_ms`` and ``due_ms`` are 0.

    In any state, a host that is leaving runs a version and is not down, and only a host that is
    down has a ``key``.
    """

    name: str
    peer: str
    host: str
    runs: int = 0
    """The version that the host runs, or ran before it went down. It is 0 if there is none."""
    is_down: bool = False
    """Whether the host's server is out of service after a failure. This does not change during a
    turn."""
    is_exact: bool = False
    """Whether the running agent has reported ``runs`` and ``is_down`` itself. Otherwise they are
    inferred from its ready marks."""
    is_skipped: bool = False
    """Whether an operator has let the rollouts go past this host."""
    is_leaving: bool = False
    """Whether the host is no longer chosen, but keeps its link until its successor runs."""
    state: str = IDLE
    version: int = 0
    """The number of the version that ``state`` and ``interruptions`` are about. ``content`` is its
    content id."""
    content: bytes = b""
    order: int = 0
    """The host's position in the queue. A retry gives a failed host 0, so that it goes first."""
    asks: int = 0
    """The number of times that the host was queued. Each time changes its assignments, which wakes
    its agent again."""
    run: int = 0
    """The id of the agent process that may be executing the switch command, or 0."""
    since_ms: int = 0
    """The time at which the host got its turn to switch."""
    interruptions: int = 0
    """The number of times that the switch command was interrupted before it succeeded or failed."""
    verdict: int = 0
    """The rank of this host's failure among those on the target version, or 0 if it has none. Such
    a failure halts a rollout that has a limit."""
    message: str = ""
    """The reason why the host's switch failed."""
    previous: int = 0
    """The version that the host rolled back to after a failure, or 0."""
    is_cleared: bool = False
    """Whether a retry or another version has cleared the failure while the host is still rolling
    back."""
    retries: int = 0
    """The number of automatic retries so far, which sets the back-off."""
    due_ms: int = 0
    """The time at which a silent host loses its turn, or a failed one tries again. 0 means
    never."""
    serial: int = 0
    """The sequence number of the last report from the agent's current process."""
    has_command: bool = False
    """Whether the host is a *server*: its agent has reported on a switch, and has not said that it
    only moves a link. This and the following fields are unused before cluster version 7."""
    is_lagging: bool = False
    """Whether the host wants to finish ``version`` even if a newer one supersedes it."""
    replaced_ms: int = 0
    """The time at which a new agent appeared under the same host name, or 0 if none has."""
    key: str = ""
    """The agent's key id, kept while the host is down, because the key may be revoked long after
    the agent has gone."""
    has_successor: bool = False
    """Whether a new server has made up for this one, which is down or silent in its turn. This and
    the next field are unused before cluster version 8."""
    passed: int = 0
    """The superseded versions that the host has loaded. Bit n stands for version ``runs - n``."""
    presence: str = ""
    """This and the next two fields are the agent's last
    :class:`~tracker_raft.fleet.protocol.presence.ServerReport` outside a turn. They and all later
    ones are unused before cluster version 10."""
    programs: str = ""
    left: str = ""
    absent_ms: int = 0
    """The time since which the server is absent."""
    began_in: int = 0
    """The number of the release during which the host began to serve. It is 0 once the host has
    replaced another."""
    ceased_in: int = 0
    """The number of the release during which the host last ceased to serve."""
    fell_alone: bool = False
    """Whether the host is down, and no release has caused that."""
    stands_for: str = ""
    """The peer that this host has replaced, unless this host has served through a switch since."""
    epoch: int = 0
    """The epoch of the reference in which the row was last stored (:mod:`.backlog`)."""

    def stored(self) -> Row:
        """Return the row for snapshots and the digest. Fields added after cluster version 6 are
        left out if all are unset."""
        if self.epoch:
            return self
        if any(self[_FIELDS_7:]):
            return self[:_WITHOUT_EPOCH] if any(self[_FIELDS_8:]) else self[:_FIELDS_8]
        return self[:_FIELDS_7] if any(self[_FIELDS_6:]) else self[:_FIELDS_6]

    @property
    def target(self) -> Version:
        return self.version, self.content

    @property
    def has_turn(self) -> bool:
        return self.state in (SWITCHING, RETURNING)

    @property
    def is_absent(self) -> bool:
        return self.presence == _ABSENT

    @property
    def only_links(self) -> bool:
        """Whether no server follows the host's link, as far as its agent knows."""
        return self.is_absent or not self.has_command

    @property
    def serves(self) -> bool:
        """Whether a server runs the host's version, or did so when its turn began."""
        is_there = self.has_command and self.presence in ("", _SERVING)
        return is_there and bool(self.runs) and not self.is_down

    @property
    def has_failed(self) -> bool:
        """Whether the host has a failure that a retry would clear."""
        return bool(self.verdict) or (self.state in (RETURNING, FAILED) and not self.is_cleared)

    @property
    def is_plain(self) -> bool:
        """Whether the row only records which version an idle, healthy host runs."""
        is_special = self.is_down or self.is_skipped or self.is_leaving or self.verdict
        return self.state == IDLE and not is_special

    @property
    def is_untroubled(self) -> bool:
        return not (self.is_down or self.is_skipped or self.verdict or self.is_absent)

    @property
    def only_waits(self) -> bool:
        """Whether a host serves a version and is queued, like most hosts during a rollout. Only its
        own agent, its placement or another target can change such a row."""
        return self.state == QUEUED and bool(self.runs) and self.is_untroubled

    def has_loaded(self, version: int) -> bool:
        return has_loaded(self.runs, self.passed, version)

    def changed(self, **fields: Any) -> HostRow:
        """The row with these fields. It is faster than ``_replace``, above all if none differs."""
        values = None
        for field, value in fields.items():
            if self[at := _POSITIONS[field]] != value:
                values = values or [*self]
                values[at] = value
        return self if values is None else tuple.__new__(HostRow, values)

    def plain(self) -> HostRow:
        """The row without the remains of earlier turns."""
        return tuple.__new__(HostRow, _PLAIN(self + _BLANK))

    def in_state(self, state: str) -> HostRow:
        """The row in another state, without the times and marks of the one that it leaves."""
        return self.changed(state=state, order=0, run=0, since_ms=0, due_ms=0, is_cleared=False)


_POSITIONS: Final = {field: at for at, field in enumerate(HostRow._fields)}
_BLANK: Final = HostRow("", "", "")
_LASTING: Final = {
    "name",
    "peer",
    "host",
    "runs",
    "is_exact",
    "asks",
    "serial",
    "has_command",
    "replaced_ms",
    "passed",
    *HostRow._fields[_FIELDS_8:],
}
_PLAIN: Final = itemgetter(
    *(at if field in _LASTING else len(_BLANK) + at for field, at in _POSITIONS.items())
)
"""Takes the lasting fields from a row, and the others from a blank one that is appended to it."""


def has_loaded(runs: int, passed: int, version: int) -> bool:
    """Whether a host whose row has these fields has loaded a version at some time."""
    return version <= runs and bool((passed | 1) >> (runs - version) & 1)


class GoodRow(NamedTuple):
    """A row of ``last_good``: the latest versions of a reference whose rollouts completed."""

    name: str
    version: int
    content: bytes
    pointer: bytes = b""
    """The signed statement that the reference named this version, or empty if there was none."""
    before: int = 0
    """The number of the previous last good version, or 0 if there was none."""
    before_content: bytes = b""
    before_pointer: bytes = b""
    awaits_ms: int = 0
    """The time until which hosts may come back after a restore, before a rollout can complete."""

    def followed_by(self, newer: GoodRow, *, is_repeat: bool) -> GoodRow:
        """Return the row once ``newer`` is the last good version. It remembers the latest earlier
        version that ``newer`` does not repeat."""
        if is_repeat:
            return self._replace(version=newer.version, pointer=newer.pointer)
        return newer._replace(
            before=self.version, before_content=self.content, before_pointer=self.pointer
        )

    def earlier(self) -> GoodRow | None:
        """Return the row of the previous good version, if any, for when the last one is removed."""
        if not self.before:
            return None
        return GoodRow(self.name, self.before, self.before_content, self.before_pointer)


def carried(rows: Iterable[Row]) -> Iterator[Row]:
    """Yield the host rows that a restored cluster inherits. It has no agents, but its halts and
    turns hold."""
    for fields in rows:
        row = HostRow(*fields)._replace(serial=0, is_leaving=False, absent_ms=0)
        if row.has_turn:
            yield row._replace(due_ms=RESTORED_MS).stored()
        elif row.verdict or (row.is_down and not row.is_skipped):
            yield row.in_state(FAILED if row.state == FAILED and row.verdict else IDLE).stored()


def carried_good(rows: Iterable[Row]) -> Iterator[Row]:
    return (GoodRow._make(row)._replace(awaits_ms=RESTORED_MS) for row in rows)


def check_host_row(*fields: Any) -> None:
    if len(fields) not in (_FIELDS_6, _FIELDS_7, _FIELDS_8, _WITHOUT_EPOCH, len(_BLANK)):
        raise ValueError(f"a host of a rollout with {len(fields)} fields")
    row = HostRow(*fields)
    if len(row.stored()) != len(fields):
        raise ValueError("a host of a rollout with needless fields")
    split_reference(row.name)
    check_peer(row.peer)
    if row.stands_for:
        check_peer(row.stands_for)
    check_host(row.host)
    check_server(row.presence, row.programs, row.left)
    check_text("message", row.message, MESSAGE_BYTES_MAX)
    for field, default in HostRow._field_defaults.items():
        value = getattr(row, field)
        if type(value) is not type(default):
            raise ValueError(f"a host of a rollout with an invalid {field}")
        if type(default) is int:
            row_checks.numbers(value)
    row_checks.indices(row.order, row.asks, row.verdict, row.retries, row.interruptions)
    if row.state not in _STATES or (row.is_cleared and row.state != RETURNING):
        raise ValueError("a host of a rollout in an unknown state")
    if row.state != IDLE or row.content:
        row_checks.content(row.content)
    if row.due_ms and not (row.has_turn or row.state == FAILED):
        raise ValueError("a host of a rollout with a time limit for nothing")


def check_good_row(*fields: object) -> None:
    if len(fields) != len(GoodRow._fields):
        raise ValueError(f"a last good version with {len(fields)} fields")
    row = GoodRow._make(fields)
    split_reference(row.name)
    row_checks.numbers(row.version, row.before, row.awaits_ms)
    row_checks.content(row.content)
    if row.before or row.before_content != b"":
        row_checks.content(row.before_content)
    for pointer in (row.pointer, row.before_pointer):
        if pointer != b"":
            check_signature("pointer", pointer)
