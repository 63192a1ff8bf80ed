"""Decides what becomes of a :class:`~peer.node.Peer` that is dropped, or used in a forked child.

A dropped peer closes with a :class:`ResourceWarning` as soon as it serves nothing. A forked child
has none of the threads and sockets of a peer, so its first call builds the peer again, with its
own id and port.
"""

from __future__ import annotations

import dataclasses
import functools
import inspect
import io
import os
import re
import sys
import threading
import warnings
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from types import FunctionType
from typing import Any

from peer.support.collector import THREAD_NAME
from peer.tasks.runner import THREADS
from tracker_raft.errors import Busy, LocalError
from tracker_raft.support.system import real_time as time

POLL_S = 0.5
_PORT = r"^(\[.*\]|[^:]*):\d+$"

_building: dict[int, threading.RLock] = {}
"""The lock under which a forked child rebuilds its peers, by process id. Each process has its own,
because a fork may copy one that is held."""
_inherited: list[object] = []
"""The parts of a parent's peers. They stay, so that no finalizer of theirs runs in the child."""


@dataclass
class _Life:
    options: dict[str, Any]
    process: int = dataclasses.field(default_factory=lambda: os.getpid())
    is_closed: bool = False


def managed[Class: type](cls: Class) -> Class:
    """Give the class ``Peer`` its finalizer, and make its public methods work after a fork."""
    build, close = vars(cls)["__init__"], vars(cls)["close"]

    @functools.wraps(build)
    def built(peer: Any, *arguments: Any, **options: Any) -> None:
        build(peer, *arguments, **options)
        peer._life = _Life(options)

    @functools.wraps(close)
    def closed(peer: Any) -> None:
        if (life := vars(peer).get("_life")) is not None:
            life.is_closed = True
        close(peer)

    def in_this_process(method: Callable[..., Any]) -> Callable[..., Any]:
        @functools.wraps(method)
        def call(peer: Any, /, *arguments: Any, **options: Any) -> Any:
            if (life := vars(peer).get("_life")) is not None and life.process != os.getpid():
                _build_again(peer, build)
            result = method(peer, *arguments, **options)
            if isinstance(result, io.BufferedReader):
                result.raw.__dict__["_peer"] = peer  # an open file keeps its peer working
            return result

        return call

    methods = {
        name: member
        for base in reversed(cls.__mro__)
        for name, member in vars(base).items()
        if isinstance(member, FunctionType) and not name.startswith("_")
    }
    members = {name: in_this_process(method) for name, method in methods.items()}
    for name, method in methods.items():  # Python's errors about arguments would name the mixin
        inspect.unwrap(method).__qualname__ = f"{cls.__name__}.{name}"
        members[name].__qualname__ = f"{cls.__name__}.{name}"  # pickle finds a function by it
        members[name].__module__ = cls.__module__
    members.update(__init__=built, close=closed, __del__=_dropped)
    for name, member in members.items():
        setattr(cls, name, member)
    return cls


def _build_again(peer: Any, build: Callable[..., None]) -> None:
    with _building.setdefault(os.getpid(), threading.RLock()):
        life, settings = peer._life, peer.settings
        if life.process == os.getpid():
            return
        if life.is_closed:
            raise LocalError("this peer is closed")
        # The id and the ports belong to the parent.
        options = life.options | {
            "settings": settings,
            "trackers": None,
            "identity": None,
            "peer_id": None,
            "http": None,
            "bind": settings.bind and re.sub(_PORT, r"\1:0", settings.bind),
            "advertise": settings.advertise and re.sub(_PORT, r"\1", settings.advertise),
        }
        _inherited.append(dict(vars(peer)))
        build(peer, **options)
        peer._life = _Life(life.options)


def _dropped(peer: Any) -> None:
    """Close a peer that the garbage collector has found unclosed, once it serves nothing. This
    finalizer runs in any thread and under any lock, so another thread does the closing."""
    life = vars(peer).get("_life")
    if life is None or life.is_closed or sys.is_finalizing() or life.process != os.getpid():
        return
    peer._parts.owns_trackers = False  # the program may still hold ``peer.client``
    with suppress(Busy):  # no more threads
        if peer._service.contents:
            THREADS.once("peer-dropped", functools.partial(_close_when_idle, peer))
        else:
            THREADS.once(THREAD_NAME, peer.close)
            _warn(peer)


def _close_when_idle(peer: Any) -> None:
    while peer._service.contents:
        time.sleep(POLL_S)
    peer.close()
    if threading.main_thread().is_alive():  # otherwise the end of the program has ended the shares
        _warn(peer)


def _warn(peer: Any) -> None:
    text = f"unclosed Peer {peer.id}: call close(), or use it in a with statement"
    warnings.warn(text, ResourceWarning, stacklevel=3)
