"""Puts the library in an instance of a service behind the test's proxy and disk faults.

The library makes each of its sockets with :func:`forks.new_socket`, so this replaces only that.
"""

from __future__ import annotations

import errno
import os
import socket
import zlib
from pathlib import Path
from typing import Any, ClassVar

from tracker_raft.support.system import forks
from tracker_raft.testing.proxy_socket import PROXY_NAME, request
from tracker_raft.testing.service import disk
from tracker_raft.testing.switches import Switches, path_of

LOOPBACK = {socket.AF_INET: "127.0.0.1", socket.AF_INET6: "::ffff:127.0.0.1"}


class InstanceSocket(socket.socket):
    """A socket of the library that acts as if its instance had a machine of its own."""

    directory: ClassVar[Path]

    def bind(self, address: Any, /) -> None:
        super().bind(self._of_this_instance(address))

    def listen(self, backlog: int = 128, /) -> None:
        if self.family in LOOPBACK:  # first, so that no connection comes past the proxy
            self._ask(listens=self.getsockname()[1])
        super().listen(backlog)

    def connect(self, address: Any, /) -> None:
        if self.family not in LOOPBACK:
            return super().connect(self._of_this_instance(address))
        if not self.getsockname()[1]:  # the proxy recognises the connection by its port
            super().bind(("", 0))
        way = self._ask(dials=address[:2], from_port=self.getsockname()[1])
        if way.get("refused"):
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
        return super().connect((LOOPBACK[self.family], way["port"]) if "port" in way else address)

    def _ask(self, **fields: Any) -> dict[str, Any]:
        proxy = self.directory.parents[1] / PROXY_NAME
        return request(proxy, {"instance": self.directory.name, **fields})

    def _of_this_instance(self, address: Any) -> Any:
        """Give the name of an abstract Unix socket a suffix. The fetches of one machine meet at
        such names, and those of two instances must not."""
        if isinstance(address, str) and address.startswith("\0"):
            return f"{address}/{zlib.crc32(bytes(self.directory)):08x}"
        return address


def _new_socket(family: int, kind: int = socket.SOCK_STREAM, protocol: int = 0) -> socket.socket:
    return forks.uninherited(lambda: InstanceSocket(family, kind, protocol))


def enter(place: str) -> None:
    """Make this process a part of the instance whose directory is ``place``."""
    InstanceSocket.directory = directory = Path(place)
    forks.new_socket = _new_socket
    disk.obey(Switches(path_of(directory.parents[1], directory.name)), directory)
