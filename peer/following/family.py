"""Lets a follower with a ``load`` function go on in the children that its process forks.

Rules
-----
* A child begins with its parent's version, and is a worker of its own.
* A parent confirms no version until each child has reached the agent, or has ended. A pipe for each
  child shows that: the child closes it then, and so do its exit and ``exec``.
* A fork of the main thread waits for a running ``load``, because the child would inherit its locks
  and its half-made state. A load holds up forks only for a while, and only once.
* A child that ``load`` itself forks is its helper, and follows nothing.
"""

from __future__ import annotations

import os
import sys
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Final, Protocol

from peer.progress import Fetched
from peer.tasks import Cancel
from tracker_raft.support.system import forks  # noqa: F401 its hook must lock after ours has waited
from tracker_raft.support.system import real_time as time

JOIN_S: Final = 30.0
"""How long a parent waits for its children to reach the agent."""
LOOK_S: Final = 0.02
FORK_S: Final = 20.0
"""How long a load may hold up forks. It is below the 30 s that gunicorn gives a silent worker."""
TORN: Final = (
    ". It was forked during a load, and may have inherited a held lock; call follow() after the "
    "fork, and with gunicorn leave out --preload"
)

_IN_LOAD: Final = ContextVar("in_load", default=False)


class Family:
    """One follower's ties to its parent and children. The child has ``inherited`` a version, unless
    its parent had none or was replacing it."""

    def __init__(self, inherited: Fetched | None = None, to_parent: int | None = None) -> None:
        self.inherited = self.version = inherited
        self.is_child = to_parent is not None
        self._parent = os.getppid()
        self._to_parent = [] if to_parent is None else [to_parent]
        self._children: list[int] = []
        self._is_loading = self._began_in_load = False
        self._lock, self._gate = threading.RLock(), threading.Lock()
        """A load holds the gate, and so does a fork of the main thread."""
        self._is_forking = self._has_gate = False
        self._forks_go_s: float | None = None

    @property
    def advice(self) -> str:
        """What a user should know if a load hangs in this process."""
        return TORN if self._began_in_load else ""

    @contextmanager
    def loading(self, fetched: Fetched) -> Iterator[None]:
        while self._is_forking:  # a lock is not fair
            time.sleep(LOOK_S)
        with self._gate:
            self._is_loading, self._forks_go_s, token = True, None, _IN_LOAD.set(True)
            try:
                yield
                self.version = fetched
            finally:
                self._is_loading = False
                _IN_LOAD.reset(token)

    def about(self) -> dict[str, int]:
        """Return what the agent must know of this worker."""
        parent = {"parent": self._parent} if self.is_child else {}
        return parent | ({"bare": 1} if self.version is None else {})

    def joined(self) -> None:
        """Tell the parent that this child answers for itself."""
        with suppress(IndexError):
            os.close(self._to_parent.pop())

    def missing(self, until: Cancel) -> str:
        """Wait for the children, and return why the parent cannot confirm, or empty text."""
        late_s = time.monotonic() + JOIN_S
        while self._has_absent_children():
            if until.wait(LOOK_S) or time.monotonic() >= late_s:
                return (
                    f"process {os.getpid()} has forked a child whose follower does not run; call "
                    f"follow() after the fork, and with gunicorn leave out --preload"
                )
        return ""

    def _has_absent_children(self) -> bool:
        with self._lock:
            for pipe in [*self._children]:
                with suppress(BlockingIOError):
                    os.read(pipe, 1)
                    self._children.remove(pipe)
                    os.close(pipe)
            return bool(self._children)

    def before_fork(self) -> int | None:
        """Return the child's end of a new pipe, or None if the child is a helper of ``load``. Those
        of its threads show only when they fork again."""
        if _IN_LOAD.get() or (self._is_loading and self._began_in_load):
            return None
        if threading.current_thread() is threading.main_thread() and not _runs_a_loop():
            self._await_load()
        self._has_absent_children()
        own, theirs = os.pipe()
        os.set_blocking(own, False)
        with self._lock:
            self._children.append(own)
        return theirs

    def _await_load(self) -> None:
        self._is_forking, self._forks_go_s = True, self._forks_go_s or time.monotonic() + FORK_S
        try:
            self._has_gate = self._gate.acquire(timeout=max(self._forks_go_s - time.monotonic(), 0))
        finally:
            self._is_forking = False

    def after_fork(self) -> None:
        if self._has_gate and threading.current_thread() is threading.main_thread():
            self._has_gate = False
            self._gate.release()

    def in_child(self, to_parent: int | None) -> Family:
        self._lock = threading.RLock()
        self.close()
        child = Family(None if self._is_loading else self.version, to_parent)
        child._began_in_load = self._is_loading
        return child

    def close(self) -> None:
        self.joined()
        with self._lock:
            while self._children:
                os.close(self._children.pop())


def _runs_a_loop() -> bool:
    """Whether this thread runs an event loop, which a load may need."""
    with suppress(KeyError, AttributeError, RuntimeError):
        return bool(sys.modules["asyncio"].get_running_loop())
    return False


class Forkable(Protocol):
    def _family(self) -> Family | None:
        """Return the follower's family, or None if it does not run in this process."""

    def _go_on(self, family: Family) -> None: ...


RUNNING: Final[weakref.WeakSet[Forkable]] = weakref.WeakSet()
_forking: dict[int, list[tuple[Forkable, Family, int | None]]] = {}
"""The followers of each thread that is forking now, with the child's pipes."""


def _before() -> None:
    families = ((one, one._family()) for one in RUNNING.copy())
    _forking[threading.get_ident()] = [
        (o, f, f.before_fork()) for o, f in families if f is not None
    ]


def _close_pipes(thread: int) -> None:
    for *_, pipe in _forking.pop(thread, ()):
        if pipe is not None:
            os.close(pipe)


def _in_parent() -> None:
    for _, family, _ in _forking.get(threading.get_ident(), ()):
        family.after_fork()
    _close_pipes(threading.get_ident())


def _in_child() -> None:
    forked = _forking.pop(threading.get_ident(), ())
    for thread in [*_forking]:
        _close_pipes(thread)
    for follower, family, pipe in forked:
        child = family.in_child(pipe)
        if pipe is not None:
            follower._go_on(child)


os.register_at_fork(before=_before, after_in_parent=_in_parent, after_in_child=_in_child)
