"""Verified pieces whose announcement waits for the rest of their block. Pure."""

from __future__ import annotations

from peer.content.pieces import Run

PASS_S = 2.0
"""No announcement waits longer than this."""


class HeldPieces:
    """Each held piece is given out once: when its run ends, or when it is overdue."""

    def __init__(self) -> None:
        self._held: list[tuple[float, Run]] = []

    def hold(self, pieces: Run, now_s: float) -> None:
        self._held.append((now_s + PASS_S, pieces))

    def take(self, now_s: float, ended: Run | None = None) -> list[Run]:
        """Return the pieces to announce now: the overdue ones, and those of the run ``ended``."""
        taken, kept = [], []
        for due_s, pieces in self._held:
            if due_s <= now_s or (ended is not None and ended.first <= pieces.first < ended.end):
                taken.append(pieces)
            else:
                kept.append((due_s, pieces))
        self._held = kept
        return taken
