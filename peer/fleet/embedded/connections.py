"""The connections from one instance to the others.

A put keeps its connections until it has published, because that holds its copies. The pool of a
peer would recall them for waiting downloads, so these are apart from it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from peer.transfer.announce.other_seeders import Dialler
from peer.transfer.protocol import messages
from peer.transfer.protocol.connection import Lost, NotDialled, PeerConnection, allow_all
from tracker_raft.errors import P2PError
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.operation import Operation
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel

ANSWER_S: Final = 2.5
"""An instance that is silent for this long is late, so another one is asked too."""
IDLE_MAX: Final = 16
"""The most idle connections to one instance."""


class Target(NamedTuple):
    """Another instance, or any peer that serves a content."""

    peer: str
    address: str


class Use:
    """One use of a connection, for one thread at a time. The methods raise :class:`Lost`,
    :class:`Answered` and :class:`BadRequest`."""

    def __init__(self, connection: PeerConnection, keep: Callable[[PeerConnection], bool]) -> None:
        self.connection, self._keep = connection, keep

    def ask(self, request: Operation, before: bytes = b"") -> Mapping[str, Any]:
        """Send the frames ``before`` and ``request``, and return the first reply."""
        self.connection.send(before + messages.encode_request(1, request))
        return self.reply()

    def reply(self) -> Mapping[str, Any]:
        return messages.parse_reply(1, self.connection.receive_frame())

    def payload(self, reply: Mapping[str, Any], bytes_max: int) -> memoryview:
        """Receive the raw bytes that follow ``reply``."""
        view = memoryview(bytearray(check_int("bytes", reply.get("bytes"), 0, bytes_max)))
        self.connection.receive_into(view)
        return view

    def end(self, *, is_clean: bool) -> None:
        """End the use. The connection is kept if it ``is_clean``, with no reply outstanding."""
        if not (is_clean and self.connection.end_use() and self._keep(self.connection)):
            self.connection.close()


class Connections:
    """Dials other instances, and keeps idle connections until :meth:`close`. Any thread may use
    it."""

    def __init__(self, dialler: Dialler) -> None:
        self._dialler, self._lock = dialler, threading.Lock()
        self._idle: dict[Target, list[PeerConnection]] = {}
        self._is_closed = False
        self.silent: set[Target] = set()
        """Those that have not answered their last request. They are asked last."""

    def use[T](
        self, target: Target, talk: Callable[[Use], T], cancel: Cancel, grace_s: float = 0.0
    ) -> tuple[Use, T]:
        """Run ``talk`` on a connection to ``target``. Return that use, which the caller ends, and
        the result. The other end may be silent for ``grace_s`` beyond :data:`ANSWER_S`."""
        while True:
            began_s, idle = time.monotonic(), self._take(target)
            try:
                connection = idle or self._dialler.connect(*target, ANSWER_S, cancel)
                use = Use(connection, partial(self._keep, target))
                connection.allow(grace_s)
                try:
                    with cancel.waking(connection.abort):
                        result = talk(use)
                except BaseException:
                    use.end(is_clean=False)
                    raise
            except Lost, NotDialled:
                if cancel.is_set():
                    raise
                # The other end may have closed an idle connection, which shows at once.
                if idle is None or time.monotonic() - began_s > ANSWER_S / 2:
                    self.silent.add(target)
                    raise
            else:
                self.silent.discard(target)
                return use, result

    def _keep(self, target: Target, connection: PeerConnection) -> bool:
        with self._lock:
            idle = self._idle.setdefault(target, [])
            if has_room := len(idle) < IDLE_MAX and not self._is_closed:
                idle.append(connection)
            return has_room

    def _take(self, target: Target) -> PeerConnection | None:
        while True:
            with self._lock:
                if not (idle := self._idle.get(target)):
                    return None
                connection = idle.pop()
            try:
                connection.check_for_reuse(self._dialler.tls, allow_all)
            except P2PError:
                connection.close()
            else:
                return connection

    def keep_only(self, peers: Iterable[str]) -> None:
        """Close the idle connections to all other peers, and forget their silence."""
        staying = {*peers}
        self.silent.difference_update([o for o in self.silent.copy() if o.peer not in staying])
        with self._lock:
            going = [self._idle.pop(one) for one in [*self._idle] if one.peer not in staying]
        for connection in (one for some in going for one in some):
            connection.close()

    def close(self) -> None:
        self._is_closed = True
        self.keep_only(())
