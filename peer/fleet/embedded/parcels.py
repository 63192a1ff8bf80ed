"""Turns what a program gives to a put into a *parcel*: a manifest, and a way to read its pieces.

A parcel can be read again, for each instance. So a large stream is first written into the store's
own directory. Bytes and paths are read where they are.
"""

from __future__ import annotations

import hashlib
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import chain
from typing import Final, Protocol

from msgspec import Struct

from peer.content.manifest import FileEntry, Kind, Manifest, content_id, piece_bytes_for
from peer.files.destination import explained
from peer.files.open_files import fill
from peer.files.source.listing import absolute
from peer.files.source.scan import scan
from peer.files.source.scanned import Scanned
from peer.files.source.selection import Selection
from peer.fleet.embedded.time_limit import TimeLimit
from peer.fleet.store.intake import Intake, Staging, Supply
from tracker_raft.errors import BadArgument, BadRequest, LocalError, Unavailable

MEMORY_BYTES: Final = 1 << 20
"""A stream of up to this size stays in memory."""


class Readable(Protocol):
    """A binary file object."""

    def read(self, size: int, /) -> bytes: ...


type Body = bytes | bytearray | memoryview | os.PathLike[str] | Readable | Iterable[bytes]
"""What a put stores: bytes, a path, a binary file object, or chunks of bytes."""


class Parcel(Struct, frozen=True):
    """A content that is ready to be handed to instances. Any thread may read it."""

    manifest: Manifest
    encoded: bytes
    pieces: Supply
    is_constant: bool = False
    """Whether the pieces cannot have changed since they were hashed."""
    staged: Staging | None = None
    """The directory in the store that has the only file, if that was written there."""

    @property
    def content(self) -> bytes:
        return content_id(self.encoded)


class _Whole(Selection):
    """All of a folder that a share would publish."""

    takes_patterns = False


def _single(size: int, piece_bytes: int, hashes: Iterable[bytes]) -> Manifest:
    return Manifest(Kind.FILE, piece_bytes, (FileEntry("", size, False, b"".join(hashes)),))


def _wrong_size(found: str, size: int) -> BadRequest:
    return BadRequest(f"the body has {found} bytes, but size is {size:,}; nothing was published")


def of_body(
    body: Body,
    size: int | None,
    intake: Intake,
    ends: ExitStack,
    limit: TimeLimit,
    before_large: Callable[[Staging], Callable[[int], object]],
) -> Parcel:
    """Hash ``body``. The parcel lasts until ``ends`` closes.

    ``before_large`` is called before a large stream is written. It returns what claims room for a
    total of bytes. What a stream raises passes through.
    """
    if isinstance(body, str):
        raise BadArgument(
            "the body is a str, which may be text or a path; nothing was published. Pass "
            "text.encode() or Path(path)"
        )
    if isinstance(body, bytes | bytearray | memoryview):
        parcel = of_bytes(body)
    elif isinstance(body, os.PathLike):
        path, whole = absolute(body), _Whole()
        parcel = of_files(scan(path, progress=lambda *_: _require_time(limit), selection=whole))
    else:
        parcel = _of_stream(_chunks_of(body, size, limit), size, intake, ends, before_large)
    if size not in (None, parcel.manifest.size):
        raise _wrong_size(f"{parcel.manifest.size:,}", size or 0)
    return parcel


def of_bytes(data: bytes | bytearray | memoryview) -> Parcel:
    view = memoryview(data)
    view = view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())
    step = piece_bytes_for(len(view))

    def pieces(numbers: Sequence[int]) -> Iterator[memoryview]:
        return (view[at : at + step] for _ in numbers for at in range(0, len(view), step))

    manifest = _single(len(view), step, (hashlib.sha256(one).digest() for one in pieces([0])))
    return Parcel(manifest, manifest.encode(), pieces, is_constant=type(view.obj) is bytes)


def of_files(scanned: Scanned) -> Parcel:
    """Return the parcel of hashed files. A read raises :class:`ChangedSource` if one has
    changed."""

    def pieces(numbers: Sequence[int]) -> Iterator[memoryview]:
        for source in map(scanned.sources.__getitem__, numbers):
            try:
                with explained(f"read {source.path}"), ExitStack() as ends:
                    ends.callback(os.close, fd := os.open(source.path, source.flags))
                    for piece in _read(fd, source.size, scanned.manifest.piece_bytes):
                        source.check(os.fstat(fd))
                        yield piece
            except LocalError as error:
                raise ChangedSource(f"{error}; nothing was published") from error

    return Parcel(scanned.manifest, scanned.encoded or scanned.manifest.encode(), pieces)


class ChangedSource(LocalError):
    """The files of a put have changed or become unreadable. A repeat helps once they are at
    rest."""


