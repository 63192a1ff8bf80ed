"""The one way from the store, its bindings and its paths to the disk.

Tests hand in a subclass that fails any call, and that cuts the power. It sees only what goes
through here. The data of a content does not: :mod:`peer.files` writes and reads it.

What a power cut leaves
-----------------------
* The data of a file is certain after :meth:`Disk.sync` of that file. Until then the file may come
  back empty or full of zeros, also under a name that it got later.
* A new, renamed or removed name is certain after :meth:`Disk.sync` of its directory. Until then
  the change may or may not survive, whatever became of the changes before it.
* :meth:`Disk.sync_all` makes both certain for a whole file system.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH100, PTH101, PTH102, PTH105, PTH106, PTH108, PTH112, PTH114, PTH115, PTH116
# ruff: noqa: PTH120, PTH208, PTH211

from __future__ import annotations

import errno
import os
import shutil
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from peer.files import removal
from peer.store.under_way import watched
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.disk_traffic import bytes_written
from tracker_raft.support.system.syscalls import sync_file_system
from tracker_raft.support.system.this_machine import boot_id

Place = str | Path

BESIDE: Final = ".@new."
"""So begins the name of what :meth:`Disk.replace` has not finished. Only a kill leaves one."""


class Link(NamedTuple):
    """A symbolic link, for :meth:`Disk.replace`."""

    target: str


class Disk:
    """The real disk. It has no state. The methods raise :class:`OSError`."""

    # -- reading ----------------------------------------------------------------------------------

    @watched
    def read(self, place: Place) -> bytes | None:
        """A small file; None if it does not exist."""
        try:
            with open(place, "rb", buffering=0) as file:
                return file.readall()
        except FileNotFoundError:
            return None

    @watched
    def read_link(self, place: Place) -> str:
        return os.readlink(place)

    @watched
    def stat(self, place: Place, *, follow: bool = False) -> os.stat_result:
        """Of a symbolic link itself, unless ``follow``."""
        return os.stat(place, follow_symlinks=follow)

    def exists(self, place: Place, *, follow: bool = False) -> bool:
        """Raises if the disk cannot tell."""
        try:
            self.stat(place, follow=follow)
        except (FileNotFoundError, NotADirectoryError):
            return False
        return True

    @watched
    def names(self, directory: Place) -> list[str]:
        """What is in a directory, in no order."""
        return os.listdir(directory)

    @watched
    def entries(self, directory: Place) -> list[os.DirEntry[str]]:
        """As :meth:`names`, with the kind of each."""
        with os.scandir(directory) as found:
            return list(found)

    @watched
    def free_bytes(self, directory: Place) -> int:
        """What an unprivileged user may still write there."""
        return shutil.disk_usage(directory).free

    @watched
    def total_bytes(self, directory: Place) -> int:
        return shutil.disk_usage(directory).total

    def write_meter(self, directory: Place) -> Callable[[], int]:
        """Counts the bytes that reach the disk of ``directory``. The meter never waits for it."""
        return partial(bytes_written, os.stat(directory).st_dev)

    def boot_id(self) -> bytes:
        """Another one after each restart of the machine."""
        return boot_id() or b"unknown"

    @watched
    def open(self, place: Place, flags: int, mode: int = 0o600) -> int:
        """A descriptor to lock or to read, which the caller closes. With ``O_CREAT`` it is a
        write."""
        return os.open(place, flags | os.O_CLOEXEC, mode)

    def open_lock(self, place: Place) -> int:
        """A descriptor of a file that only serves as a lock, and is created if it is missing."""
        return self.open(place, os.O_RDWR | os.O_CREAT)

    # -- writing ----------------------------------------------------------------------------------

    def replace(
        self,
        place: Place,
        new: bytes | Link,
        *,
        sync: bool,
        mode: int = 0o666,
        mtime_ns: int | None = None,
    ) -> None:
        """Create or replace a small file or a symbolic link in one step. Others may do so at the
        same time. A failure leaves the old or the new one, and nothing beside it.

        ``sync``: it survives a power cut once this returns, provided that its directory does, and
        an earlier cut leaves the old or the new one. Without it, a cut may also leave a file that
        is empty or full of zeros. ``mode`` (less the umask) and ``mtime_ns`` are for a file.
        """
        directory = os.path.dirname(place) or "."
        beside = f"{directory}/{BESIDE}{threading.get_native_id()}"
        try:
            try:
                self._make(beside, new, mode)
            except FileExistsError:  # left by a kill; never write through it
                self.unlink(beside)
                self._make(beside, new, mode)
            if not isinstance(new, Link):
                if mtime_ns is not None:
                    self.set_time(beside, mtime_ns)
                if sync:
                    self.sync(beside)
            self.rename(beside, place)
        except BaseException:
            with suppress(OSError):  # the first error says more
                self.unlink(beside)
            raise
        if sync:
            self.sync(directory)

    def _make(self, place: str, new: bytes | Link, mode: int) -> None:
        if isinstance(new, Link):
            self.symlink(new.target, place)
        else:
            self.create(place, new, mode)

    @watched
    def create(self, place: Place, data: bytes = b"", mode: int = 0o666) -> None:
        """A new file; raises :class:`FileExistsError`. A failure may leave a part of it."""
        fd = os.open(place, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
        try:
            _write_all(fd, data)
        finally:
            os.close(fd)

    @watched
    def overwrite(self, place: Place, data: bytes) -> None:
        """Change an existing file in place, not in one step. It is for a file that is also a lock,
        which :meth:`replace` would break."""
        fd = os.open(place, os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            _write_all(fd, data)
            os.ftruncate(fd, len(data))
        finally:
            os.close(fd)

    @watched
    def append(self, place: Place, data: bytes) -> None:
        """Add to a file, which is created if need be. A failure may leave a part of ``data``."""
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_CLOEXEC
        fd = os.open(place, flags, 0o666)
        try:
            _write_all(fd, data)
        finally:
            os.close(fd)

    def copy(self, source: Place, target: Place) -> None:
        """A new file with the data, mode and time of another one."""
        shutil.copy2(source, target)

    @watched
    def link(self, source: Place, target: Place) -> None:
        """A hard link."""
        os.link(source, target)

    @watched
    def symlink(self, target: str, place: Place) -> None:
        os.symlink(target, place)

    @watched
    def mkdir(self, place: Place, mode: int = 0o777, *, exist_ok: bool = False) -> None:
        try:
            os.mkdir(place, mode)
        except OSError:  # a read-only disk may give another error than that it exists
            if not exist_ok or not os.path.isdir(place):
                raise

    def make_directories(self, place: Place, mode: int = 0o700, *, sync: bool) -> None:
        """A directory and those above it; nothing is written if it exists. ``sync``: those that
        are made survive a power cut."""
        if not self.exists(place, follow=True):
            above = os.path.dirname(os.path.abspath(place))
            self.make_directories(above, mode, sync=sync)
            self.mkdir(place, mode, exist_ok=True)
            if sync:
                self.sync(above)
        elif not os.path.isdir(place):
            raise NotADirectoryError(errno.ENOTDIR, "it is not a directory", os.fspath(place))

    @watched
    def rename(self, source: Place, target: Place) -> None:
        """It replaces a file, a link or an empty directory."""
        os.replace(source, target)

    @watched
    def unlink(self, place: Place, *, missing_ok: bool = False) -> None:
        try:
            os.unlink(place)
        except OSError:  # a read-only disk may give another error than that it is missing
            if not missing_ok or self.exists(place):
                raise

    @watched
    def rmdir(self, place: Place) -> None:
        os.rmdir(place)

    def remove(self, place: Place) -> None:
        """A file or a tree of any depth, if it exists. Raises if anything of it is left."""
        if not removal.remove(place) and self.exists(place):
            (os.rmdir if os.path.isdir(place) and not os.path.islink(place) else os.unlink)(place)

    @watched
    def chmod(self, place: Place, mode: int) -> None:
        os.chmod(place, mode)

    @watched
    def set_group(self, place: Place, group: int) -> None:
        os.chown(place, -1, group)

    def now_ns(self) -> int:
        """The wall clock, for the times of files."""
        return time.time_ns()

    @watched
    def set_time(self, place: Place, mtime_ns: int | None = None) -> None:
        """The modification time. None: now."""
        if mtime_ns is None:
            os.utime(place)
        else:
            os.utime(place, ns=(mtime_ns, mtime_ns))

    # -- syncing ----------------------------------------------------------------------------------

    @watched
    def sync(self, place: Place) -> None:
        """The data of a file, or the names in a directory."""
        fd = os.open(place, os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    @watched
    def sync_all(self, place: Place) -> None:
        """Everything on the file system of ``place``."""
        sync_file_system(place)


def _write_all(fd: int, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(fd, rest) :]


DISK: Final = Disk()
