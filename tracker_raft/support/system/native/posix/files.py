"""Files on Linux and macOS. Each call that a system may lack has a fallback."""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH104, PTH105, PTH108, PTH115, PTH211

from __future__ import annotations

import sys

assert sys.platform != "win32"

import ctypes
import errno
import fcntl
import mmap
import os
import signal
import struct
from collections.abc import Buffer, Iterable
from contextlib import suppress
from functools import cache
from pathlib import Path

from tracker_raft.support.system.native.file_terms import (
    RENAME_EXCHANGE,
    RENAME_NOREPLACE,
    UNSUPPORTED,
    InUse,
    Place,
    Space,
)
from tracker_raft.support.system.native.posix import libc

__all__ = [
    "DIRECTORY",
    "GIVES_WAY",
    "MAY_KEEP_OPEN",
    "NO_FOLLOW",
    "NO_WAIT",
    "RENAME_EXCHANGE",
    "RENAME_NOREPLACE",
    "UNSUPPORTED",
    "InUse",
    "Space",
    "allocate",
    "drop_cached",
    "give_name_to",
    "has_writer",
    "link",
    "make_private_directory",
    "may_use",
    "next_data",
    "open",
    "open_unnamed",
    "private_memory",
    "read_at",
    "read_cached",
    "read_into",
    "read_link",
    "release",
    "remove_directory",
    "rename",
    "rename_with_flags",
    "replace",
    "require_unused",
    "reserve",
    "resize",
    "set_times",
    "space_at",
    "start_writeback",
    "symlink",
    "sync",
    "sync_data",
    "sync_directory",
    "sync_file_system",
    "unlink",
    "write_at",
]

NO_FOLLOW = os.O_NOFOLLOW
NO_WAIT = os.O_NONBLOCK | os.O_NOCTTY
"""The flag with which neither a pipe nor a terminal acts on the process that opens it."""
DIRECTORY = os.O_DIRECTORY
GIVES_WAY = 0
"""The flag for reading a file in which the user works. A program that the open file would hinder
waits until it is closed. Use :func:`read_at` or :func:`read_into`, and close it without waiting for
anything else."""
MAY_KEEP_OPEN = True
"""Whether a file may stay open while it is not used, because that hinders no other program."""
_DESCRIPTORS = Path("/proc/self/fd")
_BLOCK_BYTES = 1 << 20
_PUNCH_HOLE_KEEP_SIZE = 3
_SET_SIGNAL = 10
_START_WRITING = 2
_MAC_RENAMES = {RENAME_NOREPLACE: (4, 0x80000), RENAME_EXCHANGE: (2, 0x40000)}
"""The flags ``RENAME_EXCL`` and ``RENAME_SWAP`` of macOS, each with its ``VOL_CAP_INT`` bit."""
_MAC_ASK_CAPABILITIES = struct.pack("=HH5I", 5, 0, 0, 0x80020000, 0, 0, 0)
"""A ``struct attrlist`` that asks for ``ATTR_VOL_INFO | ATTR_VOL_CAPABILITIES``."""
_MAC_CAPABILITIES = struct.Struct("=8xI12xI8x")
"""In its answer: the interfaces that the volume has, and those of these bits that are valid."""


def open(path: Place, flags: int, mode: int = 0o666, *, dir_fd: int | None = None) -> int:
    """Open a file or a directory for bytes. No child inherits it, and it may be renamed or removed
    while it is open. A new file with a private ``mode`` is private from its start."""
    if dir_fd is None:
        return os.open(path, flags | os.O_CLOEXEC, mode)
    return os.open(path, flags | os.O_CLOEXEC, mode, dir_fd=dir_fd)


def open_unnamed(directory: Place, flags: int, mode: int, *, gets_name: bool = False) -> int | None:
    """Open a new file of which a kill leaves nothing. Return None if there can be none."""
    if hasattr(os, "O_TMPFILE") and (not gets_name or _DESCRIPTORS.is_dir()):
        with suppress(OSError):
            return open(directory, os.O_TMPFILE | flags, mode)
    return None


def give_name_to(fd: int, path: Place) -> None:
    """Give a name to a file of :func:`open_unnamed` with ``gets_name``."""
    os.link(f"{_DESCRIPTORS}/{fd}", path, src_dir_fd=fd)  # only so does Python follow the link


def read_at(fd: int, size: int, offset: int) -> bytes:
    """Read up to ``size`` bytes. Several threads may use one descriptor in this way."""
    return os.pread(fd, size, offset)


def write_at(fd: int, data: Buffer, offset: int) -> int:
    """Write a beginning of ``data``, and return its length."""
    return os.pwrite(fd, data, offset)


def read_into(fd: int, view: memoryview, offset: int) -> int:
    """Read into ``view`` from ``offset`` on, and return how much; 0 at the end of the file."""
    if hasattr(os, "preadv"):
        try:
            return os.preadv(fd, [view], offset)  # Python makes the newer call preadv2 of it
        except OSError as error:
            if error.errno not in libc.MISSING:
                raise
    data = os.pread(fd, len(view), offset)
    view[: len(data)] = data
    return len(data)


