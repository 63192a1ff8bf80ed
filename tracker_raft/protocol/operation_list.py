"""The list of the operations of all parts, and the tables that are derived from it. Pure.

Trackers need it to decode requests and the log. A client imports each operation from its module.

Every operation is one request map and one reply map (``docs/internals/protocol.md`` lists them)::

    {"id": 7, "op": "publish", "session": 3, "seq": 12, "low": 12, "name": "models/a", ...}
    {"id": 7, "ok": {...}, "at": [104, 0]}   or   {"id": 7, "error": "conflict", "message": ...}

``at`` is the (log index, position in that entry) that the reply reflects. The operation classes
hold the fields of the operation only. The other keys of a request (``id``, ``session``,
``deadline_ms``...) are in :mod:`tracker_raft.protocol.envelope`.

An operation checks its fields when it is made, so every instance is valid. Unknown keys are
ignored; unknown operations are refused.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from tracker_raft import versions
from tracker_raft.errors import UnknownOperation, Unsupported
from tracker_raft.fleet.protocol import (
    agents,
    copies,
    jobs,
    placements,
    releases,
    rollouts,
    staging,
    stores,
    turns,
)
from tracker_raft.origins.protocol import mirror_use
from tracker_raft.origins.protocol import operations as origins
from tracker_raft.protocol import (
    access,
    audit,
    backups,
    batches,
    files,
    namespaces,
    publishers,
    quotas,
    retention,
    role_requests,
    rollover,
    sessions,
    swarm,
    trackers,
    write_queue,
)
from tracker_raft.protocol.costs import BYTES_ONLY, Cost
from tracker_raft.protocol.operation import Kind, Operation
from tracker_raft.support.checks import brief


def by_name(things: Iterable[object]) -> dict[str, type[Operation]]:
    """The operation classes among ``things``. Raises ``TypeError`` for one without a declaration,
    or with the name of another."""
    found: dict[str, type[Operation]] = {}
    for cls in things:
        if isinstance(cls, type) and issubclass(cls, Operation) and cls is not Operation:
            if "declared" not in vars(cls):
                raise TypeError(f"{cls.__name__} lacks @write, @read, @control or @internal")
            if found.setdefault(cls.op, cls) is not cls:
                raise TypeError(f"two operations are named {cls.op!r}")
    return found


_MODULES: Final = (
    agents,
    copies,
    jobs,
    placements,
    releases,
    rollouts,
    staging,
    stores,
    turns,
    mirror_use,
    origins,
    access,
    audit,
    backups,
    batches,
    files,
    namespaces,
    publishers,
    quotas,
    retention,
    role_requests,
    rollover,
    sessions,
    swarm,
    trackers,
    write_queue,
)
DECLARED: Final = by_name(one for module in _MODULES for one in vars(module).values())
"""All operations, including those that only trackers log."""
BY_NAME: Final = {op: cls for op, cls in DECLARED.items() if cls.declared.role is not None}
"""Operations that clients may send."""
WRITES: Final = tuple(cls for cls in BY_NAME.values() if cls.declared.kind is Kind.WRITE)
READS: Final = tuple(cls for cls in BY_NAME.values() if cls.declared.kind is Kind.READ)
SINCE: Final = {
    versions.MEMBERS: versions.MEMBERS_SINCE,
    **{op: cls.declared.since for op, cls in DECLARED.items() if cls.declared.since is not None},
}
"""The cluster version from which an operation may be logged."""

RENEW_MANY: Final = "renew"
"""The name of the internal log operation ``{"op": "renew", "peers": [peer...]}``, which combines
the lease renewals of one second."""
COSTS: Final = {
    **{op: cls.cost for op, cls in DECLARED.items()},
    RENEW_MANY: Cost(0, 36),
    "": BYTES_ONLY,
}
"""What each operation costs in the log. The empty name stands for a tracker's own."""
STEERING: Final = frozenset(op for op, cls in DECLARED.items() if cls.steers)
"""The writes that a busy tracker admits beyond its limit."""
HEARTBEATS: Final = frozenset(op for op, cls in DECLARED.items() if cls.is_heartbeat)
"""The operations that an overloaded tracker runs even after their deadline."""


def parse(message: Mapping[str, Any]) -> Operation:
    """Decode the operation in a request map. Raises :class:`UnknownOperation`, :class:`BadRequest`.

    For requests only, not for the log: it refuses names that earlier releases allowed.
    """
    op = message.get("op")
    cls = BY_NAME.get(op) if isinstance(op, str) else None
    if cls is None:
        raise unknown(op)
    operation = cls.from_wire(message)
    operation.check_request()
    return operation


def unknown(op: object) -> UnknownOperation:
    """The refusal of an unknown operation."""
    return UnknownOperation(f"operation {brief(op)} is not known here")


def too_early(op: str, version: int) -> Unsupported | None:
    """The refusal of ``op`` in a cluster at ``version``; None if it may be logged."""
    least = SINCE.get(op, versions.OLDEST)
    if version >= least:
        return None
    return Unsupported(
        f"the cluster is at version {version}, {op!r} needs {least}; it rises when all trackers "
        f"run release {versions.SOFTWARE_SINCE[least]} or later. Nothing was done"
    )
