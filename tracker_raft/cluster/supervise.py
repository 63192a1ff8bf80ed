"""Decides when to restart a node that has exited. Pure.

The pause before a restart doubles each time, until the node has run for :data:`STEADY_S`. After
:data:`ATTEMPTS_MAX` attempts in a row the node stays down: further restarts would only fill its log
with the same error.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec import Struct

from tracker_raft.support.backoff import backoff_s

PAUSE_MIN_S = 0.5
PAUSE_MAX_S = 30.0
STEADY_S = 60.0
"""After this time a node counts as running normally, and its attempts are reset."""
ATTEMPTS_MAX = 8
"""The most restarts in a row before a node is left down. They take about two minutes."""


class _Watched(Struct):
    up_since_s: float | None
    attempts: int = 0
    due_s: float = 0.0
    given_up: bool = False


class Supervisor:
    """Supervises all nodes of one cluster. Times are monotonic, in seconds."""

    def __init__(self, nodes: Sequence[str], now_s: float) -> None:
        """Start to supervise ``nodes``, which must all be running."""
        self._nodes = {node: _Watched(now_s) for node in nodes}

    def watch(self, nodes: Sequence[str], now_s: float) -> None:
        """Update the list of nodes; new ones must be running."""
        self._nodes = {node: self._nodes.get(node, _Watched(now_s)) for node in nodes}

    def look(self, alive: Collection[str], now_s: float) -> tuple[list[str], list[str]]:
        """Return the nodes to restart now, and the nodes that are given up now. ``alive`` has the
        running nodes.

        A node in the first list counts as started. If the start fails, it is missing in ``alive``
        at the next call.
        """
        start, given_up = [], []
        for node, one in self._nodes.items():
            if node in alive:
                self._runs(one, now_s)
            elif one.given_up:
                continue
            elif one.up_since_s is not None:
                self._ended(one, now_s)
            elif one.attempts >= ATTEMPTS_MAX:
                one.given_up = True
                given_up.append(node)
            elif now_s >= one.due_s:
                one.attempts += 1
                one.up_since_s = now_s
                start.append(node)
        return start, given_up

    def _runs(self, one: _Watched, now_s: float) -> None:
        """Record that a node is running. If it had been given up, it is supervised again."""
        if one.up_since_s is None:
            one.up_since_s = now_s
        one.given_up = False
        if now_s - one.up_since_s >= STEADY_S:
            one.attempts = 0

    def _ended(self, one: _Watched, now_s: float) -> None:
        one.up_since_s = None
        one.due_s = now_s + backoff_s(one.attempts, PAUSE_MIN_S, PAUSE_MAX_S)

    def attempts(self, node: str) -> int:
        """Return how many times in a row ``node`` was restarted."""
        return self._nodes[node].attempts
