"""Rows of the audit trail as sentences: ``ann published models/a v3``. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, Stage
from tracker_raft.protocol.commands import DECLARED

PHRASES: Final = {op: cls.declared.phrase for op, cls in DECLARED.items() if cls.declared.phrase}
OTHER: Final = "{action} {name} {detail}"


def described(rows: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return the audit ``rows``, which come newest first, each with a sentence added as ``text``.

    A push has a row for its start, one for its version and one for each tag. The newest of them
    gets a text for the whole push, and the others are marked as ``repeated``.
    """
    found = list[dict[str, Any]]()
    ends: dict[tuple[str, str], dict[str, Any]] = {}
    details: dict[tuple[str, str], str] = {}
    for row in rows:
        found.append(one := {**row, "text": sentence(row)})
        version, _, tag = row["detail"].partition(" as ")
        push = row["name"], version
        end = ends.get(push)
        if row["action"] == Stage.op and end is not None:
            one["repeated"] = True
            del ends[push]
        elif row["action"] == CommitStage.op and end is not None and end["index"] == row["index"]:
            one["repeated"] = True
            details[push] += f", {tag}" if tag else ""
            end["text"] = sentence({**end, "detail": details[push]})
        elif row["action"] in (CommitStage.op, EndStage.op):
            ends[push], details[push] = one, row["detail"]
    return found


def sentence(row: Mapping[str, Any]) -> str:
    """Return a row of the reply to ``audit`` as a sentence, such as ``ann published models/a
    v3``."""
    phrase = PHRASES.get(row["action"], OTHER).format_map(row)
    return " ".join(f"{row['user']} {phrase}".split())
