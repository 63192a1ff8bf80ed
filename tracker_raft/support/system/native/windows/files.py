"""Files on Windows. :mod:`.renames` has the calls that change names."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import errno
import mmap
import msvcrt
import os
import shutil
import stat
from collections.abc import Buffer, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native.file_terms import (
    RENAME_EXCHANGE,
    RENAME_NOREPLACE,
    UNSUPPORTED,
    InUse,
    Place,
    Space,
)
from tracker_raft.support.system.native.windows import api, descriptors, oplocks, process_api
from tracker_raft.support.system.native.windows.api import (
    BOOL,
    DWORD,
    HANDLE,
    POINTER,
    declared,
    kernel32,
)
from tracker_raft.support.system.native.windows.renames import (
    link,
    patiently,
    read_link,
    remove_directory,
    rename,
    rename_with_flags,
    replace,
    require_unused,
    symlink,
    unlink,
)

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

GIVES_WAY, NO_FOLLOW, DIRECTORY, NO_WAIT = 1 << 27, 1 << 28, 1 << 29, 0
MAY_KEEP_OPEN = False
"""An open file can fail an editor's save, and the rename of each directory above it."""
_END_OF_FILE, _END_OF_FILE_INFO = 38, 6
_ADD_FILE, _ADD_DIRECTORY = 2, 4
_SET_SPARSE = 0x900C4
_NO_SUCH_CALL = 1, 50
_MOVE_MAX = 1 << 30

_read = api.unchecked(kernel32.ReadFile, BOOL, HANDLE, POINTER, DWORD, POINTER, POINTER)
_write = api.unchecked(kernel32.WriteFile, BOOL, HANDLE, POINTER, DWORD, POINTER, POINTER)
_flush = declared(kernel32.FlushFileBuffers, BOOL, HANDLE)
_create_directory = declared(kernel32.CreateDirectoryW, BOOL, api.TEXT, POINTER)
_result = declared(kernel32.GetOverlappedResult, BOOL, HANDLE, POINTER, POINTER, BOOL)
_set_time = declared(kernel32.SetFileTime, BOOL, HANDLE, POINTER, POINTER, POINTER)


def open(path: Place, flags: int, mode: int = 0o666, *, dir_fd: int | None = None) -> int:
    """A new file without a private ``mode`` inherits the ACL of its directory."""
    writes = bool(flags & (os.O_WRONLY | os.O_RDWR))
    access = (0 if flags & os.O_WRONLY else api.READ) | (api.WRITE if writes else 0)
    creation, security = api.OPEN_EXISTING, None
    if flags & os.O_CREAT:
        creation = api.CREATE_NEW if flags & os.O_EXCL else api.OPEN_ALWAYS
        security = None if mode & 0o077 else descriptors.for_private(is_directory=False)

    plainly = partial(
        api.opened,
        path,
        access | api.READ_ATTRIBUTES,
        follows=not flags & NO_FOLLOW,
        creation=creation,
        security=security,
        dir_fd=dir_fd,
    )

    def attempt() -> int:
        if not flags & GIVES_WAY:
            return plainly()
        with suppress(OSError):  # another program has an oplock, or the volume has none
            how = oplocks.OVERLAPPED | oplocks.FROM_THE_START
            return plainly(flags=how, at_first=oplocks.request)
        return plainly(flags=oplocks.OVERLAPPED, at_first=oplocks.request)

    try:
        fd = patiently(attempt, path, (api.SHARING_VIOLATION,)) if writes else attempt()
    except PermissionError as error:
        if error.winerror != api.SHARING_VIOLATION:
            raise
        raise InUse.at(path) from error
    try:
        refusal, kind = 0, stat.S_IFMT(os.fstat(fd).st_mode)
        if flags & NO_FOLLOW and api.is_link(fd):
            refusal = errno.ENOTDIR if flags & DIRECTORY else errno.ELOOP
        elif kind == stat.S_IFDIR:
            refusal = errno.EISDIR if writes else 0
        elif flags & DIRECTORY:
            refusal = errno.ENOTDIR
        if refusal:
            words = "it is a link" if refusal == errno.ELOOP else os.strerror(refusal)
            raise OSError(refusal, words, os.fspath(path))
        if kind == stat.S_IFREG and flags & os.O_TRUNC:
            resize(fd, 0)
        if kind == stat.S_IFREG and flags & os.O_APPEND:
            os.lseek(fd, 0, os.SEEK_END)
    except BaseException:
        os.close(fd)
        raise
    return fd


def make_private_directory(path: Path, *, parents: bool = False, exist_ok: bool = False) -> None:
    """Python's own ACL names the owner, so that of an elevated process would shut its user out."""
    if parents and not path.parent.is_dir():
        path.parent.mkdir(parents=True, exist_ok=True)
    try:
        _create_directory(api.long_path(path), descriptors.for_private(is_directory=True))
    except OSError as error:
        if not (exist_ok and path.is_dir()):
            error.filename = str(path)
            raise


def open_unnamed(directory: Place, flags: int, mode: int, *, gets_name: bool = False) -> int | None:
    return None


