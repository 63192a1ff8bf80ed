"""Rows of the audit trail as sentences: ``ann published models/a v3``. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from tracker_raft.protocol.commands import DECLARED

PHRASES: Final = {op: cls.declared.phrase for op, cls in DECLARED.items() if cls.declared.phrase}
OTHER: Final = "{action} {name} {detail}"


def sentence(row: Mapping[str, Any]) -> str:
    """``row``: of the reply to ``audit``."""
    phrase = PHRASES.get(row["action"], OTHER).format_map(row)
    return " ".join(f"{row['user']} {phrase}".split())
