"""The calls of the Windows API that several purposes need."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import msvcrt
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ctypes import wintypes
from typing import Any

from tracker_raft.support.system.native.file_terms import Place

BOOL, DWORD, HANDLE, POINTER, TEXT = (
    wintypes.BOOL,
    wintypes.DWORD,
    wintypes.HANDLE,
    wintypes.LPVOID,
    wintypes.LPCWSTR,
)
kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
advapi32 = ctypes.WinDLL("advapi32", use_last_error=True)

READ, WRITE, DELETE, READ_CONTROL = 0x80000000, 0x40000000, 0x10000, 0x20000
READ_ATTRIBUTES, WRITE_ATTRIBUTES = 0x80, 0x100
CREATE_NEW, OPEN_EXISTING, OPEN_ALWAYS = 1, 3, 4
ACCESS_DENIED, SHARING_VIOLATION, LOCK_VIOLATION, IO_PENDING = 5, 32, 33, 997
SHARE_ALL = 7
EPOCH_NS = 11_644_473_600 * 10**9
"""The start of 1970 on the clock of Windows."""
ALSO_DIRECTORIES = 0x02000000
_LINK_ITSELF = 0x00200000
_NAME_SURROGATE = 0x20000000
_INVALID_HANDLE = HANDLE(-1).value
_ATTRIBUTE_TAG_INFO = 9


class Overlapped(ctypes.Structure):
    """The position of a read, a write or a lock."""

    _fields_ = (("internal", POINTER * 2), ("offset", ctypes.c_uint64), ("event", HANDLE))


def unchecked(function: Any, result: Any, *parameters: Any) -> Any:
    """Return a function of the API whose failure is an answer like any other."""
    function.restype, function.argtypes = result, parameters
    return function


def declared(function: Any, result: Any, *parameters: Any) -> Callable[..., Any]:
    """Return a function of the API that raises :class:`OSError` when it fails."""

    def checked(answer: Any, *_: object) -> Any:
        if not answer or answer == _INVALID_HANDLE:
            raise ctypes.WinError(ctypes.get_last_error())
        return answer

    unchecked(function, result, *parameters).errcheck = checked
    return function  # type: ignore[no-any-return]


close_handle = declared(kernel32.CloseHandle, BOOL, HANDLE)
get_information = declared(
    kernel32.GetFileInformationByHandleEx, BOOL, HANDLE, ctypes.c_int, POINTER, DWORD
)
set_information = declared(
    kernel32.SetFileInformationByHandle, BOOL, HANDLE, ctypes.c_int, POINTER, DWORD
)
control = declared(
    kernel32.DeviceIoControl, BOOL, HANDLE, DWORD, *[POINTER, DWORD] * 2, POINTER, POINTER
)
_create_file = declared(
    kernel32.CreateFileW, HANDLE, TEXT, DWORD, DWORD, POINTER, DWORD, DWORD, HANDLE
)
_final_path = declared(kernel32.GetFinalPathNameByHandleW, DWORD, HANDLE, POINTER, DWORD, DWORD)


def long_path(path: Place, dir_fd: int | None = None) -> str:
    """Return the absolute form of ``path`` that may exceed 260 characters."""
    text = os.fspath(path)
    if "\0" in text:
        raise ValueError("embedded null character")
    if dir_fd is not None:
        return os.path.normpath(f"{path_of(dir_fd)}\\{text}")
    whole = os.path.abspath(text) if text else ""  # noqa: PTH100
    if not whole or whole.startswith(("\\\\?\\", "\\\\.\\")):
        return whole
    return f"\\\\?\\UNC{whole[1:]}" if whole.startswith("\\\\") else f"\\\\?\\{whole}"


def path_of(fd: int) -> str:
    """Return the present path of an open file."""
    path = ctypes.create_unicode_buffer(32768)
    _final_path(msvcrt.get_osfhandle(fd), path, len(path), 0)
    return path.value


def opened(
    path: Place,
    access: int,
    *,
    follows: bool,
    creation: int = OPEN_EXISTING,
    security: object = None,
    dir_fd: int | None = None,
    flags: int = 0,
    at_first: Callable[[int], object] = int,
) -> int:
    """Return a descriptor of a file or a directory that lets others do anything with it. A file in
    a cloud folder is a reparse point too, but no link, so it is always followed. ``at_first`` gets
    the handle before its first use."""
    place, how = (
        long_path(path, dir_fd),
        flags | ALSO_DIRECTORIES | (0 if follows else _LINK_ITSELF),
    )
    try:
        handle = _create_file(place, access, SHARE_ALL, security, creation, how, None)
    except OSError as error:
        error.filename = os.fspath(path)
        raise
    at_first(handle)
    try:
        fd = msvcrt.open_osfhandle(handle, os.O_NOINHERIT)
    except OSError:
        close_handle(handle)
        raise
    if not follows and access & (READ | WRITE) and _reparse_tag(fd) and not is_link(fd):
        os.close(fd)
        return opened(path, access, follows=True, dir_fd=dir_fd, flags=flags, at_first=at_first)
    return fd


@contextmanager
def closing(fd: int) -> Iterator[int]:
    """Yield the handle of ``fd``, and close both afterwards."""
    try:
        yield msvcrt.get_osfhandle(fd)
    finally:
        os.close(fd)


def is_link(fd: int) -> bool:
    """Return whether an open entry is a symlink or a junction."""
    return is_link_tag(_reparse_tag(fd))


def is_link_tag(tag: int) -> bool:
    return bool(tag & _NAME_SURROGATE)


def _reparse_tag(fd: int) -> int:
    found = (DWORD * 2)()
    try:
        get_information(msvcrt.get_osfhandle(fd), _ATTRIBUTE_TAG_INFO, found, ctypes.sizeof(found))
    except OSError:  # a device, or a volume without reparse points
        return 0
    return int(found[1]) if found[0] & 0x400 else 0
