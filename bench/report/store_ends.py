"""The programs that :mod:`.stores` runs on its hosts: an instance of a store, or a client of NATS.

Each takes one order in a line of JSON, and answers with a line. Both sides time the same loop.
"""

from __future__ import annotations

import asyncio
import json
import os
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from bench.harness.lines import say
from peer import Store
from tracker_raft import TrackerNode

REPLICAS = 3
LARGE_S = 600


def _bodies(order: dict[str, Any]) -> list[tuple[str, bytes]]:
    return [(name, os.urandom(order["size"])) for name in order["names"]]


def _result(begun_s: float, times_s: Sequence[float]) -> dict[str, float]:
    each_s = (time.perf_counter() - begun_s) / len(times_s)
    return {"median_s": statistics.median(times_s), "each_s": each_s}


def _timed(call: Callable[..., object], calls: Sequence[Any], at_once: int) -> dict[str, float]:
    def one(arguments: Any) -> float:
        begun_s = time.perf_counter()
        call(*arguments)
        return time.perf_counter() - begun_s

    with ThreadPoolExecutor(at_once) as pool:
        begun_s = time.perf_counter()
        return _result(begun_s, [*(pool.map(one, calls) if at_once > 1 else map(one, calls))])


def ours() -> None:
    with TrackerNode.from_environment() as node, Store(node, "files", name="bench") as store:
        node.wait_ready()
        say(is_ready=True)
        for order in map(json.loads, sys.stdin):
            if order["do"] == "put":
                say(**_timed(store.put, _bodies(order), order["at_once"]))
            elif order["do"] == "read":
                say(**_timed(store.read, [(name,) for name in order["names"]], 1))
            elif order["do"] == "local":
                found = ((name, store.client.lookup(name).content) for name in order["names"])
                say(
                    names=[name for name, id_ in found if Path("files/contents", str(id_)).exists()]
                )
            else:
                store.wait_for_copies()
                say(versions=store.status().versions)


async def _awaited(
    call: Callable[..., Awaitable[object]], calls: Sequence[Any], at_once: int
) -> dict[str, float]:
    waiting, times_s = iter(calls), list[float]()

    async def work() -> None:
        for arguments in waiting:
            begun_s = time.perf_counter()
            await call(*arguments)
            times_s.append(time.perf_counter() - begun_s)

    begun_s = time.perf_counter()
    await asyncio.gather(*(work() for _ in range(at_once)))
    return _result(begun_s, times_s)


async def theirs(address: str) -> None:
    import nats  # only this side needs it

    client = await nats.connect(address)
    streams = client.jetstream(timeout=LARGE_S)
    while True:  # until the servers have elected a leader
        try:
            async with asyncio.timeout(3):
                bucket = await streams.create_object_store("bench", replicas=REPLICAS)
            break
        except TimeoutError, nats.errors.Error:
            await asyncio.sleep(0.5)
    say(is_ready=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        if (order := json.loads(line))["do"] == "put":
            say(**await _awaited(bucket.put, _bodies(order), order["at_once"]))
        else:
            say(**await _awaited(bucket.get, [(name,) for name in order["names"]], 1))
    await client.close()


if __name__ == "__main__":
    if sys.argv[1:]:
        asyncio.run(theirs(sys.argv[1]))
    else:
        ours()
