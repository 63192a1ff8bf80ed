"""Tells a watched share which names belong to the fleet."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.records import FileRecord

STAGED_MAX: Final = 32
"""How many of the last unpublished numbers of a name are checked for a running push."""


class KeptNames:
    """Implements :class:`peer.sharing.version_publisher.Keepers`, which documents the methods."""

    def __init__(self, client: TrackerClient) -> None:
        self._client = client

    def why_kept(self, name: str) -> str:
        for placement in self._client.placements(name):
            if placement.name.partition("@")[0] == name:
                return (
                    f"{placement.name} is placed on hosts, so each edit could change what they run"
                )
        versions: tuple[FileRecord, ...] = ()
        with suppress(NotFound):
            versions = tuple(self._client.versions(name))
        for one in reversed(versions):
            with suppress(NotFound):
                if self._client.copies(one.versioned).wanted:
                    return f"{one.versioned} was pushed, and new versions would make agents drop it"
        return ""

    def running_push(self, name: str) -> str:
        """Only its number finds a staged version."""
        newest = 0
        with suppress(NotFound):
            newest = self._client.lookup(name).version
        ((following, _),) = self._client.call(NextVersions((name,))).body["next"]
        for number in range(max(newest + 1, following - STAGED_MAX), following):
            with suppress(NotFound):
                return (
                    f"somebody is pushing {self._client.copies(f'{name}@v{number}').file.versioned}"
                )
        return ""
