"""Searches the paths inside published folders. The trackers know only names, so this reads the
manifests, from the store or from peers.

It checks no signature, because that would record the signer of every folder as trusted.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from peer.content.file_filter import pattern_for
from peer.content.manifest import Manifest
from peer.content.tree import is_one_file
from peer.fetching.sources import Sources
from peer.tasks import Scope
from peer.tasks.pool import Pool
from peer.transfer.download.errors import Cancelled, NoSource
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import P2PError
from tracker_raft.protocol.name_patterns import NamePattern
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.system.cancel import interrupted_by, interrupting

STALL_S: Final = 5.0
AT_ONCE: Final = 32
"""The most manifests that are read at once. Most of the time goes to peers that do not answer."""
NOT_SERVED: Final = "nobody serves it"


@dataclass(frozen=True, slots=True)
class FoundFile(AsJson):
    """An entry of a folder that a search has found.

    Attributes:
        record: The version of the folder.
        path: The path of the entry inside the folder.
        size: The size of a file, in bytes. It is None for a symlink or an empty directory.
    """

    record: FileRecord
    path: str
    size: int | None

    @property
    def include(self) -> str:
        """The pattern with which a fetch of :attr:`record` gets this entry."""
        return pattern_for(self.path)


@dataclass(frozen=True, slots=True)
class FoundFiles(AsJson):
    """The result of a search inside folders.

    Attributes:
        files: The entries that match, by folder and path.
        unread: Each folder that could not be searched, with the reason.
    """

    files: tuple[FoundFile, ...]
    unread: tuple[tuple[FileRecord, str], ...]


def search(
    sources: Sources,
    records: Sequence[FileRecord],
    match: str,
    stall_s: float | None = None,
    *,
    moves_on: bool = True,
) -> FoundFiles:
    """Search the folders among ``records``. With ``moves_on``, a version that cannot be read gives
    way to one that has replaced it meanwhile."""
    files: list[FoundFile] = []
    unread: list[tuple[FileRecord, str]] = []

    def read(record: FileRecord) -> FoundFiles:
        try:
            manifest = read_manifest(sources, record, stall_s)
        except P2PError as error:
            return FoundFiles((), ((record, error.message),))
        return FoundFiles(tuple(matching_entries(record, manifest, match)), ())

    def read_newest(record: FileRecord) -> FoundFiles:
        if scope.cancel.is_set():
            return FoundFiles((), ())
        with interrupted_by(scope.cancel):
            if (found := read(record)).unread and moves_on:
                with suppress(P2PError):
                    newest = sources.trackers.lookup(record.name, deadline_s=stall_s or STALL_S)
                    found = found if newest.content == record.content else read(newest)
            return found

    with Scope(cancel=interrupting()) as scope:
        pool = Pool(scope, "peer-search", limit=AT_ONCE)
        folders = (one for one in records if not is_one_file(one))
        for future in [pool.submit(partial(read_newest, one)) for one in folders]:
            files += future.result().files
            unread += future.result().unread
            if scope.cancel.is_set():
                raise Cancelled("cancelled; the search is incomplete")
    return FoundFiles(tuple(files), tuple(unread))


def read_manifest(sources: Sources, record: FileRecord, stall_s: float | None = None) -> Manifest:
    """Return the manifest of ``record``, and wait for no peer that is not there yet. Raises
    :class:`NoSource`, and the errors of the trackers."""
    stall_s = STALL_S if stall_s is None else stall_s
    if (stored := sources.local.manifest(record.content)) is not None:
        return stored
    swarm = sources.trackers.peers(record.content, limit=1, deadline_s=stall_s)
    if not swarm.peers and not record.origin:
        raise NoSource(NOT_SERVED)
    request = FetchRequest(
        record.versioned, DownloadOptions(), stall_timeout_s=stall_s, cancel=interrupting()
    )
    try:
        return sources.manifest(request.resolved(record.content, record, Path()))
    except NoSource as error:
        if not error.timed_out:
            raise
        raise NoSource(f"no peer sent its list of files within {stall_s:g} s") from error


def matching_entries(record: FileRecord, manifest: Manifest, match: str) -> Iterator[FoundFile]:
    """Yield the entries of a folder that ``match`` finds, in the order of their paths. Pure."""
    matches = NamePattern(match).matches
    sizes: dict[str, int | None] = {one.path: one.size for one in manifest.files}
    sizes |= dict.fromkeys([*manifest.directories, *(one.path for one in manifest.links)])
    for path in sorted(sizes.keys() - {""}):
        other = f"{record.name}/{path}" if "/" in match else path.rpartition("/")[2]
        if matches(path) or matches(other):
            yield FoundFile(record, path, sizes[path])
