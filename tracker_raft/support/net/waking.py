"""Ends the wait of a thread for a socket: when a token is set, or when a bell rings."""

from __future__ import annotations

import contextlib
import io
import os
import socket
import sys
import threading
from collections.abc import Iterator

from tracker_raft.support.system.cancel import Cancel


@contextlib.contextmanager
def shut_down_by(cancel: Cancel, sock: socket.socket) -> Iterator[None]:
    """Shut ``sock`` down if ``cancel`` is set before or during the block, and never after it: by
    then another thread may use the socket, or its number."""
    lock, is_open = threading.RLock(), True

    def wake() -> None:
        with lock, contextlib.suppress(OSError):  # not connected
            if is_open:
                socket.socket.shutdown(sock, socket.SHUT_RDWR)  # keeps the state of TLS

    try:
        with cancel.waking(wake):
            yield
    finally:
        with lock:
            is_open = False


class Bell:
    """A descriptor for ``poll`` that another thread makes readable. No method waits."""

    def __init__(self) -> None:
        """Raises :class:`OSError` if the process has no descriptor left."""
        if hasattr(os, "eventfd"):  # one descriptor instead of two
            ends = [os.eventfd(0)]
            self._heard = self._rung = io.FileIO(ends[0], "r+")
        else:
            ends = [*os.pipe()]
            self._heard, self._rung = io.FileIO(ends[0], "r"), io.FileIO(ends[1], "w")
        for end in ends:
            os.set_blocking(end, False)

    def fileno(self) -> int:
        return self._heard.fileno()

    def ring(self) -> None:
        self._rung.write((1).to_bytes(8, sys.byteorder))

    def clear(self) -> None:
        self._heard.read(4096)

    def close(self) -> None:
        self._heard.close()
        self._rung.close()
