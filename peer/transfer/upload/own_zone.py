"""Lets a seeder's own zone go first in its send queue. Pure; the clock is passed in.

Other zones can also fetch from the seeder's neighbours. But the neighbours do not take a piece back
from another zone, so the seeder would send it twice. Each content counts apart.

Rules, each tested in ``tests/unit/peer/transfer/upload/test_send_queue.py``:

* A *far* receiver, which is outside the zone, waits while a near one waits or is being served.
* It also waits for a moment after a near run, in which the next request for one arrives.
* After :data:`NEAR_TURNS` near runs it goes all the same.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from tracker_raft.support.bounded import put_newest

NEAR_TURNS: Final = 8
RETURN_S, RETURN_PART = 0.02, 0.5
"""A near receiver gets this time to ask again, but at most this part of the time of its run."""
CONTENTS_MAX: Final = 64


class _Near(NamedTuple):
    turns: int = 0
    returns_by_s: float = 0.0


class OwnZone:
    """What a seeder has lately sent within its zone."""

    def __init__(self) -> None:
        self._near: dict[bytes, _Near] = {}

    def ended(self, content: bytes, began_s: float, now_s: float) -> None:
        """Record the end of a near run that began at ``began_s``."""
        turns = self._near.get(content, _Near()).turns + 1
        near = _Near(turns, now_s + min(RETURN_S, RETURN_PART * (now_s - began_s)))
        put_newest(self._near, content, near, CONTENTS_MAX)

    def far_began(self, content: bytes) -> None:
        if content in self._near:
            self._near[content] = self._near[content]._replace(turns=0)

    def holds_back(self, content: bytes, now_s: float, *, is_near_asking: bool) -> bool:
        """Return whether a far receiver of ``content`` must wait."""
        near = self._near.get(content, _Near())
        return near.turns < NEAR_TURNS and (is_near_asking or now_s < near.returns_by_s)

    def wait_s(self, now_s: float) -> float | None:
        """Return the time until the next near receiver has missed its moment, if any has one."""
        left_s = (near.returns_by_s - now_s for near in self._near.values())
        return min((one for one in left_s if one > 0), default=None)

    def __repr__(self) -> str:
        return f"<OwnZone {len(self._near)} contents>"
