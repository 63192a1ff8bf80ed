"""What a push needs of the peer that runs it."""

from __future__ import annotations

from typing import BinaryIO

from peer.assembly.fetching_peer import FetchingPeer, parts_of
from peer.assembly.opening import opener_of
from tracker_raft.client.tracker_client import TrackerClient


class PushingPeer:
    """The calls and parts of a :class:`~peer.Peer` that a push uses. The simulation replaces it."""

    def __init__(self, peer: FetchingPeer, client: TrackerClient) -> None:
        self._peer, self._parts = peer, parts_of(peer)
        self.client, self.settings = client, self._parts.settings
        self.sources = self._parts.fetcher.sources
        self.resolve, self.list_files, self.fetch = peer.resolve, peer.list_files, peer.fetch

    @property
    def bytes_served(self) -> int:
        return self._peer.bytes_served

    def listen(self) -> None:
        self._parts.service.start()

    def open(self, content: bytes, path: str, *, on_demand: bool) -> BinaryIO:
        """Open a file of a content whose name was resolved before."""
        with self._parts.fetcher.work.interruptible_call():
            return opener_of(self._parts).open_content(content, path, None, on_demand=on_demand)
