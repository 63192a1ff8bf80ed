"""Deprecated: the former place of :mod:`tracker_raft.protocol.commands`."""

from __future__ import annotations

from typing import Any

from tracker_raft.protocol import commands
from tracker_raft.support import deprecated

_RENAMED = {"BY_WORD": "BY_NAME", "UNSOURCED_MAX_MS": "UNSEEDED_MAX_MS", "Watch": "WatchChanges"}


def __getattr__(name: str) -> Any:
    successor = _RENAMED.get(name, name)
    if (name.startswith("_") and name != "__all__") or not hasattr(commands, successor):
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    deprecated.warn(__name__, commands.__name__)
    return getattr(commands, successor)
