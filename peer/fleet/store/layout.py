"""Defines the files and directories of a store, and its locks.

::

    format                   the number of this layout, in a line. A store without it has format 1
    files/ab/abcd...         each different file once, read-only, named by its key, with a marked
                             time (:mod:`.file_times`); else it is hashed before its use
    contents/ID/             a stored content. All of its files are in files/
        manifest             the time of its last use is that of this file
        names                the names it was asked for by, one in a line
        pinned               exists if it is pinned
        lent                 exists if a job has asked for its path (:mod:`.lending`)
        dropped              its date is the last at which the agent assumes such a request
        verifying            the piece that a verification has reached
        verified             when all of it was verified last, and whether it was synced
    incoming/ID/             a content of which files are missing, otherwise as above
        content              what has arrived
        damaged              exists if it was whole once
        base                 exists if a push left it (:mod:`peer.fleet.store.bases`)
    damaged/abcd...          files with wrong pieces, by key, until they are repaired
    @intake/N/               the files of a running put (:mod:`.intake`)
    removed/                 what is being removed
    placed                   the ids of the contents that are placed here, one in a line
    holder                   under which peer id trackers count its copies
                             (:mod:`peer.fleet.agent.guard`)
    founding                 the founding of its cluster (:mod:`.founding`)
    instance                 whose directory it is, for a :class:`peer.Store`
    answers.sqlite           what its names meant (:mod:`peer.fleet.embedded.names`)
    switches/                the agent's journal (:mod:`.local.journal`)
    links/                   the last versions of each link (:mod:`.local.link_history`)
    lending                  a named pipe to the running agent
    lock                     its time advances with each change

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

from __future__ import annotations

import contextlib
import os
import re
import stat
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from peer.fleet.store.disk import DISK, Disk, Place
from peer.fleet.store.file_times import mark
from tracker_raft.errors import LocalError
from tracker_raft.support.system import forks, locks
from tracker_raft.support.system.own_files import require_own_directory

FORMAT = 1
"""The version number of the store's layout. Increase it when an older release would misread or
damage a store."""
LISTED_MIN, LISTED_BYTES = 8, 1024
"""The bounds for listing a directory in place of looking up each file. At least ``LISTED_MIN``
files must be wanted, and the directory may have ``LISTED_BYTES`` (about ten entries) for each."""
_STAMP_STEPS_NS = (1000, 2 * 10**9)
"""The steps by which the lock file's time advances to signal a change. The second is for file
systems with coarse times."""
ARRIVED = "content"
_SYNCED = b"synced\n"
_ID = re.compile("[0-9a-f]{64}")
"""Matches the name of a stored file or content. The store ignores other names."""


@dataclass(frozen=True, slots=True)
class ContentDirectory:
    """The directory of one content, in ``contents`` or ``incoming``. Its methods raise
    :class:`OSError`."""

    place: Place
    """The directory. The methods join strings, because a ``Path`` costs more than a ``stat``."""
    disk: Disk = field(default=DISK, compare=False, repr=False)

    @property
    def path(self) -> Path:
        return Path(self.place)

    @property
    def content(self) -> bytes:
        return bytes.fromhex(str(self.place).rpartition("/")[2])

    @property
    def manifest(self) -> Path:
        return Path(self._manifest)

    @property
    def _manifest(self) -> str:
        return f"{self.place}/manifest"

    @property
    def arrived(self) -> Path:
        """The destination of a fetch."""
        return Path(self.place, ARRIVED)

    @property
    def pinned(self) -> str:
        return f"{self.place}/pinned"

    def exists(self) -> bool:
        return self.disk.exists(self._manifest)

    def read_manifest(self) -> bytes | None:
        return self.disk.read(self._manifest)

    def create_synced(self, manifest: bytes, names: Iterable[str]) -> list[Place]:
        """Write the records of a verified content into its new directory. They say that it is
        synced, so the caller syncs the returned paths and its files before anybody sees it."""
        self.disk.create(self._manifest, manifest)
        self.disk.create(f"{self.place}/names", "".join(f"{one}\n" for one in names).encode())
        self.disk.create(f"{self.place}/verified", _SYNCED)  # if it is lost, it is verified again
        return [self._manifest, f"{self.place}/names", self.place]

    def set_used(self) -> None:
        self.disk.set_time(self._manifest)

    def used_s(self) -> float:
        return self.disk.stat(self._manifest).st_mtime

    def verified_s(self) -> float:
        """Return when the whole content was last verified, or 0 if it never was."""
        try:
            return self.disk.stat(f"{self.place}/verified").st_mtime
        except FileNotFoundError:
            return 0.0

    def is_trusted(self) -> bool:
        """Return whether the content's last verification still holds: it was synced, or the machine
        has not restarted since."""
        return self.disk.read(f"{self.place}/verified") in (_SYNCED, self.disk.boot_id())

    def is_synced(self) -> bool:
        return self.disk.read(f"{self.place}/verified") == _SYNCED

    def set_verified(self, *, synced: bool) -> None:
        """Record that everything here of this content has just been verified. A power cut does not
        bring back an earlier claim that it is synced."""
        place, mark = f"{self.place}/verified", _SYNCED if synced else self.disk.boot_id()
        if (before := self.disk.read(place)) == mark and not synced:
            self.disk.set_time(place)
        else:
            self.disk.replace(place, mark, sync=synced or before == _SYNCED)
        self.disk.unlink(f"{self.place}/verifying", missing_ok=True)

    def set_synced(self) -> None:
        """Record that the verified content has been synced to disk."""
        place = f"{self.place}/verified"
        verified_ns = self.disk.stat(place).st_mtime_ns if self.disk.exists(place) else None
        self.disk.replace(place, _SYNCED, sync=True, mtime_ns=verified_ns)

    def is_pinned(self) -> bool:
        return self.disk.exists(self.pinned)

    def set_pinned(self, pinned: bool) -> None:
        """Pin or unpin the content. The change survives a power cut once
        :meth:`StoreLayout.sync_entries` has returned."""
        self._mark(self.pinned, pinned)

    def is_base(self) -> bool:
        """Return whether a push left this content as a base for deltas. Ask only of an incoming
        content, because release 0.4.0 stores a base without removing its mark."""
        return self.disk.exists(f"{self.place}/base") and not self.is_damaged()

    def set_base(self, base: bool) -> None:
        self._mark(f"{self.place}/base", base)

    def is_damaged(self) -> bool:
        return self.disk.exists(f"{self.place}/damaged")

    def set_damaged(self) -> None:
        """Mark the content as damaged and no longer verified. One rename does both, and works on a
        full disk."""
        try:
            self.disk.rename(f"{self.place}/verified", f"{self.place}/damaged")
        except FileNotFoundError:
            self._mark(f"{self.place}/damaged", wanted=True)
        self.disk.sync(self.place)

    def set_repaired(self) -> None:
        self._mark(f"{self.place}/damaged", wanted=False)

    def _mark(self, place: str, wanted: bool) -> None:
        if wanted and not self.disk.exists(place):
            self.disk.create(place)
        elif not wanted and self.disk.exists(place):
            self.disk.unlink(place)

    def reached(self) -> int:
        """The piece with which the next verification goes on."""
        text = self.disk.read(f"{self.place}/verifying") or b""
        return int(text) if text.isdigit() else 0

    def set_reached(self, piece: int) -> None:
        self.disk.replace(f"{self.place}/verifying", b"%d" % piece, sync=False)

    def allocated(self) -> int:
        """Return the bytes that this directory takes on disk, without the content's files in
        ``files``."""
        return allocated_below(self.path, self.disk)

    def names(self) -> tuple[str, ...]:
        text = (self.disk.read(f"{self.place}/names") or b"").strip(b"\0")  # zeros: a power cut
        return tuple(text.decode("utf-8", "replace").splitlines())

    def add_name(self, name: str) -> None:
        names = self.names()
        if name and name not in names:
            text = "".join(f"{one}\n" for one in (*names, name))
            # The first name has nothing to lose, and is synced with the content.
            sync = bool(names) or self.is_synced()
            self.disk.replace(f"{self.place}/names", text.encode(), sync=sync)

    def lock(self, *, exclusive: bool) -> int | None:
        """A descriptor that holds a lock on the manifest until it is closed; None if there is no
        manifest, or for an exclusive lock if anybody else has one."""
        while True:  # the manifest may be replaced before its lock is taken
            try:
                fd = forks.uninherited(
                    lambda: self.disk.open(self._manifest, os.O_RDONLY | os.O_NOFOLLOW)
                )
            except FileNotFoundError:
                return None
            try:
                if not exclusive:
                    locks.lock(fd, shared=True)
                is_locked = not exclusive or locks.try_lock(fd)
                if is_locked and os.path.samestat(os.fstat(fd), self.disk.stat(self._manifest)):
                    return fd
            except FileNotFoundError:
                os.close(fd)
                return None
            except BaseException:
                os.close(fd)
                raise
            os.close(fd)
            if not is_locked:
                return None

    @contextlib.contextmanager
    def alone(self) -> Iterator[None]:
        """Hold an exclusive lock on this directory during the block. Other threads and processes
        that call this wait."""
        fd = forks.uninherited(lambda: self.disk.open(self.place, os.O_RDONLY | os.O_DIRECTORY))
        with locks.locked(fd):
            yield

    def is_used(self) -> bool:
        """Return whether any process reads or fetches this content."""
        fd = self.lock(exclusive=True)
        if fd is not None:
            os.close(fd)
        return fd is None


class StoreLayout:
    """The paths of a store. Its methods raise :class:`OSError`."""

    def __init__(self, top: Path, disk: Disk = DISK) -> None:
        self.top, self.disk = top, disk
        self._contents = top / "contents"
        self._incoming = top / "incoming"
        self._files = top / "files"
        self._removed = top / "removed"
        self._damaged = top / "damaged"
        self._placed = top / "placed"
        self._lock = top / "lock"
        self._stamped = [*map(str, (self._lock, self._contents, self._incoming, self._placed))]
        self._is_complete = False

    def check(self) -> bool:
        """Return whether the store has its ``format`` file. Raises
        :class:`~tracker_raft.errors.LocalError` for a store of another user or format. This writes
        nothing."""
        require_own_directory(self.top)
        # A power cut may leave a new file empty, or filled with zeros.
        marker = self.disk.read(self.top / "format") or b""
        found = marker.strip(b"\0 \r\n").decode("ascii", "replace")
        if found and found != str(FORMAT):
            raise LocalError(self._other_format(found))
        return bool(found)

    def create(self) -> None:
        """Create what is missing, so that it survives a power cut. Raises as :meth:`check`."""
        has_marker = self.check()
        self.complete()
        if not has_marker:
            self.disk.make_directories(self._damaged, sync=True)  # a full disk could not, later
            self.disk.sync(self.top.parent)
            self.disk.replace(self.top / "format", b"%d\n" % FORMAT, sync=True)

    def complete(self) -> None:
        """Create the directories that a change needs, unless that has succeeded before."""
        if not self._is_complete:
            for directory in (self._contents, self._incoming, self._files, self._removed):
                self.disk.make_directories(directory, sync=True)
            self._is_complete = True

    def _other_format(self, found: str) -> str:
        if re.fullmatch("[1-9][0-9]{0,8}", found):
            return (
                f"the store {self.top} has format {found}, and this release reads format {FORMAT}; "
                f"nothing was changed. Use a newer release, or another directory for the store"
            )
        return (
            f"{self.top / 'format'} has {found[:40]!a}, not the number of a format; nothing was "
            f"changed. The file is damaged, or the directory is not a store"
        )

    def exists(self) -> bool:
        """Whether the directory is a store, of any format."""
        has = self.disk.exists
        try:
            return has(self.top / "format") or (has(self._contents) and has(self._files))
        except PermissionError:
            return False

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Hold the store's lock, so that no other thread or process changes the store during the
        block."""
        fd = forks.uninherited(lambda: self.disk.open_lock(self._lock))
        with locks.locked(fd):
            yield

    def wait_for_changes(self) -> None:
        """Return when the change that is under way has ended. Writes nothing."""
        with contextlib.suppress(FileNotFoundError):  # nobody has changed it yet
            fd = forks.uninherited(lambda: self.disk.open(self._lock, os.O_RDONLY))
            with locks.locked(fd, shared=True):
                pass

    def stamps(self) -> list[tuple[int, int] | None]:
        """Return inodes and times that reveal changes to the store. They differ after each
        :meth:`stamp`, and when a content has come or gone."""
        found: list[tuple[int, int] | None] = []
        for place in self._stamped:
            try:
                status = self.disk.stat(place, follow=True)
                found.append((status.st_ino, status.st_mtime_ns))
            except FileNotFoundError:
                found.append(None)
        return found

    def stamped_directories(self) -> list[Path]:
        """Return the directories in which an entry changes whenever :meth:`stamps` do."""
        return [self.top, self._contents, self._incoming]

    def stamp(self) -> None:
        """Advance the lock file's time, so that other processes see that the store has changed.
        Call it under the lock. It takes no space, and unlike the clock it differs for two changes
        within one tick."""
        before = self.disk.stat(self._lock).st_mtime_ns
        for step_ns in _STAMP_STEPS_NS:
            self.disk.set_time(self._lock, before + step_ns)
            if self.disk.stat(self._lock).st_mtime_ns != before:
                return

    def stored(self, content: bytes) -> ContentDirectory:
        return ContentDirectory(f"{self._contents}/{content.hex()}", self.disk)

    def incoming(self, content: bytes) -> ContentDirectory:
        return ContentDirectory(f"{self._incoming}/{content.hex()}", self.disk)

    def ids(self) -> tuple[set[bytes], set[bytes]]:
        """Return the content ids of the directories in ``contents`` and in ``incoming``, even of
        those without a manifest."""
        return self._ids(self._contents), self._ids(self._incoming)

    def incoming_ids(self) -> set[bytes]:
        return self._ids(self._incoming)

    def _ids(self, directory: Path) -> set[bytes]:
        try:
            names = self.disk.names(directory)
        except FileNotFoundError, NotADirectoryError:
            return set()
        return {bytes.fromhex(name) for name in names if _ID.fullmatch(name)}

    def all_stored(self) -> list[ContentDirectory]:
        entries = map(self.stored, sorted(self._ids(self._contents)))
        return [entry for entry in entries if entry.exists()]

    def all_removed(self) -> list[ContentDirectory]:
        """Return the removed contents whose files have not been deleted yet."""
        ids = sorted(self._ids(self._removed))
        return [ContentDirectory(f"{self._removed}/{one.hex()}", self.disk) for one in ids]

    def move_to_stored(self, entry: ContentDirectory) -> None:
        """Move a content's directory to ``contents``, once all of its files are here."""
        self._move(entry, self._contents)

    def move_to_incoming(self, entry: ContentDirectory) -> None:
        """Move a content's directory to ``incoming``, because it lacks files."""
        self._move(entry, self._incoming)

    def move_to_removed(self, entry: ContentDirectory) -> None:
        self._move(entry, self._removed)

    def _move(self, entry: ContentDirectory, directory: Path) -> None:
        target = f"{directory}/{entry.content.hex()}"
        if self.disk.exists(target):  # without a manifest, so of no use
            self.disk.remove(target)
        self.disk.rename(entry.place, target)

    def sync_stored(self) -> None:
        """Sync ``contents`` and ``incoming``, so that moves between them survive a power cut."""
        self.disk.sync(self._incoming)
        self.disk.sync(self._contents)

    def sync_entries(self, entries: Iterable[ContentDirectory]) -> None:
        """Sync the manifests, names and pins of these contents, and the list of directories in
        ``files``."""
        for entry in entries:
            self.disk.sync(f"{entry.place}/manifest")
            if self.disk.exists(names := f"{entry.place}/names"):
                self.disk.sync(names)
            self.disk.sync(entry.place)
        self.sync_stored()
        self.disk.sync(self._files)
        self.disk.sync(self.top)

    def version_path(self, content: bytes) -> Path:
        """Return the stable path of a content (:mod:`peer.fleet.store.local.versions`). It consists
        of hard links, and is removed with the content."""
        return self.top / "paths" / "@versions" / content.hex()

    def file(self, key: bytes) -> str:
        """The path of a file, whether it exists or not."""
        name = key.hex()
        return f"{self._files}/{name[:2]}/{name}"

    def absent(self, keys: Iterable[bytes]) -> set[bytes]:
        """Return the keys that a directory listing shows to have no file. The others may have none
        either. For many new files this is much cheaper than a failing ``stat`` for each."""
        by_directory, found = defaultdict[int, list[bytes]](list), set[bytes]()
        for key in keys:
            by_directory[key[0]].append(key)
        for first, inside in by_directory.items():
            if len(inside) < LISTED_MIN:
                continue
            directory = f"{self._files}/{first:02x}"
            try:
                if self.disk.stat(directory).st_size > LISTED_BYTES * len(inside):
                    continue
                names = set(self.disk.names(directory))
            except FileNotFoundError:
                names = set()
            found.update(key for key in inside if key.hex() not in names)
        return found

    def add_file(self, source: str, key: bytes, mode: int, mtime_ns: int | None = None) -> int:
        """Move a file into the store, and return its marked time. Pass that as ``mtime_ns`` for the
        files that arrived with it, which saves testing whether the file system keeps the mark."""
        mtime_ns = self.seal_file(source, mode, mtime_ns)
        self.move_file(source, key)
        return mtime_ns

    def seal_file(self, source: str, mode: int, mtime_ns: int | None) -> int:
        """Do the first step of :meth:`add_file`: give a file its mode and its marked time."""
        self.disk.chmod(source, mode)
        if mtime_ns is None:
            return mark(source, self.disk)
        self.disk.set_time(source, mtime_ns)
        return mtime_ns

    def move_file(self, source: str, key: bytes) -> None:
        """Do the second step of :meth:`add_file`."""
        target = self.file(key)
        try:
            self.disk.rename(source, target)
        except FileNotFoundError:
            self.disk.mkdir(Path(target).parent, exist_ok=True)
            self.disk.rename(source, target)

    def damaged_file(self, key: bytes) -> str:
        """Where :meth:`set_aside` puts a file."""
        return f"{self._damaged}/{key.hex()}"

    def all_damaged(self) -> set[bytes]:
        """The keys of the files that were set aside."""
        return self._ids(self._damaged)

    def set_aside(self, key: bytes) -> None:
        """Take a damaged file out of use, and keep it for its good pieces."""
        self.disk.make_directories(self._damaged, sync=True)
        self.disk.rename(self.file(key), self.damaged_file(key))
        self.disk.sync(self._damaged)
        self.disk.sync(Path(self.file(key)).parent)

    def allocated_incoming(self) -> int:
        """Return the disk space of partial and damaged files, which unfinished contents can
        reuse."""
        total = allocated_below(self._incoming, self.disk)
        for key in self.all_damaged():
            with contextlib.suppress(FileNotFoundError):
                found = self.disk.stat(self.damaged_file(key))
                total += found.st_blocks * 512 if found.st_nlink == 1 else 0
        return total

    def all_files(self) -> Iterator[bytes]:
        """The key of each file. Reads the whole directory."""
        for name in self.disk.names(self._files):
            yield from (key for key in self._ids(self._files / name) if key.hex()[:2] == name)

    def protect_files(self) -> None:
        """Make the stored files read-only again, after the kubelet has made the whole volume
        writable for its ``fsGroup``. Jobs get hard links to them."""
        if (top := self.disk.stat(self._files).st_mode) & stat.S_IWGRP:
            for file in map(self.file, self.all_files()):
                with contextlib.suppress(FileNotFoundError):
                    self.disk.chmod(file, self.disk.stat(file).st_mode & 0o555)
            self.disk.chmod(self._files, stat.S_IMODE(top) & ~stat.S_IWGRP)  # marks it as done

    def placed(self) -> frozenset[bytes]:
        """The contents that are placed here, whether they are stored or not."""
        lines = (self.disk.read(self._placed) or b"").decode("ascii", "replace").splitlines()
        return frozenset(bytes.fromhex(line) for line in lines if _ID.fullmatch(line))

    def set_placed(self, contents: Iterable[bytes]) -> None:
        text = "".join(f"{content.hex()}\n" for content in sorted(contents))
        self.disk.replace(self._placed, text.encode(), sync=True)


def allocated_below(directory: Path, disk: Disk) -> int:
    """Return the disk space of the files below ``directory``. Files that vanish meanwhile or are
    closed to this user do not count."""
    total, pending = 0, [str(directory)]
    while pending:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            for found in disk.entries(pending.pop()):
                if found.is_dir(follow_symlinks=False):
                    pending.append(found.path)
                    continue
                with contextlib.suppress(FileNotFoundError):
                    total += disk.stat(found.path).st_blocks * 512
    return total
