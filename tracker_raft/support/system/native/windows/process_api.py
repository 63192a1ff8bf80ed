"""The calls of Windows for processes, their consoles and their events. Most failures are answers
here, so a call raises only through :func:`checked`."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import operator
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from ctypes.wintypes import BOOL, DWORD, HANDLE, INT, LPCWSTR, LPVOID, LPWSTR
from typing import Any, Final

from tracker_raft.support.system.native.windows.api import kernel32, unchecked

ConsoleHandler: Final = ctypes.WINFUNCTYPE(BOOL, DWORD)


def _call(name: str, result: Any, *parameters: Any, library: ctypes.WinDLL = kernel32) -> Any:
    return unchecked(library[name], result, *parameters)


CloseHandle: Final = _call("CloseHandle", BOOL, HANDLE)
CompareObjectHandles: Final = _call(
    "CompareObjectHandles", BOOL, HANDLE, HANDLE, library=ctypes.WinDLL("kernelbase")
)
GetConsoleMode: Final = _call("GetConsoleMode", BOOL, HANDLE, LPVOID)
SetConsoleMode: Final = _call("SetConsoleMode", BOOL, HANDLE, DWORD)
SetConsoleCtrlHandler: Final = _call("SetConsoleCtrlHandler", BOOL, ConsoleHandler, BOOL)
GetCurrentProcess: Final = _call("GetCurrentProcess", HANDLE)
OpenProcess: Final = _call("OpenProcess", HANDLE, DWORD, BOOL, DWORD)
GetProcessTimes: Final = _call("GetProcessTimes", BOOL, HANDLE, LPVOID, LPVOID, LPVOID, LPVOID)
DuplicateHandle: Final = _call(
    "DuplicateHandle", BOOL, HANDLE, HANDLE, HANDLE, LPVOID, DWORD, BOOL, DWORD
)
WaitForSingleObject: Final = _call("WaitForSingleObject", DWORD, HANDLE, DWORD)
CreateEventW: Final = _call("CreateEventW", HANDLE, LPVOID, BOOL, BOOL, LPCWSTR)
OpenEventW: Final = _call("OpenEventW", HANDLE, DWORD, BOOL, LPCWSTR)
SetEvent: Final = _call("SetEvent", BOOL, HANDLE)
ResetEvent: Final = _call("ResetEvent", BOOL, HANDLE)
CreateJobObjectW: Final = _call("CreateJobObjectW", HANDLE, LPVOID, LPCWSTR)
AssignProcessToJobObject: Final = _call("AssignProcessToJobObject", BOOL, HANDLE, HANDLE)
SetInformationJobObject: Final = _call("SetInformationJobObject", BOOL, HANDLE, INT, LPVOID, DWORD)
QueryInformationJobObject: Final = _call(
    "QueryInformationJobObject", BOOL, HANDLE, INT, LPVOID, DWORD, LPVOID
)
PeekNamedPipe: Final = _call("PeekNamedPipe", BOOL, HANDLE, LPVOID, DWORD, LPVOID, LPVOID, LPVOID)
GetTempPathW: Final = _call("GetTempPathW", DWORD, DWORD, LPWSTR)

PROCESS_TERMINATE: Final = 0x1
PROCESS_DUP_HANDLE: Final = 0x40
PROCESS_SET_QUOTA: Final = 0x100
PROCESS_QUERY_LIMITED_INFORMATION: Final = 0x1000
SYNCHRONIZE: Final = 0x100000
_INVALID_PARAMETER: Final = 87


class JobLimits(ctypes.Structure):
    """``JOBOBJECT_EXTENDED_LIMIT_INFORMATION``."""

    _fields_ = (
        ("times", ctypes.c_int64 * 2),
        ("flags", DWORD),
        ("working_set", ctypes.c_size_t * 2),
        ("processes", DWORD),
        ("affinity", ctypes.c_size_t),
        ("classes", DWORD * 2),
        ("io", ctypes.c_uint64 * 6),
        ("memory", ctypes.c_size_t * 4),
    )


def checked(result: int | None) -> int:
    """Return the result of a call, or raise :class:`OSError` if it says that the call failed."""
    if not result:
        raise ctypes.WinError(ctypes.get_last_error())
    return result


@contextmanager
def closing(handle: int) -> Iterator[int]:
    try:
        yield handle
    finally:
        CloseHandle(handle)


def creation_time(process: int) -> int:
    """Return when a process was created, in steps of 100 ns since 1601."""
    times = [ctypes.c_uint64() for _ in range(4)]
    checked(GetProcessTimes(process, *map(ctypes.byref, times)))
    return times[0].value


def process_handle(pid: int, access: int) -> AbstractContextManager[int]:
    """Open a process for a block. Raises :class:`ProcessLookupError` or another ``OSError``."""
    handle = OpenProcess(access, False, operator.index(pid))  # ctypes raises no TypeError
    if not handle and ctypes.get_last_error() == _INVALID_PARAMETER:
        raise ProcessLookupError(f"there is no process {pid}")
    return closing(checked(handle))
