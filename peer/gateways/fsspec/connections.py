"""Gives all file systems of a process that have equal options one :class:`~peer.peer.Peer`.

fsspec makes a file system for each thread, and keeps them all.
"""

from __future__ import annotations

import os
import threading
import weakref
from typing import Any

from peer.gateways.fsspec.names import Names
from peer.gateways.fsspec.scans import scans_of
from peer.peer import Peer
from tracker_raft.client.trust.decision import signers_of
from tracker_raft.settings import Settings

_locks: dict[int, threading.RLock] = {}
"""One for each process id, because a fork may copy a lock that is held."""
_open: weakref.WeakSet[Connection] = weakref.WeakSet()


class Connection:
    """A peer, which closes when its last user has left or is collected."""

    def __init__(self, options: dict[str, Any]) -> None:
        self.key = os.getpid(), options
        self._peer = peer = Peer(**options)
        self._close = weakref.finalize(self, peer.close)
        signers = frozenset(signers_of(options["signed_by"]))
        self._scans = scans_of((frozenset(peer.client.configured), signers))
        self._names: dict[tuple[float, float | None, bool], Names] = {}
        self.users: weakref.WeakValueDictionary[int, object] = weakref.WeakValueDictionary()

    def names(self, expiry_s: float, stall_timeout_s: float | None, holds: bool) -> Names:
        key = expiry_s, stall_timeout_s, holds
        if (names := self._names.get(key)) is None:
            names = Names(self._peer, expiry_s, stall_timeout_s, self._scans if holds else None)
            names = self._names.setdefault(key, names)
        return names

    def leave(self, user: object) -> None:
        with _lock():
            self.users.pop(id(user), None)
            if self.users:
                return
            _open.discard(self)
            if all(one._scans is not self._scans for one in _open):
                self._scans.forget()
        self._close()


def connect(user: object, options: dict[str, Any]) -> Connection:
    """Return this process's connection for the arguments of a peer. ``user`` must keep it."""
    options = options | {"settings": options.get("settings") or Settings.load()}
    with _lock():
        found = next((one for one in _open if one.key == (os.getpid(), options)), None)
        _open.add(found := found or Connection(options))
        found.users[id(user)] = user
        return found


def _lock() -> threading.RLock:
    return _locks.setdefault(os.getpid(), threading.RLock())
