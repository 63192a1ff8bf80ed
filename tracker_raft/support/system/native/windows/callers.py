"""Asks Windows which user owns the other end of a local connection.

Its table of TCP sockets names the process of each, and the process names its user. Windows hands
out only the whole table, so threads that ask at the same time share one reading. psutil would read
it twice, and make objects of each row.
"""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import os
import select
import socket
import struct
import threading
from contextlib import suppress
from typing import Final

import psutil

from tracker_raft.support.system.native.socket_ends import End, end_of

type User = int | str
type _Table = dict[tuple[End, End | None], int | None]
"""The process of each socket, by its own end and the other one. A listener has no other end, and a
connection that is being closed has no process."""

HUNG_UP: Final = -1
_OWNER_PID_ALL: Final = 5
_LISTEN, _ESTABLISHED = 2, 5
_INSUFFICIENT_BUFFER: Final = 122
_ROW: Final = struct.Struct("<I4s2s2x4s2s2xI")
_ROW_6: Final = struct.Struct("<16s4x2s2x16s4x2s2xII")
"""The layouts of ``MIB_TCPROW_OWNER_PID`` and ``MIB_TCP6ROW_OWNER_PID``."""
_FIRST_BYTES: Final = 1 << 18
_SENDS_S: Final = 3.0
"""The longest wait for the first bytes of a caller. Wine names a process only once it has sent."""
_BRACKETS: Final = str.maketrans("()", "[]")
"""Messages put a user in round brackets. No name of a user has square ones."""

_get_table = ctypes.WinDLL("iphlpapi").GetExtendedTcpTable


class _Tables:
    """The table of one address family."""

    def __init__(self, family: int) -> None:
        self._family = family
        self._lock = threading.Lock()
        self._begun = self._number = 0
        self._table: _Table = {}

    def fresh(self) -> _Table:
        """Return a table whose reading has begun after this call. Raises :class:`OSError`."""
        before = self._begun
        with self._lock:
            if self._number <= before:
                self._begun += 1
                self._table, self._number = self._parse(self._read()), self._begun
            return self._table

    def _read(self) -> bytes:
        size = ctypes.c_ulong(_FIRST_BYTES)
        while True:
            rows = ctypes.create_string_buffer(size.value)
            error = _get_table(rows, ctypes.byref(size), False, self._family, _OWNER_PID_ALL, 0)
            if not error:
                return rows.raw
            if error != _INSUFFICIENT_BUFFER:
                raise ctypes.WinError(error)
            size.value *= 2  # it may grow meanwhile

    def _parse(self, raw: bytes) -> _Table:
        layout = _ROW if self._family == socket.AF_INET else _ROW_6
        table: _Table = {}
        for row in layout.iter_unpack(raw[4 : 4 + layout.size * int.from_bytes(raw[:4], "little")]):
            if layout is _ROW:
                state, host, port, other_host, other_port, process = row
            else:
                host, port, other_host, other_port, state, process = row
            own = host, int.from_bytes(port)
            other = None if state == _LISTEN else (other_host, int.from_bytes(other_port))
            if state in (_LISTEN, _ESTABLISHED):
                table[own, other] = process
            else:
                table.setdefault((own, other), None)
        return table


_TABLES: Final = {4: _Tables(socket.AF_INET), 16: _Tables(socket.AF_INET6)}
"""By the length of an address."""


class Callers:
    """A user is named like ``MACHINE\\\\ann``."""

    is_slow = True

    def open(self) -> None:
        """Windows needs no connection to its kernel."""

    def own(self) -> User:
        return _user_of(os.getpid()) or f"of process {os.getpid()}"

    def trusts(self, user: User | None) -> bool:
        """Only the own user is served. Windows names no user for the processes of others, unless an
        administrator asks, and ``SYSTEM`` passes on connections of anybody."""
        return user == self.own()

    def ask(self, connection: socket.socket) -> User | None:
        try:
            there, here = end_of(connection.getpeername()), end_of(connection.getsockname())
            tables = _TABLES[len(there[0])]
            if (process := tables.fresh()[there, here]) == 0:
                select.select([connection], [], [], _SENDS_S)
                process = tables.fresh()[there, here]
        except OSError, KeyError, ValueError:
            return None
        if process is None:
            return HUNG_UP
        return self.own() if process == os.getpid() else _user_of(process)

    def close(self) -> None:
        """Nothing is open."""


def listening_process(connection: socket.socket) -> int:
    """``connection`` is one by TCP, to a socket that listens at exactly that address."""
    there = end_of(connection.getpeername())
    return _TABLES[len(there[0])].fresh().get((there, None)) or 0


def listening_user(connection: socket.socket) -> User | None:
    """As for :func:`listening_process`. None means that Windows does not tell."""
    return _user_of(listening_process(connection))


def _user_of(process: int) -> str | None:
    if process:  # 0 stands for no process, but psutil calls it SYSTEM's
        with suppress(OSError, psutil.Error):
            return psutil.Process(process).username().translate(_BRACKETS)
    return None
