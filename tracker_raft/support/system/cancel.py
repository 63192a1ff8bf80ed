"""The cancellation token of blocking code: setting it wakes whoever waits on its behalf."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from weakref import WeakSet

_interrupting: ContextVar[Cancel | None] = ContextVar("interrupting", default=None)


class Cancel(threading.Event):
    """An event that is set once and stays set. It is also set when one of ``parents`` is."""

    def __init__(self, *parents: Cancel) -> None:
        super().__init__()
        self._guard = threading.RLock()  # a signal handler may set it
        self._parents = parents  # they hold their children weakly, so the chain must stay whole
        self._children: WeakSet[Cancel] = WeakSet()
        self._wakers: dict[object, Callable[[], object]] = {}
        for parent in parents:
            with parent._guard:
                parent._children.add(self)
            if parent.is_set():
                self.set()

    def set(self) -> None:
        """Cancel this token and its children. The callbacks of :meth:`waking` run in the calling
        thread. A second call does nothing."""
        with self._guard:
            if self.is_set():
                return
            super().set()
            wakers = [*self._wakers.values(), *(child.set for child in self._children)]
        for wake in wakers:
            wake()

    @contextmanager
    def waking(self, wake: Callable[[], object]) -> Iterator[None]:
        """Call ``wake`` if this token is set before or during the block.

        ``wake`` ends a wait of the block: it notifies a condition or shuts a socket down. It must
        neither block for long nor raise, and it may run just after the block has ended.
        """
        key = object()
        with self._guard:
            self._wakers[key] = wake
            is_late = self.is_set()
        try:
            if is_late:
                wake()
            yield
        finally:
            with self._guard:
                del self._wakers[key]


@contextmanager
def interrupted_by(cancel: Cancel | None) -> Iterator[None]:
    """Make the calls to the trackers in this block end as soon as ``cancel`` is set. With None
    nothing ends them early, which a final report needs."""
    before = _interrupting.set(cancel)
    try:
        yield
    finally:
        _interrupting.reset(before)


def interrupting() -> Cancel | None:
    """The token of the innermost :func:`interrupted_by` block of this thread."""
    return _interrupting.get()
