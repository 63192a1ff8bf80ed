"""Runs adjacent publishes of an entry together. Pure.

Most operations in a log publish new names, each in a different session. Every tracker runs all of
them, so their cost limits the throughput of the cluster. If all names are new and different, and no
operation is repeated, their order does not matter, and each step handles all of them at once. All
other operations run one by one. Both ways give the same state and replies
(``tests/property/test_publishing.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress, repeat
from typing import Any, Final

from tracker_raft.errors import P2PError
from tracker_raft.machine.access.audit import AuditTrail
from tracker_raft.machine.applied import Outcome
from tracker_raft.machine.names.record import NewName
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.version_info import abouts_of
from tracker_raft.machine.sessions import SessionTable
from tracker_raft.protocol.entries import ROW, SIGNED_ROW, LoggedOperation
from tracker_raft.protocol.files import Publish, is_plain, plain_contents, plain_names
from tracker_raft.protocol.signatures import are_for_first_versions

_LENGTHS: Final = ROW, SIGNED_ROW
_PUBLISH: Final = Publish.op


def kind_of(operation: LoggedOperation) -> int:
    """Return a number that is equal for publishes that may run together, or 0 for any other
    operation."""
    body = operation[3]
    if type(body) is tuple and len(body) in _LENGTHS and body[0] == _PUBLISH:
        return len(body)
    return 0


def are_alike(operations: Sequence[LoggedOperation]) -> bool:
    """Whether there are operations, and all of them are publishes of the same kind."""
    if not operations or not (kind := kind_of(operations[0])):
        return False
    for _, _, _, body in operations[1:]:
        if type(body) is not tuple or len(body) != kind or body[0] != _PUBLISH:
            return False
    return True


def run_together(
    operations: Sequence[LoggedOperation],
    first: int,
    sessions: SessionTable,
    registry: Registry,
    audit: AuditTrail,
    now_ms: int,
) -> list[Outcome] | None:
    """Run publishes of the same :func:`kind_of` as a batch, from position ``first`` of the current
    entry.

    Return their outcomes. None means that they must run one by one, and that nothing has changed.
    """
    count = len(operations)
    if count == 1:
        return _run_alone(operations[0], first, sessions, registry, audit, now_ms)
    numbers, seqs, _, bodies = zip(*operations, strict=True)
    if len({*numbers}) < count and len({*zip(numbers, seqs, strict=True)}) < count:
        return None
    _, names, contents, sizes, manifests, pieces, *signed = zip(*bodies, strict=True)
    if not plain_contents(contents, sizes, manifests, pieces) or not plain_names(names):
        return None
    if len({*names}) < count or (signed and not are_for_first_versions(*signed)):
        return None
    actors, accounts = sessions.owners(numbers)
    if not registry.accounts.have_room(accounts, sizes):
        return None
    homes = registry.homes(names)
    if homes is None or sessions.is_tight(count):
        return None
    none, signatures = repeat(""), signed[0] if signed else repeat(b"")
    columns = names, contents, sizes, manifests, pieces, none, none, signatures
    files: list[Any] = [*zip(*columns, abouts_of(registry.wall_ms, actors), strict=False)]
    outcomes = files
    new: Sequence[Any] = files, names, range(first, first + count), numbers, seqs, actors, accounts
    if replies := sessions.recall_many(operations, now_ms):  # some are repeats or refused
        runs = [at not in replies for at in range(count)]
        homes, *new = ([*compress(column, runs)] for column in (homes, *new))
        outcomes = [replies.get(at, file) for at, file in enumerate(files)]
    files, names, positions, numbers, seqs, actors, accounts = new
    registry.bind(files, homes, positions, accounts)
    sessions.record_bound(numbers, seqs, files, positions)
    audit.note_publishes(positions, actors, names)
    return outcomes


def _run_alone(
    operation: LoggedOperation,
    position: int,
    sessions: SessionTable,
    registry: Registry,
    audit: AuditTrail,
    now_ms: int,
) -> list[Outcome] | None:
    """Run a single publish of a new name, or return None if it needs the general path. This is
    faster than a batch of one, which is what every entry of a lone client holds."""
    body: Any
    number, seq, low, body = operation
    _, name, content, size, manifest_bytes, piece_bytes = body[:ROW]
    signature = b""
    if len(body) == SIGNED_ROW and not are_for_first_versions([signature := body[ROW]]):
        return None
    if not is_plain((name, content, size, manifest_bytes, piece_bytes, "", "", False)):
        return None
    actor, account = sessions.owner(number)
    if not registry.is_free(name) or not registry.accounts.has_room(account, size):
        return None
    try:
        reply = sessions.recall(number, seq, low, now_ms, body)
    except P2PError as error:
        return [error.to_wire()]
    if reply is not None:
        return [reply]
    about = registry.about(actor)
    file: NewName = (name, content, size, manifest_bytes, piece_bytes, "", "", signature, about)
    registry.bind_one(file, position, account)
    sessions.record_bound((number,), (seq,), (file,), (position,))
    if actor is not None:
        audit.note(position, actor, _PUBLISH, name, "v1")
    return [file]
