"""What a store has on disk, and its locks.

::

    format                   the number of this layout, in a line. A store without it has format 1
    files/ab/abcd...         each different file once, read-only, named by its key, and of the year
                             2000: one with another time is hashed before it is used
    contents/ID/             a stored content. All of its files are in files/
        manifest             the time of its last use is that of this file
        names                the names it was asked for by, one in a line
        pinned               exists if it is pinned
        verifying            the piece that a verification has reached
        verified             when all of it was verified last, and whether it was synced
    incoming/ID/             a content of which files are missing, otherwise as above
        content              what has arrived
    removed/                 what is being removed
    placed                   the ids of the contents that are placed here, one in a line
    holder                   under which peer id trackers count its copies (:mod:`peer.agent.guard`)
    lock

Rules
-----
* The disk is the only record: no list or counter can disagree with it. A content is stored if its
  directory is in ``contents``. Each change has one step that decides it, the rename of that
  directory.
* A file in ``files`` belongs to every manifest that has its key, and is removed with the last one.
  So nothing has to be searched after a kill: what it has left is in ``removed`` or ``incoming``.
* Changes are made under ``lock``, by any number of threads and processes. Who reads or fetches a
  content has a shared lock on its manifest, which ends with the process.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH101, PTH105, PTH116

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import threading
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from peer.files.removal import files_below, remove
from tracker_raft.errors import LocalError
from tracker_raft.system.own_files import make_directories, require_own_directory
from tracker_raft.system.this_machine import boot_id

FORMAT = 1
"""Raised when an older release would misread or damage a store."""
STORED_NS = 946_684_800 * 10**9
"""The modification time of every file in ``files``, the start of the year 2000. Root can write to a
read-only file, for example through a hard link. Another time hints at that."""
LISTED_MIN, LISTED_BYTES = 8, 1024
"""A directory is listed in place of looking up at least so many files, if it has at most so many
bytes, about ten entries, for each of them."""
_SYNCED = b"synced\n"
_ID = re.compile("[0-9a-f]{64}")
"""The name of a file or a content. Others are not ours."""


@dataclass(frozen=True, slots=True)
class ContentDirectory:
    """The directory of one content, in ``contents`` or ``incoming``. Its methods raise
    :class:`OSError`."""

    path: Path

    @property
    def content(self) -> bytes:
        return bytes.fromhex(self.path.name)

    @property
    def manifest(self) -> Path:
        return self.path / "manifest"

    @property
    def arrived(self) -> Path:
        """The destination of a fetch."""
        return self.path / "content"

    @property
    def pinned(self) -> Path:
        return self.path / "pinned"

    def exists(self) -> bool:
        return self.manifest.exists()

    def used_s(self) -> float:
        return os.stat(self.manifest).st_mtime

    def verified_s(self) -> float:
        """0: never."""
        try:
            return os.stat(self.path / "verified").st_mtime
        except FileNotFoundError:
            return 0.0

    def is_trusted(self) -> bool:
        """Whether what was verified is certain to be on disk, or still in memory: the machine was
        not restarted before all of it was synced."""
        return read(self.path / "verified") in (_SYNCED, _boot_id())

    def is_synced(self) -> bool:
        return read(self.path / "verified") == _SYNCED

    def set_verified(self, *, synced: bool) -> None:
        """All that is here of it was verified now."""
        write(self.path / "verified", _SYNCED if synced else _boot_id())
        (self.path / "verifying").unlink(missing_ok=True)

    def set_synced(self) -> None:
        """What was verified is on disk now."""
        place = self.path / "verified"
        verified = os.stat(place)
        write(place, _SYNCED, verified.st_mtime_ns)

    def reached(self) -> int:
        """The piece with which the next verification goes on."""
        text = read(self.path / "verifying") or b""
        return int(text) if text.isdigit() else 0

    def set_reached(self, piece: int) -> None:
        write(self.path / "verifying", b"%d" % piece)

    def allocated(self) -> int:
        """Bytes that it takes on disk, without those in ``files``."""
        return allocated_below(self.path)

    def names(self) -> tuple[str, ...]:
        return tuple((read(self.path / "names") or b"").decode("utf-8", "replace").splitlines())

    def add_name(self, name: str) -> None:
        names = self.names()
        if name and name not in names:
            write(self.path / "names", "".join(f"{one}\n" for one in (*names, name)).encode())

    def lock(self, *, exclusive: bool) -> int | None:
        """A descriptor that holds a lock on the manifest until it is closed; None if there is no
        manifest, or for an exclusive lock if anybody else has one."""
        while True:
            try:
                fd = os.open(self.manifest, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
            except FileNotFoundError:
                return None
            try:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB if exclusive else fcntl.LOCK_SH)
                if os.path.samestat(os.fstat(fd), os.stat(self.manifest)):
                    return fd
            except (FileNotFoundError, BlockingIOError):
                os.close(fd)
                return None
            except BaseException:
                os.close(fd)
                raise
            os.close(fd)  # it was replaced a moment ago

    @contextlib.contextmanager
    def alone(self) -> Iterator[None]:
        """One thread of one process at a time; others that come here wait."""
        fd = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX)
            yield
        finally:
            os.close(fd)

    def is_used(self) -> bool:
        """Whether anybody reads or fetches it."""
        fd = self.lock(exclusive=True)
        if fd is not None:
            os.close(fd)
        return fd is None


class StoreLayout:
    """The paths of a store. Its methods raise :class:`OSError`."""

    def __init__(self, top: Path) -> None:
        self.top = top
        self._contents = top / "contents"
        self._incoming = top / "incoming"
        self._files = top / "files"
        self._removed = top / "removed"
        self._placed = top / "placed"

    def create(self) -> None:
        """Create what is missing. Raises also :class:`~tracker_raft.errors.LocalError`."""
        require_own_directory(self.top)
        marker = self.top / "format"
        # A power cut may leave a new file empty, or filled with zeros.
        found = (read(marker) or b"").strip(b"\0 \r\n").decode("ascii", "replace")
        if found and found != str(FORMAT):
            raise LocalError(self._other_format(found))
        for directory in (self._contents, self._incoming, self._files, self._removed):
            make_directories(directory)
        if not found:
            write(marker, b"%d\n" % FORMAT)

    def _other_format(self, found: str) -> str:
        if re.fullmatch("[1-9][0-9]{0,8}", found):
            return (
                f"the store {self.top} has format {found}, and this release reads format {FORMAT}; "
                f"nothing was changed. Use a newer release, or another directory with --store"
            )
        return (
            f"{self.top / 'format'} has {found[:40]!a}, not the number of a format; nothing was "
            f"changed. The file is damaged, or the directory is no store"
        )

    def exists(self) -> bool:
        """Whether the directory is a store, of any format."""
        return (self.top / "format").is_file() or (self._contents.is_dir() and self._files.is_dir())

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Nobody else, in any thread or process, changes the store meanwhile."""
        fd = os.open(self.top / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX)
            yield
        finally:
            os.close(fd)

    def stored(self, content: bytes) -> ContentDirectory:
        return ContentDirectory(self._contents / content.hex())

    def incoming(self, content: bytes) -> ContentDirectory:
        return ContentDirectory(self._incoming / content.hex())

    def all_stored(self) -> list[ContentDirectory]:
        return [entry for entry in _entries(self._contents) if entry.exists()]

    def all_incoming(self) -> list[ContentDirectory]:
        """Those for which there is room."""
        return [entry for entry in _entries(self._incoming) if entry.exists()]

    def all_removed(self) -> list[ContentDirectory]:
        """What was removed, and is not cleared."""
        return _entries(self._removed)

    def move_to_stored(self, entry: ContentDirectory) -> None:
        """All of its files are there."""
        os.replace(entry.path, self._contents / entry.path.name)

    def move_to_incoming(self, entry: ContentDirectory) -> None:
        """Files of it are missing."""
        target = self._incoming / entry.path.name
        remove(target)  # without a manifest, so of no use
        os.replace(entry.path, target)

    def move_to_removed(self, entry: ContentDirectory) -> None:
        os.replace(entry.path, self._removed / entry.path.name)

    def version_path(self, content: bytes) -> Path:
        """Hard links to the files of a content (:mod:`peer.store.local.versions`), which go with
        it."""
        return self.top / "paths" / "@versions" / content.hex()

    def file(self, key: bytes) -> str:
        """The path of a file, whether it exists or not."""
        name = key.hex()
        return f"{self._files}/{name[:2]}/{name}"

    def absent(self, keys: Iterable[bytes]) -> set[bytes]:
        """Those keys that a quick look shows to have no file; the others may have none either. For
        many new files that is much cheaper than a failing ``stat`` for each."""
        by_directory, found = defaultdict[int, list[bytes]](list), set[bytes]()
        for key in keys:
            by_directory[key[0]].append(key)
        for first, inside in by_directory.items():
            if len(inside) < LISTED_MIN:
                continue
            directory = f"{self._files}/{first:02x}"
            try:
                if os.stat(directory).st_size > LISTED_BYTES * len(inside):
                    continue
                names = set(os.listdir(directory))  # noqa: PTH208
            except FileNotFoundError:
                names = set()
            found.update(key for key in inside if key.hex() not in names)
        return found

    def add_file(self, source: str, key: bytes, mode: int) -> None:
        """Move a file into the store."""
        target = self.file(key)
        os.chmod(source, mode)
        os.utime(source, ns=(STORED_NS, STORED_NS))
        try:
            os.replace(source, target)
        except FileNotFoundError:
            Path(target).parent.mkdir(exist_ok=True)
            os.replace(source, target)

    def allocated_incoming(self) -> int:
        """Bytes on disk of what has arrived and is not stored."""
        return allocated_below(self._incoming)

    def all_files(self) -> Iterator[tuple[bytes, str]]:
        """Key and path of each file. Reads the whole directory."""
        for place in self._files.glob("??/*"):
            if _ID.fullmatch(place.name):
                yield bytes.fromhex(place.name), str(place)

    def placed(self) -> frozenset[bytes]:
        """The contents that are placed here, whether they are stored or not."""
        lines = (read(self._placed) or b"").decode("ascii", "replace").splitlines()
        return frozenset(bytes.fromhex(line) for line in lines if _ID.fullmatch(line))

    def set_placed(self, contents: Iterable[bytes]) -> None:
        write(self._placed, "".join(f"{content.hex()}\n" for content in sorted(contents)).encode())


def _entries(directory: Path) -> list[ContentDirectory]:
    names = sorted(os.listdir(directory))  # noqa: PTH208
    return [ContentDirectory(directory / name) for name in names if _ID.fullmatch(name)]


def allocated_below(directory: Path) -> int:
    """Bytes on disk. Files that vanish meanwhile count nothing."""
    total = 0
    for found in files_below(str(directory)):
        with contextlib.suppress(FileNotFoundError):
            total += found.stat(follow_symlinks=False).st_blocks * 512
    return total


def write(place: Path, data: bytes, mtime_ns: int | None = None) -> None:
    """Write a small file in one step. Others may do so at the same time."""
    part = place.with_name(f"{place.name}.{threading.get_native_id()}")
    part.unlink(missing_ok=True)  # left by a kill; never write through it
    with part.open("xb") as file:
        file.write(data)
    if mtime_ns is not None:
        os.utime(part, ns=(mtime_ns, mtime_ns))
    os.replace(part, place)


def read(place: Path) -> bytes | None:
    """A small file; None if it does not exist."""
    try:
        return place.read_bytes()
    except FileNotFoundError:
        return None


def _boot_id() -> bytes:
    return boot_id() or b"unknown"
