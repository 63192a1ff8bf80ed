"""A program that embeds a tracker, and tunes nothing: ``embedding.py MODE OPTIONS_OF_NODE``.

``idle`` only waits. ``busy`` also runs a thread of pure Python, which wants the interpreter lock
all the time. ``apart`` runs the command ``node``, and the same busy work in another process.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
import threading
from typing import Any
from unittest.mock import patch

from tracker_raft import TrackerNode
from tracker_raft.cli import node as command
from tracker_raft.cli.common import Guarded


class Program:
    """Stands in for the command's tracker: an asyncio service that ends on SIGTERM."""

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        self._node = TrackerNode(*arguments, **settings)

    def run(self) -> None:
        asyncio.run(self._serve())

    async def _serve(self) -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, self._node.stop)
        async with self._node as node:
            await node.await_stopped()


def work(parent: int) -> None:
    """Build and drop small objects, as a service does, while ``parent`` is this one's parent."""
    while os.getppid() == parent:
        for _ in range(1000):
            rows = [{"id": number, "tags": [str(number)]} for number in range(100)]
            json.dumps(rows[0])


def main(mode: str, *options: str) -> None:
    group = Guarded(commands=[command.node])
    if mode == "apart":
        parent = os.getpid()
        if os.fork() == 0:
            work(parent)
            os._exit(0)
        group(["node", *options])
    if mode == "busy":
        threading.Thread(target=work, args=(os.getppid(),), daemon=True).start()
    with patch.object(command, "WholeProcess", Program):
        group(["node", *options])


if __name__ == "__main__":
    main(*sys.argv[1:])
