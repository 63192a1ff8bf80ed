"""Spreads work that releases the interpreter's lock, such as hashing, over several cores."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from functools import partial
from itertools import chain, islice
from typing import Final

from peer.tasks.pool import Pool
from peer.tasks.scope import Scope
from tracker_raft.errors import Busy

AHEAD: Final = 4
"""The number of items that are queued for each thread: enough to keep it busy, and few enough to
stop soon."""


def in_parallel[T, R](
    name: str,
    work: Callable[[T], R],
    items: Iterable[T],
    take: Callable[[R], object] = lambda result: None,
    *,
    threads: int,
    is_small: Callable[[T], bool] = lambda item: False,
) -> None:
    """Call ``work`` for each item on up to ``threads`` threads, and ``take`` with each result, in
    order and in this thread.

    This thread does the work for a single item, for those that are small, and if no thread is left.
    After an exception no further item begins. No thread outlives the call.
    """
    rest = iter(items)
    first = list(islice(rest, 2))
    pending: deque[Future[R]] = deque()
    with Scope() as scope:
        pool = Pool(scope, name, limit=threads)
        try:
            for item in chain(first, rest):
                is_own = len(first) < 2 or is_small(item)
                pending.append(_begin(None if is_own else pool, partial(work, item)))
                while pending and (pending[0].done() or len(pending) >= threads * AHEAD):
                    take(pending.popleft().result())
            while pending:
                take(pending.popleft().result())
        finally:
            for future in pending:
                future.cancel()


def _begin[R](pool: Pool | None, work: Callable[[], R]) -> Future[R]:
    if pool is not None:
        try:
            return pool.submit(work)
        except Busy:
            pass  # this thread is left
    done: Future[R] = Future()
    done.set_result(work())
    return done
