"""Peers that read an origin together, with trackers in this process."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from machine_client import MachineClient
from origin_server import OriginServer

from peer import Fetched, Peer
from peer.origin import draft, files, work
from tracker_raft.config import MIB, MachineLimits

NAME = "models/a"


class World:
    """Peers of one cluster, which share a state machine in this process."""

    def __init__(self, directory: Path, server: OriginServer, ends: ExitStack) -> None:
        self.directory, self.server, self._ends = directory, server, ends
        self.client = MachineClient(MachineLimits(origin_claim_ms=60_000))

    def forget_readers_soon(self) -> None:
        """Not in tests that count bytes: on a busy machine a reader may be late."""
        self.client = MachineClient(MachineLimits(origin_claim_ms=1_000))

    def peer(self, *allowed: str) -> Peer:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("P2P_ORIGINS", " ".join(allowed or [self.server.url]))
            return self._ends.enter_context(Peer(client=self.client, insecure=False))

    def fetch(self, peer: Peer, name: str = "copy", **options: Any) -> Fetched:
        return peer.fetch(NAME, self.directory / name, **{"seed": True, **options})

    def fetch_all(self, peers: Sequence[Peer], **options: Any) -> list[Fetched]:
        """At the same time, to ``0``, ``1`` and so on."""
        with ThreadPoolExecutor(len(peers)) as pool:
            tasks = [pool.submit(self.fetch, one, str(n), **options) for n, one in enumerate(peers)]
            return [task.result() for task in tasks]


@contextmanager
def quick_world(directory: Path, data: bytes) -> Iterator[World]:
    """Small parts, and no long pauses. Its HTTP server has ``data``."""
    with pytest.MonkeyPatch.context() as patch, ExitStack() as ends:
        patch.setattr(draft, "PART_BYTES_MIN", MIB)
        patch.setattr(files, "PAUSE_MIN_S", 0.01)
        patch.setattr(work, "POLL_S", 0.02)
        patch.setattr(work, "ALONE_S", 0.5)
        yield World(directory, ends.enter_context(OriginServer(data)), ends)
