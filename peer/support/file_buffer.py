"""Allocates memory that the kernel copies file data into, and out of, at full speed.

Some AMD processors copy six times slower if, within their pages, the target lies less than 32 bytes
after the source. A large ``bytearray`` often begins 16 bytes into a page, and a piece at its start.
"""

from __future__ import annotations

import mmap
from typing import Final

START: Final = 2048
"""The offset in its memory page at which a buffer begins. The middle keeps copies fast even for
data that has moved by a few bytes."""


def file_buffer(size: int) -> memoryview:
    """Return ``size`` zero bytes. Reuse them, because each page costs a fault at its first use."""
    try:
        return memoryview(mmap.mmap(-1, START + size, flags=mmap.MAP_PRIVATE))[START:]
    except OSError as error:  # callers would blame the file
        raise MemoryError from error
