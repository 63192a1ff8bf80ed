"""The switches and halts that the page lists among its events. Pure.

The state machine keeps only its latest events, most of which are switches. Here each kind has room
of its own, so that the switches of a large fleet do not displace a halt.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Reversible
from itertools import islice, takewhile
from typing import Any, Final

from tracker_raft.fleet.machine.rollouts.events import Happened, RolloutEvent
from tracker_raft.machine.access.namespaces import View
from tracker_raft.origins.protocol.placed_repos import repo_url

KEPT: Final = 100
SHOWN: Final = 10
"""The number of rollout events of one kind that are shown. More are kept (:data:`KEPT`), because
some readers may not see all names."""
PHRASES: Final = {
    Happened.BEGAN: "{host} began to switch to {title}",
    Happened.SWITCHED: "{host} switched to {title}",
    Happened.FAILED: "{host} failed to switch to {title}",
    Happened.HALTED: "{host} halted the rollout of {title}",
    Happened.COMPLETED: "The rollout of {title} is complete",
}


class RolloutEvents:
    """Keeps the newest rollout events of each kind, such as switches and halts."""

    def __init__(self) -> None:
        self._kept = {kind: deque[tuple[int, RolloutEvent, int]](maxlen=KEPT) for kind in Happened}
        """The events of each kind with their sequence numbers and lags, the newest first."""
        self._last: RolloutEvent | None = None
        self._count = 0

    def look(self, events: Reversible[RolloutEvent], lag_ms: int = 0) -> None:
        """Keep those of the state machine's ``events`` that are new since the last call.
        ``lag_ms`` is how far the state machine's time is behind the tracker's clock."""
        for kept in self._kept.values():  # after a replay, the first lag was too high
            higher = [*takewhile(lambda one: one[2] > lag_ms, kept)]
            for at, (number, event, _) in enumerate(higher):
                kept[at] = number, event, lag_ms
        new = [*takewhile(lambda one: one is not self._last, reversed(events))]
        for event in reversed(new):
            self._count += 1
            self._kept[event.what].appendleft((self._count, event, lag_ms))
            self._last = event

    def rows(self, now_ms: int, sees: View | None = None, lag_ms: int = 0) -> list[dict[str, Any]]:
        """Return the rollout events for ``/stats``, the newest first, without the names that
        ``sees`` hides. ``now_ms`` is the state machine's time. What its lag has grown since an
        event was seen adds to that event's age."""
        found = list[tuple[int, RolloutEvent, int]]()
        for kept in self._kept.values():
            found += islice((one for one in kept if sees is None or sees(one[1].name)), SHOWN)
        found.sort(reverse=True)
        return [_row(event, now_ms + max(lag_ms - then_ms, 0)) for _, event, then_ms in found]


def _row(event: RolloutEvent, now_ms: int) -> dict[str, Any]:
    name, version = repo_url(event.name), f"v{event.version}"
    title = name if name.endswith(f"@{version}") else f"{name} {version}"
    text = PHRASES[event.what].format(host=event.host, title=title)
    return {
        "ago_ms": max(now_ms - event.time_ms, 0),
        "kind": event.what.value,
        "name": event.name,
        "version": event.version,
        "host": event.host,
        "text": f"{text}: {event.message}" if event.message else text,
    }
