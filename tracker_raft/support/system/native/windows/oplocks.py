"""Makes other programs wait for our read of a file, where they would fail.

An open file fails a program that opens it for itself alone, renames another file over it, or
renames a directory above it. If the reader has a read-handle oplock, Windows holds that program up
until the reader answers or closes the file. We never answer, so the file must be closed soon.
"""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import ctypes
import struct
from typing import Final

from tracker_raft.support.system.native.windows import api

OVERLAPPED: Final = 0x40000000
"""Only a handle that was opened with this flag can have an oplock."""
FROM_THE_START: Final = 0x00040000
"""With this flag, others wait from the opening on. Nothing may use the handle before
:func:`request`."""
_REQUEST_OPLOCK: Final = 0x90240
_READ_HANDLE: Final = struct.pack("HHII", 1, 12, 3, 1)
"""A ``REQUEST_OPLOCK_INPUT_BUFFER``: its version, its length, the level, and that it asks."""

# Windows writes here when an oplock ends, even after its file was closed. Nobody reads it.
_notice: Final = ctypes.create_string_buffer(24)
_outcome: Final = api.Overlapped()


def request(handle: int) -> bool:
    """Return whether the handle has got an oplock. A network drive grants none."""
    asked = _REQUEST_OPLOCK, _READ_HANDLE, len(_READ_HANDLE)
    try:
        api.control(handle, *asked, _notice, len(_notice), None, ctypes.byref(_outcome))
    except OSError as error:
        return error.winerror == api.IO_PENDING
    return False
