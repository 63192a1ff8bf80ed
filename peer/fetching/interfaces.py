"""Defines what a fetch can use besides trackers and peers: the agent and the store of its host, and
the origin of a name.

:mod:`peer.assembly.parts` passes in the objects. For a plain name on a host without an agent or a
store, they answer None or False, and the fetch downloads from peers. Any thread may call them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from peer.transfer.download.downloader import FallbackSource

if TYPE_CHECKING:
    from peer.content.manifest import Manifest
    from peer.files.deliveries.local_copy import LocalCopy
    from peer.files.partials.piece_files import PieceFiles
    from peer.files.source.scan import Scanned
    from peer.progress import Fetched
    from peer.transfer.download.downloader import Download
    from peer.transfer.download.interfaces import FindPeers, PieceSource
    from peer.transfer.download.request import FetchRequest, ResolvedRequest
    from tracker_raft.client.transport.deadline import Deadline
    from tracker_raft.protocol.records import FileRecord, PeerRecord


class Binding(Protocol):
    """The version that a reference stood for in one verified answer of the trackers."""

    @property
    def reference(self) -> str: ...
    @property
    def record(self) -> FileRecord: ...
    @property
    def age_s(self) -> float: ...


class HostRecords(Protocol):
    """What this host has stored, and what its names mean here. The methods raise nothing."""

    @property
    def is_agent(self) -> bool:
        """Whether this peer is the agent itself."""

    def cluster(self) -> list[str]:
        """Return the ids by which the host's records name this peer's cluster."""

    def has(self, content: bytes) -> bool:
        """Return whether the store has all of ``content``."""

    def starting_with(self, digits: str) -> set[bytes]:
        """Return the stored contents whose hexadecimal id begins with ``digits``."""

    def record_of(self, content: bytes) -> FileRecord | None:
        """Return a version that a binding gives for ``content``."""

    def binding(self, reference: str) -> Binding | None:
        """Return the trackers' last answer for ``reference`` whose content is stored here."""

    def last_answer(self, reference: str) -> Binding | None:
        """Return the trackers' last answer for ``reference``, stored here or not."""

    def remember(self, reference: str, record: FileRecord) -> None:
        """Record a verified answer of the trackers, for use without them."""

    def end(self, reference: str, *, whole_name: bool) -> None:
        """Forget the answers for a reference that the trackers have refused."""

    def silent_s(self) -> float:
        """Return the time since this host's first request that the trackers have not answered, or
        0 if they have answered since."""

    def note_unanswered(self, waited_s: float) -> None:
        """Record that a request has just ended without an answer, after ``waited_s``."""

    def note_answer(self) -> None:
        """Record that the trackers have just answered."""

    def linked(self, reference: str, *, named: FileRecord | None = None) -> FileRecord | None:
        """Return the version of this host's symlink, if that decides what ``reference`` means."""

    def last_linked(self, reference: str) -> FileRecord | None:
        """Return what :meth:`linked` gave when the agent last knew. This asks no tracker."""

    def link_places(self, reference: str) -> tuple[list[Path], list[str]]:
        """Return the directories and the symlinks to watch for a change of :meth:`last_linked`."""


class Transfer(Protocol):
    """Brings one content to its destination, as a :class:`Download` does."""

    @property
    def store(self) -> PieceFiles | None:
        """The files to serve from the destination, if there are any."""

    def run(self) -> Fetched: ...


class HostSource(Protocol):
    """The agent and the store of this host, as a source of whole contents. ``timeout_s`` is the
    longest time without progress."""

    def transfer(
        self, request: ResolvedRequest, timeout_s: float, direct: Callable[[float], Download]
    ) -> Transfer | None:
        """Return a copy from the store, or None if the host cannot deliver. ``direct`` builds the
        download that takes over from a failing agent, given the time without progress so far."""

    def manifest(self, content: bytes) -> Manifest | None:
        """Return the manifest of a stored content."""

    def find_linked(
        self, request: ResolvedRequest, copy: LocalCopy
    ) -> tuple[Scanned, Fetched] | None:
        """Do what ``copy.find`` does, but hash no hard links to the store."""

    def is_stored_time(self, mtime_ns: int) -> bool:
        """Return whether a modification time has the mark that a store gives its files."""

    def path(self, request: ResolvedRequest, timeout_s: float) -> Path:
        """Return the path of a version in the store, as :meth:`peer.peer.Peer.path` does."""

    def has_halted(self, reference: str, record: FileRecord, deadline: Deadline) -> bool:
        """Return whether hosts have stopped switching ``reference`` to this version, which takes it
        back. Errors of the trackers pass through."""

    def warn_of_bad_release(self, request: FetchRequest, record: FileRecord | None) -> None:
        """Log a warning if hosts have stopped switching to the fetched version, or gone back."""


class Origin(NamedTuple):
    url: str
    draft: bytes
    sha256: bytes


class LastResort(FallbackSource, Protocol):
    """Reads the origin of a version when no peer has its pieces."""

    def find_peers(self) -> Iterable[PeerRecord]:
        """Find the peers for the download, and note whether one of them is complete."""


class Origins(Protocol):
    """The URLs at which the files of a name may lie, before or after it is published."""

    def origin_of(self, name: str) -> Origin | None:
        """Return the origin of a name that is not published, or None. Raises nothing."""

    def last_resort(
        self, request: ResolvedRequest, source: PieceSource | None, find: FindPeers
    ) -> LastResort | None:
        """Return the last resort of a download, if its version may have an origin."""
