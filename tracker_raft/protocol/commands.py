"""The operations of the tracker by name: requests, replies and log operations.

Every operation is one request map and one reply map (``docs/internals/protocol.md`` lists them)::

    {"id": 7, "op": "publish", "session": 3, "seq": 12, "low": 12, "name": "models/a", ...}
    {"id": 7, "ok": {...}, "at": [104, 0]}   or   {"id": 7, "error": "conflict", "message": ...}

``at`` is the (log index, position in that entry) that the reply reflects. The operation classes
hold the fields of the operation only. The other keys of a request (``id``, ``session``,
``deadline_ms``...) are in :mod:`tracker_raft.protocol.envelope`.

Writes go through the log and need a request session, except ``open_session`` itself. Reads name a
consistency level.

This module imports the operations that every client uses. It loads the others when one is first
used: those of the core, and then :mod:`tracker_raft.protocol.operation_list`, which has all.

An operation checks its fields when it is made, so every instance is valid. Unknown keys are
ignored; unknown operations are refused.
"""

# ruff: noqa: F403

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

from tracker_raft.protocol.access import *
from tracker_raft.protocol.fields import *
from tracker_raft.protocol.fields import brief as brief
from tracker_raft.protocol.files import *
from tracker_raft.protocol.namespaces import *
from tracker_raft.protocol.operation import Level as Level
from tracker_raft.protocol.operation import Operation as Operation
from tracker_raft.protocol.operation import names_written as names_written
from tracker_raft.protocol.publishers import *
from tracker_raft.protocol.records import *
from tracker_raft.protocol.sessions import *
from tracker_raft.protocol.swarm import *
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from tracker_raft.protocol.operation_list import *
else:
    _SOURCES = "trackers", "write_queue", "retention", "batches", "role_requests", "operation_list"

    def _all_names() -> dict[str, Any]:
        with LATE_IMPORT:
            from tracker_raft.protocol import operation_list
        return {name: one for name, one in vars(operation_list).items() if name[0] != "_"}

    def __getattr__(name: str) -> Any:
        if name == "__all__":
            return [*_all_names()]
        for source in () if name[:1] == "_" else _SOURCES:
            with LATE_IMPORT:
                names = vars(import_module(f"{__package__}.{source}"))
            if name in names:
                return globals().setdefault(name, names[name])
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *_all_names()})
