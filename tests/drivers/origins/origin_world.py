"""Peers that read an origin together, with trackers in this process."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK
from waiting import LIMIT_S

from origins.origin_server import OriginServer
from peer import Fetched, Peer
from peer.origins import draft, files, work
from tracker_raft.config import MIB, MachineLimits

NAME = "models/a"
CLAIM_S = LIMIT_S / 2
"""Less than the lease of a peer, so that the one can end without the other."""


class World:
    """Peers of one cluster, which share a state machine in this process."""

    def __init__(self, directory: Path, server: OriginServer, ends: ExitStack) -> None:
        self.directory, self.server, self._ends = directory, server, ends
        self.claims_last(CLAIM_S)

    def claims_last(self, seconds: float) -> None:
        """Before anything is bound."""
        self.client = MachineClient(MachineLimits(origin_claim_ms=round(seconds * 1000)))

    def end_claims(self) -> None:
        """The time of the present claims is over, and parts that were read may count as lost."""
        self.client.skip(CLAIM_S)

    def peer(self, *allowed: str) -> Peer:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("P2P_ORIGINS", " ".join(allowed or [self.server.url]))
            return self._ends.enter_context(Peer(client=self.client, limits=QUICK, insecure=False))

    def fetch(self, peer: Peer, name: str = "copy", **options: Any) -> Fetched:
        return peer.fetch(NAME, self.directory / name, **{"seed": True, **options})

    def fetch_all(self, peers: Sequence[Peer], **options: Any) -> list[Fetched]:
        """At the same time, to ``0``, ``1`` and so on."""
        with ThreadPoolExecutor(len(peers)) as pool:
            tasks = [pool.submit(self.fetch, one, str(n), **options) for n, one in enumerate(peers)]
            return [task.result() for task in tasks]


@contextmanager
def quick_world(directory: Path, data: bytes, patch: pytest.MonkeyPatch) -> Iterator[World]:
    """Small parts, long limits, and no long pauses. Its HTTP server has ``data``."""
    be_patient(patch.setattr)
    with ExitStack() as ends:
        patch.setattr(draft, "PART_BYTES_MIN", MIB)
        patch.setattr(files, "PAUSE_MIN_S", 0.01)
        patch.setattr(work, "POLL_S", 0.02)
        yield World(directory, ends.enter_context(OriginServer(data)), ends)
