"""A service that embeds its tracker, and reports each new version: service.py ID ID=HOST:PORT...

All instances get the same list, and the secret from 'p2p-cluster new-secret' in the variable
SERVICE_SECRET. Start them in any order. Each listens for clients at its address in the list, and
for the other trackers at the next port. Each prints a join token for users.
"""

import asyncio
import logging
import os
import signal
import sys

from tracker_raft import AsyncTrackerClient, P2PError, TrackerNode


async def report_changes(node: TrackerNode) -> None:
    """The service's own work. It goes on while any two of three services run."""
    await node.await_ready("1h")
    async with AsyncTrackerClient(node) as client, client.watch() as changes:
        print("users:", await asyncio.to_thread(node.invite, "publisher", uses=10))
        print("ready")
        async for change in changes:
            print(change.file.versioned, change.kind, "(I lead)" if node.is_leader else "")


def next_port(address: str) -> str:
    host, _, port = address.rpartition(":")
    return f"{host}:{int(port) + 1}"


async def serve(me: str, *instances: str) -> None:
    listen = dict(one.split("=") for one in instances)
    members = {name: next_port(address) for name, address in listen.items()}
    secret = os.environ.get("SERVICE_SECRET", "")
    node = TrackerNode(me, data_dir=me, listen=listen[me], members=members, secret=secret)
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, node.stop)
    async with node:
        work = asyncio.create_task(report_changes(node))
        work.add_done_callback(lambda _: node.stop())
        try:
            await node.await_stopped()  # it raises if the tracker has failed
        finally:
            if not work.cancel():
                work.result()


if __name__ == "__main__":
    logging.basicConfig()
    try:
        asyncio.run(serve(*sys.argv[1:]))
    except P2PError as error:
        sys.exit(f"error: {error}")