def give_name_to(fd: int, path: Place) -> None:
    raise OSError(errno.ENOTSUP, "Windows has no unnamed files")


def read_at(fd: int, size: int, offset: int) -> bytes:
    data = memoryview(bytearray(size))
    return bytes(data[: read_into(fd, data, offset)])


def read_into(fd: int, view: memoryview, offset: int) -> int:
    if not view:
        return 0
    try:
        return _moved(_read, fd, ctypes.byref(ctypes.c_char.from_buffer(view)), len(view), offset)
    except OSError as error:
        if error.winerror != _END_OF_FILE:
            raise
        return 0


def write_at(fd: int, data: Buffer, offset: int) -> int:
    if not (view := memoryview(data)):
        return 0
    start = bytes(view) if view.readonly else ctypes.byref(ctypes.c_char.from_buffer(view))
    return _moved(_write, fd, start, view.nbytes, offset)


def _moved(call: Callable[..., object], fd: int, start: object, size: int, offset: int) -> int:
    """A handle with an oplock answers later, and threads share it. So each call has an event."""
    handle, count = msvcrt.get_osfhandle(fd), DWORD()
    event = process_api.checked(process_api.CreateEventW(None, True, False, None))
    with process_api.closing(event):
        at = ctypes.byref(api.Overlapped(offset=offset, event=event))
        if not call(handle, start, min(size, _MOVE_MAX), None, at) and (
            (error := ctypes.get_last_error()) != api.IO_PENDING
        ):
            raise ctypes.WinError(error)
        _result(handle, at, ctypes.byref(count), True)
    return count.value


def read_cached(fd: int, size: int, offset: int) -> bytes | None:
    return None


def private_memory(size: int) -> mmap.mmap:
    return mmap.mmap(-1, size)


def resize(fd: int, size: int) -> None:
    """A file has holes only if it asks for them. Else a write far behind its last one would first
    write all the zeros between them."""
    if size > os.fstat(fd).st_size:
        with suppress(OSError):  # FAT has none
            api.control(
                msvcrt.get_osfhandle(fd), _SET_SPARSE, None, 0, None, 0, ctypes.byref(DWORD()), None
            )
    reserve(fd, size)


def allocate(fd: int, size: int) -> None:
    reserve(fd, size)


def reserve(fd: int, size: int) -> None:
    """The C library's call would write all the zeros."""
    end = ctypes.c_int64(size)
    api.set_information(msvcrt.get_osfhandle(fd), _END_OF_FILE_INFO, ctypes.byref(end), 8)


def release(fd: int, offset: int, length: int) -> bool:
    return False


def next_data(fd: int, offset: int) -> int | None:
    return offset


def space_at(place: Place) -> Space:
    found = shutil.disk_usage(place)
    return Space(found.total, found.free)


def sync(fd: int) -> None:
    """A sync needs write access, so a read-only descriptor is opened again. A directory may
    grant only the right to add files, or only the right to add directories."""
    try:
        _flush(msvcrt.get_osfhandle(fd))
    except PermissionError:
        path = api.path_of(fd)

        def attempt() -> int:
            try:
                return api.opened(path, _ADD_FILE, follows=True)
            except PermissionError:
                return api.opened(path, _ADD_DIRECTORY, follows=True)

        with api.closing(patiently(attempt, path, (api.SHARING_VIOLATION,))) as handle:
            _flush(handle)


def sync_data(fd: int) -> None:
    sync(fd)


def sync_directory(directory: Place) -> None:
    with api.closing(fd := open(directory, os.O_RDONLY | DIRECTORY)):
        try:
            sync(fd)
        except OSError as error:
            if error.winerror not in _NO_SUCH_CALL:  # a file server has no sync for directories
                raise


def sync_file_system(place: Place) -> None:
    why = "this user cannot sync its directory; choose one that you may read and write"
    raise PermissionError(errno.EACCES, why, os.fspath(place))


def drop_cached(fd: int) -> None:
    """Windows has no such call."""


def start_writeback(fd: int, offset: int, length: int) -> None:
    """Windows begins by itself within seconds."""


def has_writer(fd: int) -> bool | None:
    """The only quick test shuts writers out for a moment, which could fail a save."""
    return None


def set_times(path: Place, ns: tuple[int, int] | None = None) -> None:
    times = (ctypes.c_int64((one + api.EPOCH_NS) // 100) for one in ns or [time.time_ns()] * 2)
    with api.closing(api.opened(path, api.WRITE_ATTRIBUTES, follows=False)) as handle:
        _set_time(handle, None, *map(ctypes.byref, times))


def may_use(path: Place, how: int) -> bool:
    """:func:`os.access` ignores ACLs here, so this asks for the rights that the use needs."""
    reading = api.READ if how & os.R_OK else 0
    for writing in (_ADD_FILE, _ADD_DIRECTORY) if how & os.W_OK else (0,):
        try:
            os.close(api.opened(path, reading | writing, follows=True))
        except OSError as error:
            if error.winerror != api.SHARING_VIOLATION:
                continue
        return True
    return False
