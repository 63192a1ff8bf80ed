"""Keeps the marks of a name's last listing (:mod:`.unchanged`) where they can be renewed.

The trackers keep a few, for every machine. This machine keeps one for each file. Losing either
costs only a read, so nothing here raises.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from peer.fleet.delta import pushed_files
from peer.origins.files import OriginFile
from peer.origins.pushing.unchanged import marks_of
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.origins.protocol.operations import MARK_BYTES, MARKS_MAX, KeepListing, ReadListing
from tracker_raft.protocol.records import FileRecord

TRACKERS_S: Final = 10.0


def known_marks(client: TrackerClient, name: str) -> list[bytes]:
    found = []
    with suppress(OSError, ValueError, P2PError):
        found.append(bytes.fromhex(pushed_files.read(_key(name))))
    with suppress(P2PError, KeyError):
        found.append(client.call(ReadListing(name), deadline_s=TRACKERS_S).body["hashes"])
    return [one for one in found if type(one) is bytes and len(one) >= MARK_BYTES]


def renew_marks(
    client: TrackerClient, record: FileRecord, url: str, files: Sequence[OriginFile]
) -> None:
    """Record that ``files`` at ``url`` have the bytes of ``record``."""
    pushed_files.write(_key(record.name), marks_of(url, record.content, files, len(files)).hex())
    with suppress(P2PError):
        marks = marks_of(url, record.content, files, MARKS_MAX)
        client.call(KeepListing(record.name, marks), deadline_s=TRACKERS_S)


def _key(name: str) -> bytes:
    return hashlib.sha256(f"marks {name}".encode()).digest()
