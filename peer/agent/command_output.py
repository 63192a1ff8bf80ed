"""Turns the output of a command, of any size and encoding, into a few lines for the log. Pure."""

from __future__ import annotations

import re
from collections import deque
from itertools import islice
from typing import Final

from tracker_raft.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.support.output.escape import shown

FIRST_LINES: Final = 200
"""Logged as they come."""
LAST_LINES: Final = 20
"""Logged at the end."""
LINE_BYTES_MAX: Final = 1000

_HAS_TEXT: Final = re.compile(rb"(?:\s|\x1b\[[0-9;?]*[A-Za-z])*+.", re.DOTALL).match
"""More than white space and the codes for colours and the cursor."""


class CommandOutput:
    """The output of one run. Its methods return escaped text."""

    def __init__(self) -> None:
        self._unfinished = b""
        self._count = 0
        self._last = deque[bytes](maxlen=LAST_LINES)

    def add(self, data: bytes) -> list[str]:
        """The lines to log now."""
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
        """``cause`` and the last line, as a report can carry them. Call it after :meth:`end`."""
        message = f"{cause}: {_text(self._last[-1])}" if self._last else cause
        if len(message.encode()) <= MESSAGE_BYTES_MAX:
            return message
        return message.encode()[: MESSAGE_BYTES_MAX - 3].decode(errors="ignore") + "..."


def _visible(line: bytes) -> bytes:
    """The last state of a line that a progress bar draws again after each ``\\r``."""
    return next(filter(_HAS_TEXT, reversed(line.split(b"\r"))), b"")[:LINE_BYTES_MAX]


def _text(line: bytes) -> str:
    return shown(line.decode(errors="backslashreplace").strip().expandtabs(4))
