"""The releases of placed references, from cluster version 7 on. Pure."""

from __future__ import annotations

from enum import StrEnum


class ReleaseState(StrEnum):
    """How far a release has come, or how it ended."""

    IN_PROGRESS = "in_progress"
    COMPLETE = "complete"
    HALTED = "halted"
    SUPERSEDED = "superseded"
    UNDONE = "undone"
