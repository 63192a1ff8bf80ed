"""Rows of the audit trail as sentences: ``ann published models/a v3``. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from tracker_raft.protocol.operation_list import DECLARED

PHRASES: Final = {op: cls.declared.phrase for op, cls in DECLARED.items() if cls.declared.phrase}
OTHER: Final = "{action} {name} {detail}"


def described(rows: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the audit ``rows``, each with a sentence added as ``text``."""
    return [{**row, "text": sentence(row)} for row in rows]


def sentence(row: Mapping[str, Any]) -> str:
    """Return a row of the reply to ``audit`` as a sentence, such as ``ann published models/a
    v3``."""
    phrase = PHRASES.get(row["action"], OTHER).format_map(row)
    return " ".join(f"{row['user']} {phrase}".split())
