"""The process of the played hosts: ``python -m bench.played.stage KEYS HOSTS TRACKER...``.

Each line of its input is a JSON object of orders, and it answers each with a :class:`Look`. It ends
with its input. The operator's calls stay out of this process, so that they delay no host.
"""

from __future__ import annotations

import gc
import json
import resource
import select
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from bench.played import keys
from bench.played.host import Host
from bench.played.loop import EventLoop
from bench.played.tally import World
from tracker_raft.config import Address

STARTING_MAX = 64
"""The most hosts that start at a time. All of them come back at once after a restart."""
START_LOOK_S = 0.01


class Look(NamedTuple):
    """The state of the hosts. :class:`World` explains the counts."""

    counts: dict[str, int]
    ready: dict[str, int]
    fetching: int
    paced: int
    connected: int
    connected_at_s: float
    confirmed: int
    cpu_s: float
    late_s: float
    """The longest delay of a timer since the last look."""


class Stage:
    def __init__(self, world: World, hosts: Sequence[Host]) -> None:
        self.has_ended = False
        self._world, self._hosts = world, hosts

    def obey(self) -> None:
        if not (line := sys.stdin.readline()):
            self.has_ended = True
            return
        orders: dict[str, Any] = json.loads(line)
        world = self._world
        if orders.get("start"):
            world.loop.spawn(self._start())
        if orders.get("fault"):
            world.fault_at_s, world.confirmed = world.loop.now_s(), 0
        world.holds_fetches = orders.get("hold", world.holds_fetches)
        self.answer()

    def answer(self) -> None:
        world = self._world
        look = Look(
            counts=world.counts,
            ready={str(version): hosts for version, hosts in world.ready.items()},
            fetching=world.fetching,
            paced=world.paced,
            connected=world.connected,
            connected_at_s=world.connected_at_s,
            confirmed=world.confirmed,
            cpu_s=time.process_time(),
            late_s=world.loop.late_s,
        )
        world.loop.late_s = 0.0
        print(json.dumps(look._asdict()), flush=True)

    async def _start(self) -> None:
        for started, host in enumerate(self._hosts):
            while started - self._world.registered >= STARTING_MAX:
                await self._world.loop.sleep(START_LOOK_S)
            host.start()


def main(folder: str, count: str, *trackers: str) -> None:
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    gc.disable()
    world = World(EventLoop(), [Address.parse(one) for one in trackers])
    chosen = keys.load(Path(folder))[: int(count)]
    hosts = [Host(world, n, key.host, key.peer, key.context()) for n, key in enumerate(chosen)]
    gc.freeze()
    gc.set_threshold(100_000, 1_000, 1_000)  # a collection would delay all hosts
    gc.enable()
    stage = Stage(world, hosts)
    world.loop.watch(sys.stdin.fileno(), stage.obey, select.EPOLLIN)
    stage.answer()
    while not stage.has_ended:
        world.loop.turn()
    for host in hosts:
        host.caller.close()
    world.loop.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
