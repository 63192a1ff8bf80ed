"""The result of applying one entry. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from tracker_raft.machine.names.record import NewName, bound

Outcome = dict[str, Any] | NewName
"""The result of one operation: a reply, or a newly published name from which :func:`bound` builds
the reply. Only the tracker that replies needs to build it."""


class Applied(NamedTuple):
    """The result of one entry. A tuple for speed, like
    :class:`~tracker_raft.protocol.entries.Entry`."""

    outcomes: tuple[Outcome, ...]
    """The result of each operation in the entry."""
    stop: str | None = None
    """The error text with which the node must stop, if the entry needs a newer release. Such an
    entry changed nothing."""
    positions: Sequence[int] | None = None
    """The position of each operation in the entry. None means 0, 1, 2 and so on. An operation with
    many changes takes one position for each."""

    again: Mapping[int, tuple[int, int]] | None = None
    """The log index and position at which each repeated operation first ran, by its position in
    this entry."""

    @property
    def replies(self) -> tuple[dict[str, Any], ...]:
        """The reply to each operation: ``{"ok": {...}}`` or ``{"error": code, "message":
        text}``."""
        return tuple({"ok": bound(one)} if isinstance(one, tuple) else one for one in self.outcomes)