def _read(fd: int, size: int, step: int) -> Iterator[memoryview]:
    """Yield the pieces of an open file. Each is valid until the next."""
    buffer = memoryview(bytearray(min(size, step)))
    for offset in range(0, size, step):
        fill(fd, piece := buffer[: size - offset], offset)
        yield piece


# -- streams --------------------------------------------------------------------------------------


def _require_time(limit: TimeLimit) -> None:
    limit.check()
    if not limit.total_left_s:
        raise Unavailable("the body was not read within the deadline; nothing was published")


def _chunks_of(body: object, size: int | None, limit: TimeLimit) -> Iterator[memoryview]:
    """Yield the bytes of a stream. Of a file object, no more than ``size`` are read."""
    done, chunks = 0, body

    def read() -> object:
        count = MEMORY_BYTES if size is None else min(MEMORY_BYTES, size - done)
        return body.read(count) if count else b""  # type: ignore[attr-defined]

    if hasattr(body, "read"):
        chunks = iter(read, b"")
    if not isinstance(chunks, Iterable) or isinstance(chunks, Mapping):
        raise BadArgument(
            f"the body is of type {type(body).__name__}, expected bytes, a Path, a binary file "
            f"object or chunks of bytes; an asynchronous stream needs an AsyncStore"
        )
    for chunk in chunks:
        if not isinstance(chunk, bytes | bytearray | memoryview):
            raise BadArgument(
                f"the body gives {type(chunk).__name__}, expected bytes; nothing was published. "
                f"Open a file with 'rb', and encode text"
            )
        _require_time(limit)
        done += len(view := memoryview(chunk).cast("B") if len(chunk) else memoryview(b""))
        if size is not None and done > size:
            raise _wrong_size(f"over {size:,}", size)
        yield view
    if size is not None and done < size:
        raise _wrong_size(f"only {done:,}", size)
    if size is None and not done and _has_moved(body):
        raise BadRequest(
            "the file object is at its end; nothing was published. Call seek(0) first, or pass "
            "size=0 for an empty version"
        )


def _has_moved(body: object) -> bool:
    with suppress(AttributeError, OSError):  # a pipe or socket has no position
        return bool(body.tell())  # type: ignore[attr-defined]
    return False


def _pieces_of(chunks: Iterable[memoryview], step: int) -> Iterator[memoryview]:
    """Join and cut ``chunks`` into pieces. Each is valid until the next."""
    buffer, filled = memoryview(bytearray(step)), 0
    for chunk in chunks:
        while chunk:
            count = min(step - filled, len(chunk))
            buffer[filled : filled + count], chunk = chunk[:count], chunk[count:]
            if (filled := filled + count) == step:
                yield buffer
                filled = 0
    if filled:
        yield buffer[:filled]


def _of_stream(
    chunks: Iterator[memoryview],
    size: int | None,
    intake: Intake,
    ends: ExitStack,
    before_large: Callable[[Staging], Callable[[int], object]],
) -> Parcel:
    head = bytearray()
    if size is None or size <= MEMORY_BYTES:
        for chunk in chunks:
            if len(head) + len(chunk) > MEMORY_BYTES:
                chunks = chain([memoryview(head), chunk], chunks)
                break
            head += chunk
        else:
            return of_bytes(bytes(head))
    staging = ends.enter_context(intake.staging())
    claim, step, hashes = before_large(staging), piece_bytes_for(size or 0), list[bytes]()
    claim(size or 0)

    def hashed() -> Iterator[memoryview]:
        for piece in _pieces_of(chunks, step):
            claim(staging.written + len(piece))
            hashes.append(hashlib.sha256(piece).digest())
            yield piece

    path = staging.write("0", hashed())
    is_usual = step == piece_bytes_for(staging.written)
    manifest = _single(staging.written, step, hashes) if is_usual else scan(path).manifest
    with intake.writing():
        ends.callback((spool := _Spool(path)).close)
    pieces = partial(spool.pieces, manifest)
    return Parcel(manifest, manifest.encode(), pieces, is_constant=True, staged=staging)


class _Spool:
    """An open file that may move into the store while other threads read it."""

    def __init__(self, path: str) -> None:
        self._file = open(path, "rb", buffering=0)  # noqa: SIM115
        self._lock = threading.Lock()

    def pieces(self, manifest: Manifest, numbers: Sequence[int]) -> Iterator[memoryview]:
        for _ in numbers:
            with explained("read the stream again"), ExitStack() as ends:
                with self._lock:
                    if self._file.closed:
                        raise LocalError("the put has ended")
                    ends.callback(os.close, fd := os.dup(self._file.fileno()))
                yield from _read(fd, manifest.size, manifest.piece_bytes)

    def close(self) -> None:
        with self._lock:
            self._file.close()
