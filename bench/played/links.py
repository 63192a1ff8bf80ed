"""The connections of a played host, by the rules of
:mod:`tracker_raft.client.transport.connections`. At rest it has one."""

from __future__ import annotations

import ssl
from collections.abc import Callable

from bench.played.link import Link
from bench.played.loop import Alarm
from bench.played.tally import World
from tracker_raft.client.transport.connections import SURPLUS_S, ConnectionKey
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.config import Address


class Links:
    """``in_use`` returns the host's tracker, or None during a failover."""

    def __init__(
        self,
        world: World,
        source: str,
        context: ssl.SSLContext,
        in_use: Callable[[], Address | None],
    ) -> None:
        self._world, self._source, self._context, self._in_use = world, source, context, in_use
        self._open: dict[ConnectionKey, Link] = {}
        self._dials: dict[ConnectionKey, Link] = {}
        self._sweeper, self._is_connected = Alarm(world.loop, self._sweep), False

    def find(self, key: ConnectionKey) -> Link | None:
        return self._open.get(key)

    async def connect(self, key: ConnectionKey, waiting: Deadline) -> Link | ConnectionLost:
        """Dial, or wait for the call that does."""
        while True:
            until_s = self._world.loop.now_s() + waiting.left_s()
            if (link := self._dials.get(key)) is None:
                link = self._dials[key] = Link(
                    self._world, key.address, self._source, self._context, until_s, self._changed
                )
            lost = await link.opened(until_s)
            if lost is None:
                return link
            if not lost.silent or waiting.over:  # else the dial was that of a hastier call
                return lost

    def settle(self) -> None:
        """Gather the long polls at the host's tracker."""
        if len(self._open) > 1 and (address := self._in_use()) is not None:
            for key, link in [*self._open.items()]:
                if key.address != address:
                    link.recall()
            self._sweep()

    def close(self) -> None:
        for link in [*self._open.values(), *self._dials.values()]:
            link.close()

    def _sweep(self) -> None:
        address, now_s = self._in_use(), self._world.loop.now_s()
        for key, link in [*self._open.items()]:
            if key.is_side or address not in (None, key.address):
                if (due_s := (link.used_s if link.is_idle else now_s) + SURPLUS_S) <= now_s:
                    link.close()
                else:
                    self._sweeper.set(due_s)

    def _changed(self) -> None:
        world, replaced = self._world, []
        for key, link in [*self._dials.items()]:
            if link.is_open or link.is_closed:
                del self._dials[key]
            if link.is_open:
                replaced.append(self._open.get(key))
                self._open[key] = link
        self._open = {key: one for key, one in self._open.items() if not one.is_closed}
        is_connected = any(one.has_answered for one in self._open.values())
        world.connected += is_connected - self._is_connected
        if is_connected and not self._is_connected:
            world.connected_at_s = world.loop.now_s()
        self._is_connected = is_connected
        for link in filter(None, replaced):
            link.retire()
