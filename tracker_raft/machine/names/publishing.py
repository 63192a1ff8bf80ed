"""Runs adjacent publishes of an entry together. Pure.

Most operations in a log publish new names, each in a different session. Every tracker runs all of
them, so their cost limits the throughput of the cluster. If all names are new and different, and no
operation is repeated, their order does not matter, and each step handles all of them at once. All
other operations run one by one. Both ways give the same state and replies
(``tests/property/test_publishing.py``).
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import compress
from typing import Any, Final

from tracker_raft.errors import P2PError
from tracker_raft.machine.applied import Outcome
from tracker_raft.machine.names.record import NewName
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.sessions import SessionTable
from tracker_raft.protocol.commands import Publish, is_plain, plain_columns
from tracker_raft.protocol.entries import ROW, SIGNED_ROW, LoggedOperation
from tracker_raft.protocol.signatures import are_for_first_versions

_LENGTHS: Final = ({ROW}, {SIGNED_ROW})
_SIZE: Final = 1
"""The index of the size among the fields that follow the name in a publish."""
_LABELS: Final = 5
"""The index at which owner and group stand among the fields of a publish."""


def kind_of(operation: LoggedOperation) -> int:
    """Return a number that is equal for publishes that may run together, or 0 for any other
    operation."""
    body = operation[3]
    if type(body) is tuple and len(body) in (ROW, SIGNED_ROW) and body[0] == Publish.op:
        return len(body)
    return 0


def are_alike(operations: Sequence[LoggedOperation]) -> bool:
    """Whether there are operations, and all of them are publishes of the same kind."""
    if len(operations) == 1:
        return kind_of(operations[0]) > 0
    bodies: list[Any] = [operation[3] for operation in operations]
    if {*map(type, bodies)} != {tuple} or {*map(len, bodies)} not in _LENGTHS:
        return False
    return [body[0] for body in bodies].count(Publish.op) == len(bodies)


def run_together(
    operations: Sequence[LoggedOperation],
    first: int,
    sessions: SessionTable,
    registry: Registry,
    now_ms: int,
) -> list[Outcome] | None:
    """Run publishes of the same :func:`kind_of` as a batch, from position ``first`` of the current
    entry.

    Return their outcomes. None means that they must run one by one, and that nothing has changed.
    """
    if len(operations) == 1:
        done = _run_alone(operations[0], first, sessions, registry, now_ms)
        return None if done is None else [done]
    numbers, seqs, lows, bodies = zip(*operations, strict=True)
    if len({*zip(numbers, seqs, strict=True)}) < len(operations):
        return None
    _, names, *fields = zip(*bodies, strict=True)
    signatures: list[Any] = [fields.pop()] if len(bodies[0]) == SIGNED_ROW else []
    if not plain_columns(names, *fields) or len({*names}) < len(names):
        return None
    if signatures and not are_for_first_versions(*signatures):
        return None
    accounts = sessions.accounts(numbers)
    if not registry.accounts.have_room(accounts, fields[_SIZE]):
        return None
    homes = registry.homes(names)
    if homes is None or sessions.is_tight(len(operations)):
        return None
    labels = [""] * len(names), [""] * len(names)
    end = signatures or [[b""] * len(names)]
    if accounts:
        abouts = [registry.about(sessions.actor(number)) for number in numbers]
    else:
        abouts = [registry.about(None)] * len(names)
    files: list[NewName] = [*zip(names, *fields, *labels, *end, abouts, strict=True)]
    replies = sessions.recall_many(numbers, seqs, lows, now_ms, bodies)
    columns: list[Any] = [homes, range(first, first + len(names)), numbers, seqs, files]
    columns += accounts or [None] * len(names), names, *fields, *signatures
    if any(replies):  # some are repeats or refused
        new = [reply is None for reply in replies]
        columns = [[*compress(column, new)] for column in columns]
    homes, positions, numbers, seqs, bound, publishers, *columns = columns
    none = [""] * len(bound)
    columns[_LABELS:_LABELS] = none, none
    abouts = [file[-1] for file in bound] if registry.wall_ms else []
    registry.bind(homes, columns, positions, publishers if accounts else (), abouts)
    sessions.record_bound(numbers, seqs, bound, positions)
    return [reply or file for reply, file in zip(replies, files, strict=True)]


def _run_alone(
    operation: LoggedOperation,
    position: int,
    sessions: SessionTable,
    registry: Registry,
    now_ms: int,
) -> Outcome | None:
    """Run a single publish of a new name, or return None if it needs the general path. This is
    faster than a batch of one, which is what every entry of a lone client holds."""
    body: Any
    number, seq, low, body = operation
    _, name, content, size, manifest_bytes, piece_bytes, *more = body
    signature = more[0] if more else b""
    about = registry.about(sessions.actor(number))
    file: NewName = (name, content, size, manifest_bytes, piece_bytes, "", "", signature, about)
    if more and not are_for_first_versions(more):
        return None
    if not is_plain((*file[:-2], False)) or not registry.is_free(name):
        return None
    account = sessions.account(number)
    if account is not None and not registry.accounts.has_room(account, size):
        return None
    try:
        reply = sessions.recall(number, seq, low, now_ms, body)
    except P2PError as error:
        return error.to_wire()
    if reply is not None:
        return reply
    registry.bind_one(file, position, account)
    sessions.record_bound((number,), (seq,), (file,), (position,))
    return file
