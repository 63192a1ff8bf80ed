"""Defines what reading can use besides peers: the agent and the store of its host.

:mod:`peer.assembly.parts` passes in the object. On a host that has neither, it answers None, and
files come from peers. Any thread may call it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from peer.files.source.scan import Scanned, SourceFile
from peer.reading.checked_file import PublishedFile
from peer.reading.file_object import SeekableFile, VersionFile
from peer.transfer.download.request import ResolvedRequest
from tracker_raft.protocol.records import FileRecord

Direct = Callable[[float], SeekableFile]
"""Opens a file from peers when the agent fails, given the time that was spent waiting for it."""


class Store(Protocol):
    """The contents that this host keeps."""

    def find(self, content: bytes) -> Scanned | None:
        """Return a content, if all of it is here."""

    def find_file(self, file: PublishedFile) -> SourceFile | None:
        """Return the stored file that equals ``file``, if any content has it."""

    def check(self, files: Iterable[PublishedFile]) -> bool:
        """Hash these files now, remove the damaged ones, and return whether all are intact."""


class HostFiles(Protocol):
    """The agent and the store of this host, as a source of single files. ``timeout_s`` is the
    longest time without progress."""

    def store_with(self, content: bytes) -> Store | None:
        """Return the store, if it has all of ``content``."""

    def open(
        self,
        request: ResolvedRequest,
        path: str,
        timeout_s: float,
        direct: Direct,
        *,
        on_demand: bool,
    ) -> VersionFile | None:
        """Open a file through the agent, or in the store if no tracker has resolved the request."""

    def open_for_stream(
        self, request: ResolvedRequest, path: str, timeout_s: float, direct: Direct
    ) -> VersionFile | None:
        """Open a file through the agent, or else in the store."""

    def warn_of_bad_release(self, request: ResolvedRequest, record: FileRecord | None) -> None:
        """Log a warning if the hosts have given up the version that was read."""
