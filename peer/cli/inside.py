"""``ls --inside``: searches the paths inside folders, and prints what it has found."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from peer.assembly.fetching_peer import FetchingPeer, parts_of
from peer.cli.path_hints import get_command
from peer.fetching.folder_search import FoundFile, search
from peer.transfer.download.errors import NoSource
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.origins.client import OriginState
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import Settings
from tracker_raft.support.output.printing import echo, print_table
from tracker_raft.support.output.units import size

AT_ORIGIN = "its files are still at their origin"


class Inside:
    """The search inside ``records``. ``bound`` are the names that have no manifest yet.
    ``is_exact`` says that the user means these versions, and not the newest ones."""

    def __init__(
        self,
        client: TrackerClient,
        settings: Settings,
        records: Sequence[FileRecord],
        bound: Sequence[OriginState],
        *,
        match: str,
        timeout_s: float | None,
        is_exact: bool,
    ) -> None:
        with FetchingPeer(client=client, settings=settings) as peer:
            found = search(
                parts_of(peer).fetcher.sources, records, match, timeout_s, moves_on=not is_exact
            )
        self.files, self._is_exact = found.files, is_exact
        self._unread = [(one.name, one.version, why) for one, why in found.unread]
        self._unread += [(one.name, 0, AT_ORIGIN) for one in bound]

    def json(self) -> dict[str, Any]:
        keys = "name", "version", "reason"
        return {
            "files": [*map(_json, self.files)],
            "unread": [dict(zip(keys, one, strict=True)) for one in self._unread],
        }

    def print(self) -> None:
        """Print the entries that were found, and the command that gets the first."""
        rows = [
            (one.record.name, f"v{one.record.version}", _size(one), one.path) for one in self.files
        ]
        print_table(("folder", "version", "size", "path"), rows)
        first = self.files[0]
        folder = first.record.versioned if self._is_exact else first.record.name
        which = "it" if len(rows) == 1 else "the first"
        echo(f"to get {which}: {get_command(folder, first.path)}", err=True)

    def require_complete(self) -> None:
        """Raise :class:`NoSource` if a folder was not searched. Its lines name each of them."""
        if not self._unread:
            return
        count = "1 folder" if len(self._unread) == 1 else f"{len(self._unread)} folders"
        error = NoSource(f"the search is incomplete: {count} could not be read")
        reasons = (
            f"{name}{f'@v{version}' if version else ''}: {why}"
            for name, version, why in self._unread
        )
        error.lines = (error.message, *reasons)
        raise error


def _size(found: FoundFile) -> str:
    return "-" if found.size is None else size(found.size)


def _json(found: FoundFile) -> dict[str, Any]:
    record = found.record
    folder = {"name": record.name, "version": record.version, "content": record.content}
    return {**folder, "path": found.path, "size": found.size, "include": found.include}
