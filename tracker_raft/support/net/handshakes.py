"""Which connection begins its TLS handshake next, or has its HTTP request answered. Pure.

A handshake costs the event loop about 1.5 ms, so a port begins one at a time, with a pause for
other work. Sources with reserved places go first, but :data:`RESERVED_IN_A_ROW` of them let another
one go, so that a flood from this machine keeps no other machine out. Sources of a kind take turns.
Of one source, the newest connection goes first: in a burst, the older ones are closer to their time
limit, and might be served in vain. The same holds among the sources when a whole fleet waits.
"""

from __future__ import annotations

from typing import Protocol

from tracker_raft.support.net.admission import ConnectionSlot

RESERVED_IN_A_ROW = 3
CROWD = 32
"""The number of waiting sources above which the newest goes first, if it has one connection."""


class Newcomer(Protocol):
    """A connection that waits for its handshake."""

    @property
    def place(self) -> ConnectionSlot: ...


class HandshakeQueue[One: Newcomer]:
    """The waiting connections of one port, whose sources take turns. With ``newest_first``, a
    source's newest connection goes first, and otherwise its oldest."""

    def __init__(self, *, newest_first: bool = True) -> None:
        self._newest_first = newest_first
        self._reserved: dict[str, dict[One, None]] = {}
        self._others: dict[str, dict[One, None]] = {}
        self._in_a_row = 0
        """The number of connections taken in a row from sources with reserved slots."""

    def _table(self, one: One) -> dict[str, dict[One, None]]:
        return self._reserved if one.place.kept else self._others

    def add(self, one: One) -> None:
        self._table(one).setdefault(one.place.source, {})[one] = None

    def discard(self, one: One) -> None:
        """Remove a connection from the queue, because it is closed or its handshake has begun."""
        table, source = self._table(one), one.place.source
        own = table.get(source)
        if own is not None and one in own:
            del own[one]
            if not own:
                del table[source]

    def pop(self) -> One | None:
        """Remove and return the next connection, or None if none waits."""
        reserved = self._in_a_row < RESERVED_IN_A_ROW or not self._others
        table = self._reserved if self._reserved and reserved else self._others
        if not table:
            return None
        self._in_a_row = self._in_a_row + 1 if table is self._reserved else 0
        source = next(reversed(table))
        if not (self._newest_first and len(table) > CROWD and len(table[source]) == 1):
            source = next(iter(table))
        own = table.pop(source)
        one = next(reversed(own) if self._newest_first else iter(own))
        del own[one]
        if own:
            table[source] = own  # behind the other sources
        return one

    @property
    def sources(self) -> int:
        """The number of sources that have a waiting connection."""
        return len(self._reserved) + len(self._others)

    def __len__(self) -> int:
        return sum(map(len, [*self._reserved.values(), *self._others.values()]))
