"""Somebody on the way between two ends of a connection."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Callable
from contextlib import ExitStack

from waiting import LIMIT_S

from peer.transfer.protocol import channel
from peer.transfer.protocol.channel import Channel
from tracker_raft.config import Address

Change = Callable[[int, bytes], bytes]
"""What becomes of data on its way, by the number of the connection."""


class Middle:
    """Sees, and may change, what both ends send each other."""

    def __init__(
        self,
        target: Address,
        change: Change = lambda number, data: data,
        user: int | None = None,
    ) -> None:
        """``user``: who it is on this machine, if not the one who runs this test."""
        self._target, self._change = (target.host, target.port), change
        self._user = user
        self._ends = ExitStack()
        self._listener = self._ends.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.address = Address("127.0.0.1", self._listener.getsockname()[1])
        self.seen = bytearray()
        self.connections = 0
        self._threads = [threading.Thread(target=self._accept)]
        self._threads[0].start()

    def _accept(self) -> None:
        while True:
            try:
                here = self._ends.enter_context(self._listener.accept()[0])
            except OSError:
                return
            there = self._ends.enter_context(socket.socket())
            if self._user is not None:
                os.fchown(there.fileno(), self._user, -1)
            there.connect(self._target)
            self.connections += 1
            for ends in (here, there), (there, here):
                thread = threading.Thread(target=self._carry, args=(self.connections, *ends))
                thread.start()
                self._threads.append(thread)

    def _carry(self, number: int, source: socket.socket, target: socket.socket) -> None:
        try:
            while data := source.recv(65536):
                self.seen += data
                target.sendall(self._change(number, data))
            target.shutdown(socket.SHUT_WR)
        except OSError:
            for end in (source, target):  # one side has gone
                Channel(end).abort()

    def __enter__(self) -> Middle:
        return self

    def __exit__(self, *exc: object) -> None:
        channel.close(self._listener)
        self._threads[0].join()
        for end in self._threads[1:]:
            end.join(LIMIT_S)
        self._ends.close()
