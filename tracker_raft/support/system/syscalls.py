"""System calls that a platform, a C library or a build of Python may lack, each with a fallback.

The Pythons of conda-forge are built for an old glibc, so Linux alone does not promise a call.
Every call is looked up when it is used, and all raise :class:`OSError`.

A container's seccomp filter may answer a call that it does not know with ``EPERM``. Such a call
counts as missing too. If the file itself is the reason for ``EPERM``, the fallback meets it again.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import select
import signal
import socket
import struct
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

RENAME_NOREPLACE = 1
RENAME_EXCHANGE = 2
"""The flags of :func:`rename_with_flags`."""
UNSUPPORTED = (errno.EOPNOTSUPP, errno.ENOTSUP, errno.EINVAL, errno.ENOSYS)
"""The answers of a file system that lacks a call. The first two are equal only on Linux."""
_MISSING = (errno.EPERM, errno.ENOSYS)
"""The answers of a filter, or of a kernel, that does not know a call."""
_BLOCK_BYTES = 1 << 20
_CREDENTIALS = struct.Struct("3i")
"""The layout of the result of ``SO_PEERCRED``: the ids of the process, the user and the group."""
_LINUX_TCP_OPTIONS = {"TCP_CONGESTION": 13, "TCP_NOTSENT_LOWAT": 25, "TCP_RTO_MIN_US": 45}
"""Options that the kernel may have although Python has no constant for them."""
_AT_FDCWD = -100
_BIRTH_TIME = 0x800
_UNIQUE_MOUNT_ID = 0x4000
_STATX_BYTES = 256
_STATX = struct.Struct("=I76xqI52xQ")
"""The fields ``stx_mask``, ``stx_btime`` and ``stx_mnt_id`` of the result of ``statx``."""
_PUNCH_HOLE_KEEP_SIZE = 3
_SET_SIGNAL = 10
_START_WRITING = 2
_MAC_RENAMES = {RENAME_NOREPLACE: (4, 0x80000), RENAME_EXCHANGE: (2, 0x40000)}
"""The flags ``RENAME_EXCL`` and ``RENAME_SWAP`` of macOS, each with its ``VOL_CAP_INT`` bit."""
_MAC_ASK_CAPABILITIES = struct.pack("=HH5I", 5, 0, 0, 0x80020000, 0, 0, 0)
"""A ``struct attrlist`` that asks for ``ATTR_VOL_INFO | ATTR_VOL_CAPABILITIES``."""
_MAC_CAPABILITIES = struct.Struct("=8xI12xI8x")
"""In its answer: the interfaces that the volume has, and those of these bits that are valid."""


@cache
def _library() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def _c_function(name: str) -> Any:
    return getattr(_library(), name, None)


def _last_error(*path: str) -> OSError:
    number = ctypes.get_errno()
    return OSError(number, os.strerror(number), *path)


def _is_missing(function: Any, *invalid: int | None) -> bool:
    """Whether a call never reaches a file system. With ``invalid`` arguments, the kernel would give
    another error than a filter does."""
    return bool(function(*invalid) != 0 and ctypes.get_errno() in _MISSING)


def sync_data(fd: int) -> None:
    """Sync the contents of a file, if possible without its times."""
    if (full := getattr(fcntl, "F_FULLFSYNC", None)) is not None:  # macOS's fsync skips the drive
        try:
            fcntl.fcntl(fd, full)
            return
        except OSError as error:
            if error.errno not in (errno.ENOTTY, *UNSUPPORTED):
                raise
    getattr(os, "fdatasync", os.fsync)(fd)


def drop_cached(fd: int) -> None:
    """Make the next read of a file come from its disk, where the system can."""
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)


def sync_file_system(place: str | Path) -> None:
    """Sync everything that was written to the file system of ``place``."""
    syncfs = _c_function("syncfs")
    if syncfs is None or _is_missing(syncfs, -1):
        os.sync()
        return
    fd = os.open(place, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if syncfs(fd) != 0:
            raise _last_error(str(place))
    finally:
        os.close(fd)


def start_writeback(fd: int, offset: int, length: int) -> None:
    """Begin to write these bytes to disk, where the system can. It promises nothing, and leaves
    errors to the next sync."""
    if (sync_file_range := _c_function("sync_file_range")) is not None:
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


def allocate(fd: int, size: int) -> None:
    """Give an empty file ``size`` zero bytes that take their space on every file system."""
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(fd, 0, size)
            return
        except OSError as error:
            if error.errno not in _MISSING:
                raise
    offset = 0
    while offset < size:
        offset += os.pwrite(fd, bytes(min(_BLOCK_BYTES, size - offset)), offset)


def reserve(fd: int, size: int) -> None:
    """Give an open file its size, and reserve the space where the file system can.

    This uses the system call directly: where it is missing, the C library would write a byte to
    each block.
    """
    fallocate = _c_function("fallocate64")
    if fallocate is not None:
        while fallocate(fd, 0, ctypes.c_longlong(0), ctypes.c_longlong(size)) != 0:
            error = _last_error()
            if error.errno in (*_MISSING, *UNSUPPORTED):
                break
            if error.errno != errno.EINTR:
                raise error
        else:
            return
    os.ftruncate(fd, size)


def release(fd: int, offset: int, length: int) -> bool:
    """Free the space of these bytes, which then read as zeros. False: that is not possible here."""
    fallocate = _c_function("fallocate64")
    place = ctypes.c_longlong(offset), ctypes.c_longlong(length)
    return fallocate is not None and fallocate(fd, _PUNCH_HOLE_KEEP_SIZE, *place) == 0


def rename_with_flags(one: Path, other: Path, flags: int) -> None:
    """Rename ``one`` to ``other`` with ``renameat2``, or ``renamex_np`` on macOS. A C library or a
    filter without that call gives ``ENOSYS``, as a kernel without it does."""
    renameat2 = _c_function("renameat2")
    if renameat2 is None:
        _rename_on_a_mac(one, other, *_MAC_RENAMES[flags])
    elif renameat2(_AT_FDCWD, os.fsencode(one), _AT_FDCWD, os.fsencode(other), flags) != 0:
        error = _last_error(str(other))
        if error.errno == errno.EPERM and _is_missing(renameat2, -1, None, -1, None, flags):
            raise OSError(errno.ENOSYS, "a filter refuses renameat2")
        raise error


def _rename_on_a_mac(one: Path, other: Path, flag: int, capability: int) -> None:
    """The volume must declare the capability first. A driver that lacks it may ignore the flag, and
    replace ``other``."""
    renamex_np, getattrlist = _c_function("renamex_np"), _c_function("getattrlist")
    if renamex_np is None or getattrlist is None:
        raise OSError(errno.ENOSYS, "no renameat2 in this C library")
    answer = ctypes.create_string_buffer(_MAC_CAPABILITIES.size)  # a failure leaves its zeros
    directory, size = os.fsencode(Path(one).parent), ctypes.c_size_t(len(answer))
    getattrlist(directory, _MAC_ASK_CAPABILITIES, answer, size, 0)
    has, valid = _MAC_CAPABILITIES.unpack(answer.raw)
    if has & valid & capability:
        if renamex_np(os.fsencode(one), os.fsencode(other), flag) == 0:
            return
        if (error := _last_error(str(other))).errno != errno.ENOTSUP:
            raise error
    raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP), str(other))


def unique_mount_id(place: str | Path) -> int | None:
    """Return a number that no other mount than that of ``place`` has had since the system started.
    It is None before Linux 6.8."""
    found = _statx(place, _UNIQUE_MOUNT_ID)
    return None if found is None else int(found[-1])


def birth_time_ns(place: str | Path) -> int | None:
    """Return the time at which ``place`` was created, if Linux and its file system tell."""
    found = _statx(place, _BIRTH_TIME)
    return None if found is None else int(found[0] * 10**9 + found[1])


def _statx(place: str | Path, wanted: int) -> list[int] | None:
    statx, found = _c_function("statx"), ctypes.create_string_buffer(_STATX_BYTES)
    if statx is None or statx(_AT_FDCWD, os.fsencode(place), 0, wanted, found) != 0:
        return None
    known, *fields = _STATX.unpack_from(found)
    return fields if known & wanted else None


def read_into(fd: int, view: memoryview, offset: int) -> int:
    """Read into ``view`` from ``offset`` on, and return how much; 0 at the end of the file."""
    if hasattr(os, "preadv"):
        try:
            return os.preadv(fd, [view], offset)  # Python makes the newer call preadv2 of it
        except OSError as error:
            if error.errno not in _MISSING:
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
        if error.errno in (errno.EAGAIN, *_MISSING, *UNSUPPORTED):
            return None
        raise


def more_follows() -> int:
    """The flag of ``send`` that holds a short message back until the rest follows."""
    return getattr(socket, "MSG_MORE", 0)


def set_tcp_option(endpoint: socket.socket, name: str, value: int | bytes) -> bool:
    """Set an option that only tunes a connection. False: this system or user does not have it."""
    number = getattr(socket, name, None)
    if number is None and sys.platform == "linux":
        number = _LINUX_TCP_OPTIONS.get(name)
    if number is not None:
        with suppress(OSError):
            endpoint.setsockopt(socket.IPPROTO_TCP, number, value)
            return True
    return False


def listening_user(connection: socket.socket) -> int:
    """The user who listens at the other end of a connected Unix socket.

    Without ``SO_PEERCRED`` it is the owner of the socket's file, which ``bind`` has created.
    """
    if not hasattr(socket, "SO_PEERCRED"):
        return os.lstat(connection.getpeername()).st_uid
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    return int(_CREDENTIALS.unpack(credentials)[1])


def listening_process(connection: socket.socket) -> int:
    """The id of the process that listens at the other end of a connected Unix socket, or 0."""
    if not hasattr(socket, "SO_PEERCRED"):
        return 0
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    return int(_CREDENTIALS.unpack(credentials)[0])


class Waker:
    """A descriptor that another thread makes readable: an eventfd, or else a pipe."""

    def __init__(self) -> None:
        if hasattr(os, "eventfd"):
            self._reading = self._writing = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        else:
            self._reading, self._writing = os.pipe()
            os.set_blocking(self._reading, False)
            os.set_blocking(self._writing, False)

    def fileno(self) -> int:
        return self._reading

    def wake(self) -> None:
        with suppress(BlockingIOError):  # full, so it is readable
            os.write(self._writing, (1).to_bytes(8, sys.byteorder))

    def wait_beside(self, other: socket.socket) -> None:
        """Block until ``other`` is readable, or until :meth:`wake`."""
        both = select.poll()
        for fd in (self._reading, other.fileno()):
            both.register(fd, select.POLLIN)
        if self._reading in dict(both.poll()):
            self.clear()

    def clear(self) -> None:
        with suppress(BlockingIOError):
            os.read(self._reading, 1 << 16)

    def close(self) -> None:
        for fd in {self._reading, self._writing}:
            os.close(fd)