def read_cached(fd: int, size: int, offset: int) -> bytes | None:
    """Read up to ``size`` bytes from the page cache; None: it has nothing, or cannot tell."""
    if not (hasattr(os, "preadv") and hasattr(os, "RWF_NOWAIT")):
        return None
    data = bytearray(size)
    try:
        return bytes(data[: os.preadv(fd, [data], offset, os.RWF_NOWAIT)])
    except NotImplementedError:  # built without preadv2
        return None
    except OSError as error:
        if error.errno in (errno.EAGAIN, *libc.MISSING, *UNSUPPORTED):
            return None
        raise


def private_memory(size: int) -> mmap.mmap:
    """Return whole pages of zeros, which no forked child shares."""
    return mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE)


def resize(fd: int, size: int) -> None:
    os.ftruncate(fd, size)


def next_data(fd: int, offset: int) -> int | None:
    """Return the next byte from ``offset`` on outside a hole, or None if there is none."""
    try:
        return os.lseek(fd, offset, os.SEEK_DATA)
    except OSError as error:
        return None if error.errno == errno.ENXIO else offset


def allocate(fd: int, size: int) -> None:
    """Give an empty file ``size`` zero bytes that take their space on every file system."""
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(fd, 0, size)
            return
        except OSError as error:
            if error.errno not in libc.MISSING:
                raise
    offset = 0
    while offset < size:
        offset += os.pwrite(fd, bytes(min(_BLOCK_BYTES, size - offset)), offset)


def reserve(fd: int, size: int) -> None:
    """Give an open file its size, and reserve the space where the file system can.

    This uses the system call directly: where it is missing, the C library would write a byte to
    each block.
    """
    fallocate = libc.function("fallocate64")
    if fallocate is not None:
        while fallocate(fd, 0, ctypes.c_longlong(0), ctypes.c_longlong(size)) != 0:
            error = libc.last_error()
            if error.errno in (*libc.MISSING, *UNSUPPORTED):
                break
            if error.errno != errno.EINTR:
                raise error
        else:
            return
    os.ftruncate(fd, size)


def release(fd: int, offset: int, length: int) -> bool:
    """Free the space of these bytes, which then read as zeros. False: that is not possible here."""
    fallocate = libc.function("fallocate64")
    place = ctypes.c_longlong(offset), ctypes.c_longlong(length)
    return fallocate is not None and fallocate(fd, _PUNCH_HOLE_KEEP_SIZE, *place) == 0


def space_at(place: Place) -> Space:
    found = os.statvfs(place)
    total, free = found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize
    return Space(total, free, found.f_frsize, found.f_files, found.f_favail)


def sync(fd: int) -> None:
    """Sync a file or a directory, which may be open for reading only."""
    if not _sync_the_drive(fd):
        os.fsync(fd)


def sync_data(fd: int) -> None:
    """Sync the contents of a file, if possible without its times."""
    if not _sync_the_drive(fd):
        getattr(os, "fdatasync", os.fsync)(fd)


def _sync_the_drive(fd: int) -> bool:
    """The ``fsync`` of macOS leaves the bytes in the drive's cache. Return False on another system,
    and on a volume that has nothing better."""
    if (full := getattr(fcntl, "F_FULLFSYNC", None)) is None:
        return False
    try:
        fcntl.fcntl(fd, full)
    except OSError as error:
        if error.errno not in (errno.ENOTTY, *UNSUPPORTED):
            raise
        return False
    return True


def sync_directory(directory: Place) -> None:
    """Sync the names in ``directory``, not the contents of its files."""
    fd = open(directory, os.O_RDONLY | DIRECTORY)
    try:
        sync(fd)
    finally:
        os.close(fd)


def sync_file_system(place: Place) -> None:
    """Sync everything that was written to the file system of ``place``."""
    syncfs = libc.function("syncfs")
    if syncfs is None or libc.is_missing(syncfs, -1):
        os.sync()
        syncfs = None
        if not hasattr(fcntl, "F_FULLFSYNC"):
            return
    fd = open(place, os.O_RDONLY)
    try:
        if syncfs is None:
            _sync_the_drive(fd)
        elif syncfs(fd) != 0:
            raise libc.last_error(str(place))
    finally:
        os.close(fd)


