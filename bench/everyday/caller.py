"""``python -m bench.everyday.caller JOB INTERFACE TOP FACTOR OWN`` makes the calls of one job, and
prints their CPU time. The start of the program and its first connection do not count."""

from __future__ import annotations

import asyncio
import sys
import time
from contextlib import AsyncExitStack
from pathlib import Path

from bench.everyday.jobs import JOBS, Scene, done
from peer import AsyncPeer, Peer
from tracker_raft import AsyncTrackerClient, TrackerClient


async def main(job: str, interface: str, top: str, factor: str, own: str) -> None:
    async with AsyncExitStack() as ends:
        client: AsyncTrackerClient | TrackerClient
        peer: AsyncPeer | Peer
        if is_awaited := interface == "asyncio":
            client = await ends.enter_async_context(AsyncTrackerClient())
            peer = await ends.enter_async_context(AsyncPeer(agent=False))
        else:
            client = ends.enter_context(TrackerClient())
            peer = ends.enter_context(Peer(agent=False))
        await done(client.list(limit=1))
        scene = Scene(client, peer, Path(top), float(factor), own, is_awaited)
        began_s = time.process_time()
        await JOBS[job].call(scene)
        print(f"call_s {time.process_time() - began_s}")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
