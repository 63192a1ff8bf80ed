"""The pages of files and of peers that the client returns. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from tracker_raft.client.decoding import sent_as
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.support.as_json import AsJson


@dataclass(frozen=True, slots=True)
class Page(AsJson):
    """One page of a listing, sorted by name.

    Iterating gives the ``files`` of this page only; :meth:`TrackerClient.files` reads all pages.
    ``len()`` counts them, and an empty page is false.

    Attributes:
        files: The record of the newest version of each name on this page.
        more: Whether further pages follow.
        index: The log index that the page reflects. A watch from the next index reports all later
            changes.
    """

    files: tuple[FileRecord, ...]
    more: bool
    index: int = 0

    def __iter__(self) -> Iterator[FileRecord]:
        return iter(self.files)

    def __len__(self) -> int:
        return len(self.files)

    def __repr__(self) -> str:
        return f"<Page of {len(self.files)} files, more={self.more}, index={self.index}>"


def _valid_peers(rows: Iterable[Any]) -> tuple[PeerRecord, ...]:
    """Decode the peers, skipping invalid records."""
    peers = []
    for row in rows:
        with suppress(BadRequest):
            peers.append(PeerRecord.from_wire(row))
    return tuple(peers)


def _text_or_empty(value: object) -> str:
    return value if isinstance(value, str) else ""


@dataclass(frozen=True, slots=True)
class PeerPage(AsJson):
    """Some of the ``total`` peers of a content.

    Iterating gives the ``peers`` of this page only. ``len()`` counts them, and an empty page is
    false.

    Attributes:
        peers: The peers on this page.
        total: The number of all peers in the swarm.
        zone: The zone whose peers come first. It is empty unless the tracker has sorted them so.
        only_peer: The id of that zone's peer, if it has only one in all swarms.
    """

    peers: tuple[PeerRecord, ...] = field(metadata=sent_as(read=_valid_peers))
    total: int
    zone: str = field(default="", metadata=sent_as(read=_text_or_empty))
    only_peer: str = field(default="", metadata=sent_as(read=_text_or_empty))

    def __iter__(self) -> Iterator[PeerRecord]:
        return iter(self.peers)

    def __len__(self) -> int:
        return len(self.peers)

    def __repr__(self) -> str:
        return f"<PeerPage with {len(self.peers)} of {self.total} peers>"