def drop_cached(fd: int) -> None:
    """Make the next read of a file come from its disk, where the system can."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def start_writeback(fd: int, offset: int, length: int) -> None:
    """Begin to write these bytes to disk, where the system can. It promises nothing, and leaves
    errors to the next sync."""
    if (sync_file_range := libc.function("sync_file_range")) is not None:
        sync_file_range(fd, ctypes.c_longlong(offset), ctypes.c_longlong(length), _START_WRITING)


def has_writer(fd: int) -> bool | None:
    """Return whether any process has the file open for writing, or has mapped it so. None means
    that the system does not tell. ``fd`` is open for reading only.

    Linux grants a read lease only without writers. One that comes in the moment until the lease is
    given back must wait, so these calls keep the interpreter's lock. It also causes a signal, so
    that is set to one which processes ignore.
    """
    if (set_lease := getattr(fcntl, "F_SETLEASE", None)) is None:
        return None
    control = _brief_calls().fcntl
    if control(fd, _SET_SIGNAL, int(signal.SIGURG)) or control(fd, set_lease, fcntl.F_RDLCK):
        return True if ctypes.get_errno() == errno.EAGAIN else None
    control(fd, set_lease, fcntl.F_UNLCK)
    return False


@cache
def _brief_calls() -> ctypes.PyDLL:
    return ctypes.PyDLL(None, use_errno=True)


def require_unused(places: Iterable[Place]) -> None:
    """Raise :class:`InUse` if a program keeps one of these files from being replaced. Here none
    can."""


def rename(one: Place, other: Place) -> None:
    """Rename an entry to a name that the caller knows to be free."""
    os.rename(one, other)


def replace(one: Place, other: Place, *, dir_fd: int | None = None) -> None:
    """Rename an entry in one step, also over a file that is open."""
    if dir_fd is None:
        os.replace(one, other)
    else:
        os.replace(one, other, src_dir_fd=dir_fd, dst_dir_fd=dir_fd)


def rename_with_flags(one: Path, other: Path, flags: int) -> None:
    """Rename ``one`` to ``other`` with ``renameat2``, or ``renamex_np`` on macOS. A C library or a
    filter without that call gives ``ENOSYS``, as a kernel without it does."""
    renameat2 = libc.function("renameat2")
    if renameat2 is None:
        _rename_on_a_mac(one, other, *_MAC_RENAMES[flags])
    elif renameat2(libc.AT_FDCWD, os.fsencode(one), libc.AT_FDCWD, os.fsencode(other), flags) != 0:
        error = libc.last_error(str(other))
        if error.errno == errno.EPERM and libc.is_missing(renameat2, -1, None, -1, None, flags):
            raise OSError(errno.ENOSYS, "a filter refuses renameat2")
        raise error


def _rename_on_a_mac(one: Path, other: Path, flag: int, capability: int) -> None:
    """The volume must declare the capability first. A driver that lacks it may ignore the flag, and
    replace ``other``."""
    renamex_np, getattrlist = libc.function("renamex_np"), libc.function("getattrlist")
    if renamex_np is None or getattrlist is None:
        raise OSError(errno.ENOSYS, "no renameat2 in this C library")
    answer = ctypes.create_string_buffer(_MAC_CAPABILITIES.size)  # a failure leaves its zeros
    directory, size = os.fsencode(Path(one).parent), ctypes.c_size_t(len(answer))
    getattrlist(directory, _MAC_ASK_CAPABILITIES, answer, size, 0)
    has, valid = _MAC_CAPABILITIES.unpack(answer.raw)
    if has & valid & capability:
        if renamex_np(os.fsencode(one), os.fsencode(other), flag) == 0:
            return
        if (error := libc.last_error(str(other))).errno != errno.ENOTSUP:
            raise error
    raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP), str(other))


def unlink(path: Place, *, dir_fd: int | None = None, missing_ok: bool = False) -> None:
    """Remove an entry that is no directory, whatever its mode."""
    try:
        os.unlink(path) if dir_fd is None else os.unlink(path, dir_fd=dir_fd)
    except FileNotFoundError:
        if not missing_ok:
            raise


def make_private_directory(path: Path, *, parents: bool = False, exist_ok: bool = False) -> None:
    """Make a directory that no other user may enter. The options are those of ``Path.mkdir``."""
    path.mkdir(0o700, parents, exist_ok)


def remove_directory(path: Place, *, dir_fd: int | None = None) -> None:
    os.rmdir(path, dir_fd=dir_fd)


def link(one: Place, other: Place) -> None:
    """Give the entry ``one`` a second name. A symlink is not followed."""
    os.link(one, other, follow_symlinks=False)


def symlink(target: str, path: Place, *, is_directory: bool = False) -> None:
    """Make a symlink. ``target`` has slashes, and ``is_directory`` says what it will lead to."""
    os.symlink(target, path)


def read_link(path: Place) -> str:
    """Return the target of a symlink, with slashes."""
    return os.readlink(path)


def set_times(path: Place, ns: tuple[int, int] | None = None) -> None:
    """Set the times of access and modification, by default to the present. A symlink is not
    followed. Raises :class:`NotImplementedError` where that is impossible."""
    if ns is None:
        os.utime(path, follow_symlinks=False)
    else:
        os.utime(path, ns=ns, follow_symlinks=False)


def may_use(path: Place, how: int) -> bool:
    """Return what :func:`os.access` says for the effective user. A use may fail all the same."""
    return os.access(path, how, effective_ids=True)
