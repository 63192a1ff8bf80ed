"""Defines the progress reports and the result of a download. Pure."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NamedTuple, Self

from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.awaiting import AsyncClosing

RATE_WINDOW_S = 3.0


@dataclass(frozen=True, slots=True)
class Progress(AsJson):
    """The state of a download at one moment.

    Attributes:
        bytes_done: The bytes that are verified and on disk.
        bytes_total: The total size of the download, in bytes. It is 0 until the manifest has
            arrived.
        peers: The number of connected peers.
        rate_bytes_s: The bytes that travel per second, averaged over the last few seconds. It
            leaves out those that were here already, or are made here from an equal piece or a
            delta's base.
        phase: The current stage of the fetch, which is usually ``fetching``. In ``hashing``,
            existing data is checked, and the byte counts are those of the check, or 0 where
            unknown. In ``waiting``, another fetch writes the content to the same path. In
            ``copying``, the store of this machine's agent has the content, and the bytes are those
            copied so far. In ``verifying``, everything has arrived, and is hashed once more as it
            is on disk.
        silent_s: The seconds since data last arrived, even a part of a piece. None means that none
            has arrived yet, or that the time is unknown.
        reads_origin: Whether this machine is reading from the name's origin URL.
        lacking: What the fetch waits for because none of its peers has it, in words, such as the
            paths of files that their sharer has edited. It is empty while a peer may send
            something.
    """

    bytes_done: int
    bytes_total: int
    peers: int
    rate_bytes_s: float
    phase: str = "fetching"
    silent_s: float | None = None
    reads_origin: bool = False
    lacking: str = field(default="", kw_only=True)


@dataclass(frozen=True)
class AgentProgress(Progress):
    """The state of an agent's own download. The agent and the trackers judge by its rate when it
    will end, so that rate includes the bytes that deltas and equal pieces save."""

    travel_bytes_s: float = 0.0
    """The rate for the programs that wait for the agent, as :class:`Progress` defines it."""
    trouble: str = ""
    """The reason why no peer is connected, if a connection has failed."""
    bytes_by_peer: tuple[tuple[str, int], ...] = field(default=(), kw_only=True)
    """What each peer has sent so far, for a program that does not wait for the result."""


class Seeding(NamedTuple):
    """The service of the files that a fetch has seeded."""

    goes_on: Callable[[], bool]
    end: Callable[[], None]


class _MaySeed(AsyncClosing):
    """Has a place for the :class:`Seeding` of a result. That is no field, so it stays out of
    comparisons, copies and JSON."""

    __slots__ = ("_seeding",)


@dataclass(frozen=True, slots=True)
class Fetched(AsJson, _MaySeed):
    """A finished download. If it seeds, :meth:`close` stops that. Also a context manager. Under
    asyncio, use ``aclose`` or ``async with``.

    Attributes:
        path: The file or directory that has the version.
        content: The content id of the version. ``str()`` of it gives 64 hexadecimal digits.
        bytes: The size of the fetched files together, in bytes. It includes those that did not have
            to travel.
        seconds: How many seconds the fetch took, from the first request to the trackers until the
            files had their final name. Like the counts of bytes and peers, it includes versions
            that were given up.
        peers: The number of peers that sent at least one piece.
        banned: Peers that sent wrong bytes or broke the protocol, each with the reason.
        bytes_by_peer: Peers that sent pieces, with the bytes of each. Duplicate pieces count twice.
        bytes_resumed: Bytes that were already on disk, from an earlier fetch or the replaced
            content. Includes :attr:`bytes_saved`.
        holes: Bytes of pieces that are all zeros. They are created locally and not fetched.
        bytes_read: Bytes that this machine read at the origin of the name (:mod:`peer.origins`).
        already_there: The destination already held this content; nothing was fetched or written.
        by_agent: Whether the files came from the store of this machine's agent. The peers and bytes
            are then the agent's, whose download may have served several fetches.
        verified_s: The Unix time, in seconds, at which an agent's store last verified the files, if
            this fetch only hard-linked them and read nothing. None means that this fetch hashed
            them.
        bytes_saved: Bytes of changed pieces that did not travel, thanks to deltas
            (:mod:`peer.transfer.delta`).
        binding_age_s: If no tracker answered and a saved answer resolved the name: the seconds
            since this host last verified that answer. Otherwise it is None.
        bytes_repeated: Bytes that did not travel, because an equal piece of this version was copied
            instead.
        tag_version: The version that the trackers name, if the fetch delivered the version of this
            host's symlink instead. Otherwise it is None, as it always is without an agent.
            ``fresh=True`` fetches the trackers' version.
        record: The version that arrived. None means that no name is known for the content.
        missing: The entries of a live version that no peer had, or that are ``refused``. The
            destination lacks them, or has an older state. Only a subscriber returns such a result,
            and it keeps trying.
        refused: The entries of a live version that the destination could not take, each with the
            cause.
        edited: The files of a live version that a subscriber has left as its user has changed them.
        own_files: Your files and directories that the version lacks, and that an update has left.
            Like all these paths, they begin inside the destination.
        set_aside: The new paths of your files that were in the way of an update, such as
            ``notes.txt.kept``.
        deleted: The files that an update has deleted, because the version lacks them.
    """

    path: Path
    content: ContentId
    bytes: int
    seconds: float
    peers: int
    banned: tuple[str, ...] = ()
    bytes_by_peer: tuple[tuple[str, int], ...] = ()
    bytes_resumed: int = 0
    holes: int = 0
    bytes_read: int = 0
    already_there: bool = False
    by_agent: bool = False
    verified_s: float | None = None
    bytes_saved: int = 0
    binding_age_s: float | None = None
    bytes_repeated: int = 0
    tag_version: int | None = None
    record: FileRecord | None = None
    missing: tuple[str, ...] = field(default=(), kw_only=True)
    edited: tuple[str, ...] = field(default=(), kw_only=True)
    refused: tuple[tuple[str, str], ...] = field(default=(), kw_only=True)
    own_files: tuple[str, ...] = field(default=(), kw_only=True)
    set_aside: tuple[str, ...] = field(default=(), kw_only=True)
    deleted: tuple[str, ...] = field(default=(), kw_only=True)

    @property
    def version(self) -> int:
        """The number of the version. It is 0 if the trackers know no name for the content."""
        return 0 if self.record is None else self.record.version

    @property
    def meta(self) -> Mapping[str, str]:
        """The metadata that the publisher gave the version."""
        return {} if self.record is None else self.record.meta

    @property
    def is_serving(self) -> bool:
        """Whether this fetch seeds its files. That ends when it or its peer is closed, or a file
        changes. The seed of a subscriber outlasts edits of a live version."""
        seeding: Seeding | None = getattr(self, "_seeding", None)
        return seeding is not None and seeding.goes_on()

    def close(self) -> None:
        """Stop seeding the files, which stay on disk. Everything else of the peer stays served,
        even if it has equal bytes. It is idempotent, and does nothing without ``seed``."""
        if (seeding := getattr(self, "_seeding", None)) is not None:
            seeding.end()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __repr__(self) -> str:
        what = self.content.hex()[:16] if self.record is None else self.record.versioned
        return f"<Fetched {what} at {str(self.path)!r}, {self.bytes} bytes>"


def with_seeding(fetched: Fetched, seeding: Seeding | None) -> Fetched:
    """Return ``fetched``, which from now on reports and ends ``seeding``."""
    object.__setattr__(fetched, "_seeding", seeding)
    return fetched


class Spent:
    """The time and the bytes of those transfers of a fetch that did not finish."""

    def __init__(self) -> None:
        self._seconds, self._by_peer = 0.0, Counter[str]()

    def add(self, seconds: float, bytes_by_peer: Mapping[str, int]) -> None:
        self._seconds += seconds
        self._by_peer.update(bytes_by_peer)

    def added_to(self, last: Fetched) -> Fetched:
        """Return the result of the whole fetch. What the last transfer has resumed from the others
        was not here before."""
        if last.already_there or not self._seconds:
            return last
        by_peer = self._by_peer + Counter(dict(last.bytes_by_peer))
        resumed = max(last.bytes_resumed - self._by_peer.total(), last.bytes_saved)
        return replace(
            last,
            seconds=last.seconds + self._seconds,
            peers=len(by_peer),
            bytes_by_peer=tuple(by_peer.items()),
            bytes_resumed=resumed,
        )


class RateMeter:
    """Measures a rate in bytes per second over the last :data:`RATE_WINDOW_S`."""

    def __init__(self, now_s: float) -> None:
        self._samples: deque[tuple[float, int]] = deque([(now_s, 0)])

    def update(self, now_s: float, bytes_done: int) -> float:
        """Record ``bytes_done`` at ``now_s`` and return the rate. A count never falls."""
        samples = self._samples
        bytes_done = max(bytes_done, samples[-1][1])
        samples.append((now_s, bytes_done))
        while len(samples) > 2 and samples[1][0] <= now_s - RATE_WINDOW_S:
            samples.popleft()
        elapsed_s = now_s - samples[0][0]
        return (bytes_done - samples[0][1]) / elapsed_s if elapsed_s > 0 else 0.0
