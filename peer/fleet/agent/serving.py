"""Serves to the swarm what is in the store, and nothing else.

A loop compares the store with what is served. A few tasks make up the difference, because one
content may have to be hashed first. A private layer is served only while its prefix is shared.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

from peer.files.source.scan import Scanned
from peer.fleet.agent.interfaces import Transfers
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.store import ContentStore
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.tasks.scope import Closing
from tracker_raft.errors import Busy, NotFound, OutcomeUnknown, P2PError, Unavailable

LOOK_S: Final = 2.0
"""The interval at which the loop retries failures. Without any, it rests until it is woken."""
ANNOUNCE_S: Final = 1.0
TASKS_MAX: Final = 4
TOGETHER_MIN: Final = 2
"""While this many contents arrive or wait, they are announced together."""
PRIVATE_MARK: Final = "-private"
"""The suffix of the name ``oci://REGISTRY/REPO#HEX`` that marks a private image layer, which was
stored to be shared."""

_log = logging.getLogger(__name__)


def is_withheld(names: Sequence[str], shared: Sequence[str]) -> bool:
    """Whether each name of a content is that of a private layer outside the ``shared`` prefixes."""
    starts = tuple(f"oci://{prefix}/" for prefix in shared)
    return bool(names) and all(
        name.startswith("oci://")
        and name.endswith(PRIVATE_MARK)
        and not name.replace("#", "/").startswith(starts)
        for name in names
    )


class StoreServing:
    """A loop in ``scope`` that serves the store's contents to other peers. It starts with the first
    call of :meth:`look`. Any thread may call its methods."""

    def __init__(
        self, scope: Scope, store: ContentStore, transfers: Transfers, wakeups: Wakeups
    ) -> None:
        self._wakeups = wakeups
        self._scope, self._store, self._transfers = scope, store, transfers
        self._changed = threading.Condition()
        self._served: set[bytes] = set()
        self._due: dict[bytes, None] = {}
        """Contents that may have come or gone, the earliest one first."""
        self._suspects: set[bytes] = set()
        """The contents that may be damaged, and must be hashed before they are served again."""
        self._first: Set[bytes] = frozenset()
        self._busy: set[bytes] = set()
        self._arriving: set[bytes] = set()
        self._failed: dict[bytes, str] = {}
        """The contents that could not be served, each with the reason. An empty reason means that
        the trackers did not answer."""
        self._tasks = 0
        self._shared: tuple[str, ...] = ()
        self._compared: tuple[int, tuple[str, ...]] | None = None
        """The revision of the store and the shared prefixes at the last comparison."""
        self._retry_at_s = 0.0
        self._is_paused = False
        """Whether attempts to serve more contents pause until the next retry, because the trackers
        did not answer."""
        self._loop = scope.every("agent-serving", self._step, first_s=None)

    def served_of(self, contents: Set[bytes]) -> set[bytes]:
        with self._changed:
            return self._served.intersection(contents)

    def obstacles(self) -> dict[bytes, str]:
        """Why stored contents are not served."""
        with self._changed:
            return {content: why for content, why in self._failed.items() if why}

    def share(self, prefixes: Sequence[str]) -> None:
        """Serve the private layers below each ``HOST/PREFIX`` too. Call it once."""
        self._shared = tuple(prefixes)
        if self._compared is not None:
            self._loop.wake()

    def prefer(self, contents: Set[bytes]) -> None:
        """Serve these contents before the others, because a rollout or a push waits for them."""
        self._first = contents

    def look(self, contents: Iterable[bytes] = ()) -> None:
        """Wake the loop to check ``contents``, which have left the store or have changed. This call
        does not use the store."""
        with self._changed:
            for content in contents:
                self._served.discard(content)
                self._due[content] = None
        self._loop.wake()
        self._wakeups.copies.set()

    def serve(self, scanned: Scanned, content: bytes) -> None:
        """Serve a content that has just arrived. A failure raises nothing, and is retried later."""
        with self._alone(content):
            self._attempt(content, partial(self._serve, scanned, content))

    def serve_soon(self, scanned: Scanned, content: bytes) -> None:
        """Like :meth:`serve`, but trackers that are away hold the caller up only briefly."""
        if self._are_many:  # the trackers hear of it later, so nothing waits for them
            self.serve_unannounced(scanned, content)
            return
        work = partial(self.serve, scanned, content)
        with suppress(Closing, Busy):  # the loop tries again
            self._scope.spawn("agent-serve", work, wait_s=ANNOUNCE_S)

    def serve_unannounced(self, scanned: Scanned, content: bytes) -> None:
        """Like :meth:`serve`, but the trackers hear of it later, together with others."""
        with self._alone(content):
            self._attempt(content, partial(self._serve, scanned, content, later=True))

    @contextmanager
    def arriving(self, content: bytes) -> Iterator[None]:
        """Keep the loop from withdrawing ``content`` during the block, while its download serves
        the pieces that it has."""
        with self._alone(content):
            if content not in self._store.snapshot(wait=False).stored:
                self._withdraw(content)
            self._arriving.add(content)
        try:
            yield
        finally:
            with self._changed:
                self._arriving.discard(content)
                if content not in self._served:
                    self._due[content] = None
            self._loop.wake()

    def compare_soon(self) -> None:
        """Wake the loop, because the store has changed."""
        self._loop.wake()

    def _step(self, now_s: float) -> float | None:
        is_unread = False
        try:
            if self._compared != (self._store.revision(), shared := self._shared):
                self._compare(shared)
        except P2PError as error:  # the reconciler reports it
            _log.info("cannot list the stored versions: %s", error)
            is_unread = True
        with self._changed:
            if now_s >= self._retry_at_s:
                self._retry_at_s, self._is_paused = now_s + LOOK_S, False
                self._due.update(dict.fromkeys(self._failed))
            while not self._is_paused and self._tasks < min(TASKS_MAX, len(self._due)):
                self._scope.spawn("agent-serve", self._work)
                self._tasks += 1
            has_failures = is_unread or self._failed or self._is_paused
        return self._retry_at_s - now_s if has_failures else None

    def _compare(self, shared: tuple[str, ...]) -> None:
        """Make the contents due whose state in the store differs from what is served."""
        snapshot, last = self._store.snapshot(), self._compared
        stored = snapshot.stored
        changed = self._store.changed_since(last[0]) if last and last[1] == shared else None
        with self._changed:
            for content in sorted({*stored, *self._served} if changed is None else changed):
                is_offered = content in stored and not is_withheld(stored[content].names, shared)
                if is_offered != (content in self._served) and content not in self._failed:
                    self._due[content] = None
        self._compared = snapshot.revision, shared

    def _work(self) -> None:
        while (content := self._take()) is not None:
            with self._alone(content):
                if content not in self._arriving:  # else it is due again afterwards
                    self._attempt(content, partial(self._update, content))

    def _take(self) -> bytes | None:
        with self._changed:
            if not self._due or self._is_paused or self._scope.cancel.is_set():
                self._tasks -= 1
                return None
            first = self._due.keys() & self._first
            content = min(first) if first else next(iter(self._due))
            del self._due[content]
            return content

    @contextmanager
    def _alone(self, content: bytes) -> Iterator[None]:
        with self._changed:
            self._changed.wait_for(lambda: content not in self._busy)
            self._busy.add(content)
        try:
            yield
        finally:
            with self._changed:
                self._busy.discard(content)
                self._changed.notify_all()

    def _attempt(self, content: bytes, work: Callable[[], None]) -> None:
        why: str | None = None
        try:
            work()
        except (Unavailable, OutcomeUnknown) as error:
            _log.info("content %s is not served yet: %s", content.hex()[:16], error)
            why, self._is_paused = "", True
        except P2PError as error:
            why = f"the files are here, but cannot be served: {error}"
        except Exception as error:  # noqa: BLE001  # the others are still served
            why = str(BOUNDARY.met("serving the store", error))
        with self._changed:
            before = self._failed.pop(content, None)
            if why is not None:
                self._failed[content] = why
                self._served.discard(content)
                self._loop.wake(LOOK_S)
            is_served = content in self._served
        (self._wakeups.gains if is_served else self._wakeups.copies).set()
        if (why or "") != (before or "") and not self._scope.cancel.is_set():
            if why:
                _log.warning("content %s: %s", content.hex()[:16], why)
            self._wakeups.reconciler.set()

    def _update(self, content: bytes) -> None:
        try:
            if content in self._suspects:
                self._store.verify(content, stop=self._scope.cancel)
            scanned = self._store.find(content)
        except NotFound:  # there was nothing left to verify
            scanned = None
        self._suspects.discard(content)
        known = self._store.snapshot().stored.get(content)
        if scanned is None or known is None or is_withheld(known.names, self._shared):
            self._withdraw(content)
        elif not self._scope.cancel.is_set():
            self._serve(scanned, content)

    @property
    def _are_many(self) -> bool:
        return len(self._due) + len(self._arriving) >= TOGETHER_MIN

    def _serve(self, scanned: Scanned, content: bytes, *, later: bool = False) -> None:
        withdrawn = partial(self._withdrawn, content)
        self._transfers.serve(scanned, withdrawn, later=later or self._are_many)
        with self._changed:
            if content not in self._suspects:
                self._served.add(content)

    def _withdraw(self, content: bytes) -> None:
        with self._changed:
            self._served.discard(content)
        self._suspects.discard(content)
        self._transfers.withdraw(content)

    def _withdrawn(self, content: bytes, reason: str) -> None:
        """Mark ``content`` as suspect after a peer got wrong bytes or a file was modified. The
        store hashes it again, and the agent fetches what is damaged."""
        cause = reason.partition("; ")[0]  # the rest is advice for those who share
        _log.warning("content %s is verified again: %s", content.hex()[:16], cause)
        self._suspects.add(content)
        self.look([content])
