"""Decides what becomes of a :class:`~peer.Peer` that is dropped, or used in a forked child.

A dropped peer closes with a :class:`ResourceWarning` as soon as it serves nothing. A forked child
has none of the threads and sockets of a peer, so its first call builds the parts again, with their
own id and port.
"""

from __future__ import annotations

import os
import sys
import threading
import warnings
from contextlib import suppress
from functools import partial
from typing import Final

from peer.assembly.parts import PeerParts
from peer.support.collector import THREAD_NAME
from peer.tasks.runner import THREADS
from tracker_raft.errors import Busy, LocalError
from tracker_raft.support.system import real_time as time

POLL_S: Final = 0.5

_building: dict[int, threading.RLock] = {}
"""The lock under which a forked child rebuilds its peers, by process id. Each process has its own,
because a fork may copy one that is held."""
_inherited: list[PeerParts] = []
"""The parts of a parent's peers. They stay, so that no finalizer of theirs runs in the child."""


class OwnParts:
    """The parts of one peer, which is the only object that refers to this one."""

    def __init__(self, parts: PeerParts) -> None:
        self.latest = parts
        """The parts that were built last, which may be those of a parent process."""
        self._is_closed = False

    def in_this_process(self) -> PeerParts:
        """Return parts that work here. Raises :class:`LocalError` in the child of a closed peer."""
        if self.latest.process != os.getpid():
            with _building.setdefault(os.getpid(), threading.RLock()):
                if self.latest.process != os.getpid():
                    if self._is_closed:
                        raise LocalError("this peer is closed")
                    _inherited.append(self.latest)
                    self.latest = self.latest.for_forked_child()
        return self.latest

    def close(self) -> None:
        self._is_closed = True
        self.latest.close()

    def __del__(self) -> None:
        """Close the parts of a dropped peer, once they serve nothing. This runs in any thread and
        under any lock, so another thread does the closing."""
        parts = self.latest
        if self._is_closed or sys.is_finalizing() or parts.process != os.getpid():
            return
        parts.owns_trackers = False  # the program may still hold ``peer.client``
        with suppress(Busy):  # no more threads
            if parts.service.contents:
                THREADS.once("peer-dropped", partial(_close_when_idle, parts))
            else:
                THREADS.once(THREAD_NAME, parts.close)
                _warn(parts)


def _close_when_idle(parts: PeerParts) -> None:
    while parts.service.contents:
        time.sleep(POLL_S)
    parts.close()
    if threading.main_thread().is_alive():  # otherwise the end of the program has ended the shares
        _warn(parts)


def _warn(parts: PeerParts) -> None:
    text = f"unclosed Peer {parts.id}: call close(), or use it in a with statement"
    warnings.warn(text, ResourceWarning, stacklevel=3)
