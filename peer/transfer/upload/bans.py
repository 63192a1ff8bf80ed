"""Bans addresses that break the protocol, for a while. Pure; the clock is passed in.

Peers choose their names freely, so names are not banned. The address of an established TCP
connection cannot be forged. But the users of a machine and everybody behind one router share an
address. So it takes :data:`BREACHES_MAX` violations within :data:`WINDOW_S`, and a ban lasts
:data:`BAN_S`. Local addresses are never banned, because local users cannot be told apart.
"""

from __future__ import annotations

from collections import OrderedDict

from msgspec import Struct

from tracker_raft.support.bounded import put_newest

BREACHES_MAX = 8
WINDOW_S = 60.0
BAN_S = 60.0
SOURCES_MAX = 1024


class _Source(Struct):
    count: int
    since_s: float
    until_s: float = 0.0
    reason: str = ""


class Bans:
    """The protocol violations and bans that one seeder has recorded. A ``source`` is the address by
    which connections are counted."""

    def __init__(self) -> None:
        self.total = 0
        """The number of bans since the seeder started."""
        self._sources: OrderedDict[str, _Source] = OrderedDict()

    def breach(self, source: str, reason: str, now_s: float) -> bool:
        """Count a protocol violation, and return whether the address is banned now."""
        found = self._sources.get(source)
        if found is None or now_s - found.since_s > WINDOW_S:
            found = _Source(0, now_s)
        put_newest(self._sources, source, found, SOURCES_MAX)
        found.count += 1
        if found.count < BREACHES_MAX:
            return False
        self.total += 1
        found.count, found.until_s, found.reason = 0, now_s + BAN_S, reason
        return True

    def reason(self, source: str, now_s: float) -> str:
        """Return why the address is banned, or "" if it is not."""
        found = self._sources.get(source)
        return found.reason if found is not None and now_s < found.until_s else ""

    def __len__(self) -> int:
        return len(self._sources)

    def __repr__(self) -> str:
        return f"<Bans {len(self)} addresses>"
