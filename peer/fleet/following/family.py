"""Lets a subscriber with a ``load`` function go on in the children that its process forks.

Rules
-----
* A child begins with its parent's version, and is a worker of its own.
* A parent confirms no version until each child has reached the agent, or has ended. A pipe for each
  child shows that: the child closes it then, and so do its exit and ``exec``.
* A fork of the main thread waits for a running ``load``, because the child would inherit its locks
  and its half-made state. A load holds up forks only for a while, and only once. A server that
  replaces a worker stops waiting when half of its other workers have ended too.
* A child that ``load`` itself forks is its helper, and follows nothing. With
  ``children=False``, so is each child but a server's worker, and its fork waits for no load.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from typing import Final

from peer.fleet.following import exits, under_gunicorn, under_uwsgi
from peer.fleet.following.fork_hooks import LOOK_S
from peer.progress import Fetched
from peer.tasks import Cancel
from tracker_raft.errors import P2PError
from tracker_raft.support.system import real_time as time

JOIN_S: Final = 30.0
"""How long a parent waits for its children to reach the agent."""
FORK_S: Final = 20.0
"""How long a load may hold up forks. It is below the 30 s that gunicorn gives a silent worker."""
TORN: Final = (
    ". It was forked during a load, and may have inherited a held lock; call follow() after the "
    "fork, and with gunicorn leave out --preload"
)
FOR_HELPERS: Final = ". If forked children need no model, pass children=False to follow()"
"""It is a short last sentence, because the agent keeps that when it cuts a message."""
FOR_WORKERS: Final = ". Follow after the fork: without --preload, or with uWSGI's --lazy-apps"

_IN_LOAD: Final = ContextVar("in_load", default=False)


class Family:
    """One subscriber's ties to its parent and children. The child has ``inherited`` a version,
    unless its parent had none or was replacing it."""

    def __init__(self, inherited: Fetched | None = None, to_parent: int | None = None) -> None:
        self.inherited = self.version = inherited
        self.is_child = to_parent is not None
        self._process, self._parent = os.getpid(), os.getppid()
        self._to_parent = [] if to_parent is None else [to_parent]
        self._children: dict[int, bool] = {}
        """The pipe of each awaited child, and whether that child serves."""
        self._is_loading = self._began_in_load = False
        self._lock = threading.RLock()
        self.serves = self.is_forking = self._has_crashed = False
        self._forks_go_s: float | None = None

    @property
    def advice(self) -> str:
        """What a user should know if a load hangs in this process."""
        return TORN if self._began_in_load else ""

    @property
    def cure(self) -> str:
        """The sentence that ends a failure of this process, if it may need no model."""
        return FOR_HELPERS if self.is_child and not self.serves else ""

    def stay_in_parent(self) -> None:
        """Block forever in a forked child. gevent's threads survive a fork, and must neither work
        nor clean up in their parent's name."""
        if self._process != os.getpid():
            Cancel().wait()

    @property
    def has_crashed(self) -> bool:
        """Whether an error ends the subscriber's block, or its whole program."""
        is_exiting = not threading.main_thread().is_alive() and not hasattr(sys, "ps1")
        last = getattr(sys, "last_value", None)
        is_fatal = under_uwsgi.is_fatal(last) if under_uwsgi.is_present() else is_exiting
        errors = under_gunicorn.ending(), is_fatal and last, is_exiting and exits.ending()
        return self._has_crashed or any(map(_is_crash, errors))

    @property
    def is_in_load(self) -> bool:
        """Whether the caller is the running ``load`` itself."""
        return self._is_loading and _IN_LOAD.get()

    def left_block(self, exc_info: tuple[object, ...]) -> None:
        self._has_crashed |= any(map(_is_crash, exc_info))

    @contextmanager
    def loading(self, fetched: Fetched) -> Iterator[None]:
        while not self._begin_load():
            time.sleep(LOOK_S)
        token = _IN_LOAD.set(True)
        try:
            yield
            self.version = fetched
        finally:
            self._is_loading = False
            _IN_LOAD.reset(token)

    def _begin_load(self) -> bool:
        with self._lock:
            self._is_loading, self._forks_go_s = not self.is_forking, None
            return self._is_loading

    def holds_up_fork(self) -> bool:
        """Let no further load begin, and return whether the fork should wait for the present
        one."""
        with self._lock:
            self.is_forking = True
            if not self._is_loading or self.is_helped():
                return False
            self._forks_go_s = self._forks_go_s or time.monotonic() + FORK_S
            return time.monotonic() < self._forks_go_s

    def let_forks_go(self) -> None:
        self._forks_go_s = time.monotonic()

    def is_helped(self) -> bool:
        """Whether a child that is forked now is a helper of ``load``. Those of its threads show
        only when they fork again."""
        return _IN_LOAD.get() or (self._is_loading and self._began_in_load)

    def about(self) -> dict[str, int]:
        """Return what the agent must know of this worker."""
        parent = self._parent if self.is_child else 0
        facts = {"parent": parent, "bare": self.version is None, "serves": self.serves}
        return {key: int(value) for key, value in facts.items() if value}

    def joined(self) -> None:
        """Tell the parent that this child answers for itself."""
        with suppress(IndexError):
            os.close(self._to_parent.pop())

    def missing(self, until: Cancel) -> str:
        """Wait for the children, and return why the parent cannot confirm, or empty text."""
        late_s = time.monotonic() + JOIN_S
        while self._has_absent_children():
            if until.wait(LOOK_S) or time.monotonic() >= late_s:
                cure = FOR_WORKERS if any(self._children.copy().values()) else FOR_HELPERS
                return (
                    f"process {os.getpid()} has forked a child whose subscriber does not run{cure}"
                )
        return ""

    def _has_absent_children(self) -> bool:
        with self._lock:
            for pipe in [*self._children]:
                with suppress(BlockingIOError):
                    os.read(pipe, 1)
                    del self._children[pipe]
                    os.close(pipe)
            return bool(self._children)

    def before_fork(self, *, serves: bool) -> int | None:
        """Return the child's end of a new pipe, or None if the child is a helper of ``load``."""
        if self.is_helped():
            return None
        self._has_absent_children()
        own, theirs = os.pipe()
        os.set_blocking(own, False)
        with self._lock:
            self._children[own] = serves
        return theirs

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
                os.close(self._children.popitem()[0])


def _is_crash(error: object) -> bool:
    if isinstance(error, SystemExit):
        return exits.is_failure(error.code)
    return isinstance(error, Exception) and not isinstance(error, P2PError)
