"""The result of applying one entry. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from tracker_raft.machine.names.record import NewName, bound

Outcome = dict[str, Any] | NewName
"""A reply, or a newly bound name from which :func:`bound` makes the reply. Only the tracker that
replies needs to make it."""


class Applied(NamedTuple):
    """The result of one entry. A tuple for speed, like
    :class:`~tracker_raft.protocol.entries.Entry`."""

    outcomes: tuple[Outcome, ...]
    """One for each operation."""
    stop: str | None = None
    """Set if the entry needs a newer release. It changed nothing, and the node must stop with this
    error text."""
    positions: Sequence[int] | None = None
    """The position of each operation in the entry; None: 0, 1, 2... An operation with many changes
    takes one position for each."""

    again: Mapping[int, tuple[int, int]] | None = None
    """For repeated operations, by their position here: the place where they first ran."""

    @property
    def replies(self) -> tuple[dict[str, Any], ...]:
        """One for each operation: ``{"ok": {...}}`` or ``{"error": code, "message": text}``."""
        return tuple({"ok": bound(one)} if isinstance(one, tuple) else one for one in self.outcomes)
