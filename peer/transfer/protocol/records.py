"""Moves many TLS records with one call from Python.

OpenSSL reads or writes one record of 16 KiB with each call, and :class:`ssl.SSLSocket` wraps each
call in two Python functions. Here iterators of the standard library call the C object behind the
socket, so no bytecode runs between two records.

The socket must not block. The caller waits, so it alone keeps the time limits. A blocking socket
would not do: the kernel's time-out begins anew with each byte that a peer trickles.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from itertools import accumulate, islice, repeat, takewhile
from typing import Any

RECORD_BYTES = 16 * 1024
"""The most plain bytes that one TLS record holds."""
RECORDS_MAX = 256
"""The most TLS records that one call moves, so that the caller can check its time limit even if a
peer sends records of one byte."""


def read(secure: ssl.SSLSocket, view: memoryview) -> int | None:
    """Decrypt what has arrived into ``view``, which must not be empty, and return its size.

    0 means that the other side has closed the connection, and None that no whole record is here.
    Raises :class:`OSError`.
    """
    ends = [0]
    sizes = map(_inner(secure).read, repeat(RECORD_BYTES), _rests(view, ends))
    try:
        ends.extend(accumulate(takewhile(bool, sizes)))
    except ssl.SSLWantReadError, ssl.SSLWantWriteError:
        return ends[-1] or None
    except ssl.SSLEOFError:
        pass  # closed without notice; every message states its length
    return ends[-1]


def write(secure: ssl.SSLSocket, view: memoryview) -> int:
    """Encrypt and send as much of ``view`` as the socket accepts, and return its size. The next
    call must begin with the rest. Raises :class:`OSError`."""
    ends = [0]
    try:
        ends.extend(accumulate(map(_inner(secure).write, _rests(view, ends))))
    except ssl.SSLWantWriteError:
        return ends[-1]
    return ends[-1]


def _rests(view: memoryview, ends: list[int]) -> Iterator[memoryview]:
    """Iterate over the rest of ``view`` after each offset in ``ends``. The consumer appends the
    next offset before it takes the next rest."""
    starts = takewhile(len(view).__gt__, islice(ends, RECORDS_MAX))
    return map(view.__getitem__, map(slice, starts, repeat(None)))


def _inner(secure: ssl.SSLSocket) -> Any:
    inner = secure._sslobj  # type: ignore[attr-defined]
    if inner is None:
        raise ConnectionAbortedError("this connection was closed")
    return inner
