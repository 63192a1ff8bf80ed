"""Checks what a write requires of a name, before the write changes anything. Pure."""

from __future__ import annotations

from tracker_raft.errors import Conflict, NotFound
from tracker_raft.machine.names.record import VersionHistory
from tracker_raft.machine.names.registry import Registry
from tracker_raft.protocol.files import other_files


def require_content(registry: Registry, reference: str, content: bytes) -> None:
    """Raise :class:`NotFound` unless ``reference`` names a published or staged version with
    ``content``. An empty ``content`` requires nothing."""
    if content and registry.by_name_or_staged(reference).content != content:
        raise NotFound(other_files(reference))


def refuse_other_content(registry: Registry, reference: str, content: bytes) -> None:
    """As :func:`require_content`, but a version that is gone passes."""
    if content:
        try:
            found = registry.by_name_or_staged(reference)
        except NotFound:
            return
        if found.content != content:
            raise NotFound(other_files(reference))


def require_at(name: str, tag: str, history: VersionHistory, expected: int) -> None:
    """Raise :class:`Conflict` unless ``tag``, or without one the bare name, is at the version
    ``expected``. 0 expects none."""
    found = history.tagged(tag) if tag else history.kept[-1].version if history.kept else 0
    if found != expected:
        reference = f"{name}@{tag}" if tag else name
        remedy = f"To go on from there, expect {found}"
        raise Conflict(
            f"{reference} is at {_version(found)}, expected {_version(expected)}; nothing was "
            f"changed. {remedy}"
        )


def _version(number: int) -> str:
    return f"v{number}" if number else "no version"
