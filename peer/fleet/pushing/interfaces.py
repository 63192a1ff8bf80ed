"""What a push needs of the peer that runs it."""

from __future__ import annotations

from pathlib import Path
from typing import BinaryIO, Protocol

from peer.content.manifest import Manifest
from peer.fetching.sources import Sources
from peer.trackers import Trackers
from peer.transfer.download.request import Resolved
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.settings import Settings


class PushingPeer(Protocol):
    """The parts of a :class:`~peer.node.Peer` that a push uses."""

    settings: Settings
    sources: Sources
    trackers: Trackers

    @property
    def client(self) -> TrackerClient: ...
    @property
    def bytes_served(self) -> int: ...
    def listen(self) -> object: ...
    def resolve(self, name_or_id: str, *, fresh: bool) -> Resolved: ...
    def list_files(self, name_or_id: bytes, *, deadline_s: float | None = None) -> Manifest: ...
    def fetch(
        self,
        name_or_id: bytes,
        dest: Path,
        *,
        include: list[str],
        exclude: list[str],
        deadline_s: float | None,
    ) -> object: ...
    def open(self, name_or_id: bytes, path: str, *, on_demand: bool) -> BinaryIO: ...
