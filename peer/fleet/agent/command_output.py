"""Turns the output of a command, of any size and encoding, into a few lines for the log. Pure."""

from __future__ import annotations

import re
from collections import deque
from itertools import islice
from typing import Final

from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.support.output.escape import shown

FIRST_LINES: Final = 200
"""The number of lines at the start of a command's output that are logged as they come."""
LAST_LINES: Final = 20
"""The number of lines at the end of a command's output that are logged when it ends."""
LINE_BYTES_MAX: Final = 1000

_HAS_TEXT: Final = re.compile(rb"(?:\s|\x1b\[[0-9;?]*[A-Za-z])*+.", re.DOTALL).match
"""Matches a line that has more than white space and the terminal codes for colours and the
cursor."""


class CommandOutput:
    """Collects the output of one run of a command for the log. Its methods return escaped text."""

    def __init__(self) -> None:
        self._unfinished = b""
        self._count = 0
        self._last = deque[bytes](maxlen=LAST_LINES)

    def add(self, data: bytes) -> list[str]:
        """Take more of the command's output, and return the lines to log now."""
        *whole, rest = (self._unfinished + data).split(b"\n")
        drawn, again, drawing = rest.rpartition(b"\r")
        self._unfinished = _visible(drawn) + again + drawing[:LINE_BYTES_MAX]
        lines = [*filter(_HAS_TEXT, whole)]
        first = islice(lines, max(FIRST_LINES - self._count, 0))
        self._count += len(lines)
        self._last.extend(map(_visible, lines[-LAST_LINES:]))
        return [_text(_visible(line)) for line in first]

    def end(self) -> list[str]:
        """The remaining lines to log."""
        lines = self.add(b"\n")
        unlogged = max(self._count - FIRST_LINES, 0)
        if unlogged > LAST_LINES:
            lines.append(f"({unlogged - LAST_LINES} lines are left out)")
        return lines + [*map(_text, self._last)][max(len(self._last) - unlogged, 0) :]

    def failure(self, cause: str) -> str:
        """Return a message of ``cause`` and the last line of output, cut to fit into a report. Call
        it after :meth:`end`."""
        message = f"{cause}: {_text(self._last[-1])}" if self._last else cause
        if len(message.encode()) <= MESSAGE_BYTES_MAX:
            return message
        return message.encode()[: MESSAGE_BYTES_MAX - 3].decode(errors="ignore") + "..."


def _visible(line: bytes) -> bytes:
    """The last state of a line that a progress bar draws again after each ``\\r``."""
    return next(filter(_HAS_TEXT, reversed(line.split(b"\r"))), b"")[:LINE_BYTES_MAX]


def _text(line: bytes) -> str:
    return shown(line.decode(errors="backslashreplace").strip().expandtabs(4))
