"""Frees the files that an instance no longer needs, and counts those that nobody knows.

Rules
-----
* Each content that an instance takes is marked with its era
  (:mod:`tracker_raft.fleet.machine.stores`). An *older* one gets the mark once the trackers know
  it. Until then it is *unknown*, and only the user deletes it.
* The trackers decide under the store's lock, so no put can rely on a content that is going.
* A running put holds its content. One that another instance is reading stays too, unless a put
  needs the room.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence, Set
from contextlib import contextmanager, suppress
from itertools import batched
from typing import Final

from peer.fleet.embedded.membership import Membership
from peer.fleet.store.catalog import Snapshot
from peer.fleet.store.inventory import StoredContent
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError, NotFound, P2PError
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX
from tracker_raft.protocol.deletion_rules import Worth
from tracker_raft.support.system.cancel import interrupting

LOOK_S: Final = 2.0
"""The pause between two sweeps, for each page of unknown contents."""

_log = logging.getLogger(__name__)


class _Consent:
    """Asks the trackers for one batch. It implements
    :class:`~peer.fleet.store.consent.CopyGuard`."""

    def __init__(self, member: Membership) -> None:
        self._member = member
        self.released = set[bytes]()
        self.error: P2PError | None = None

    def needed(self, *, with_surplus: bool = False) -> Collection[bytes]:
        return ()

    def worths(self, contents: Sequence[bytes]) -> Mapping[bytes, Worth]:
        return {}

    def release(
        self,
        contents: Collection[bytes],
        *,
        only_duplicates: bool = False,
        with_surplus: bool = False,
    ) -> Collection[bytes]:
        try:
            needed = self._member.free(contents)
        except P2PError as error:
            self.error = error
            raise
        self.released |= {*contents} - needed
        return needed


class Sweeper:
    """Frees space in ``store``. Any thread may use it, and its methods raise :class:`P2PError`.
    ``is_read`` says whether a peer reads a content, and ``on_freed`` gets those that went."""

    def __init__(
        self,
        store: ContentStore,
        member: Membership,
        is_read: Callable[[bytes], bool],
        on_freed: Callable[[Sequence[bytes]], object],
    ) -> None:
        self._store, self._member, self._is_read, self._on_freed = store, member, is_read, on_freed
        self._lock = threading.Lock()
        self._released = set[bytes]()
        """The contents whose puts have ended. The trackers may not have heard of them."""
        self._pauses = set[object]()
        self._unknown = set[bytes]()
        self._older: tuple[tuple[int, str], set[bytes]] = (-1, ""), set()
        self._covered = -1
        """The store's revision when the serial last advanced."""
        self._freed = 0

    def released(self, content: bytes) -> None:
        """Note that a put no longer holds ``content``."""
        self._released.add(content)

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Free nothing during the block, unless a put needs the room."""
        self._pauses.add(token := object())
        try:
            yield
        finally:
            self._pauses.discard(token)

    def open(self) -> None:
        """Take the instance's id, as :meth:`Membership.open` does."""
        with self._lock:
            self._member.open()

    def sweep(self) -> float:
        """Free what may go, and return the pause until the next sweep."""
        with self._lock:
            going = self._survey()[1]
            if not self._pauses:
                self._free({one for one in going if not self._is_read(one)})
            self._store.intake.drop_twins()
            if self._is_uncovered or self._member.must_recount:
                revision = self._store.revision()
                self._member.free()
                self._covered = revision
        return LOOK_S * (1 + len(self._unknown) // CONTENTS_MAX)

    @property
    def _is_uncovered(self) -> bool:
        """Whether contents have come since the serial last advanced."""
        return self._store.revision() != self._covered

    def make_room(self) -> bool:
        """Free all that may go, for a put that lacks room. Return whether anything went."""
        freed = self._freed
        with self._lock, suppress(P2PError):
            self._free(self._survey()[1])
        return self._freed != freed

    def unknown(self) -> list[StoredContent]:
        """Return the contents that the trackers do not know."""
        with self._lock:
            here = self._survey_all()
            return [here.stored.get(one) or here.unfinished[one] for one in self._unknown]

    def delete_unknown(self) -> int:
        """Delete those contents, and return their number."""
        with self._lock:
            before = self._freed
            self._survey_all()
            self._free(self._unknown)
            return self._freed - before

    def close(self, deadline_s: float) -> None:
        """Let the serial cover the last contents, if the trackers answer in time."""
        with self._lock, suppress(P2PError):
            if self._member.has_opened and self._is_uncovered:
                self._member.free(deadline_s=deadline_s)

    def _survey_all(self) -> Snapshot:
        self._unknown = set()
        return self._survey()[0]

    def _survey(self) -> tuple[Snapshot, set[bytes]]:
        """Ask the trackers, and return the store's contents with those that may go."""
        with suppress(NotFound):
            return self._ask()
        return self._ask()

    def _ask(self) -> tuple[Snapshot, set[bytes]]:
        self._member.open()
        released, here = self._released.copy(), self._store.snapshot(wait=False)
        older, present = self._older_in(here), here.stored.keys() | here.unfinished.keys()
        asked = ((older | here.unfinished.keys()) - self._unknown) | (released & present)
        going, unnamed = set[bytes](), set[bytes]()
        for page in self._member.leftovers(asked):
            going |= page.going
            unnamed |= page.unnamed
        self._released -= released - (going & present - older)
        judged = older & (asked | going)
        self._unknown = ((self._unknown & older) - judged) | (judged & unnamed)
        self._mark(judged - unnamed)
        return here, (going & present) - self._unknown

    def _older_in(self, here: Snapshot) -> set[bytes]:
        mark = self._member.mark
        if self._older[0] != (here.revision, mark):
            contents = (*here.stored.values(), *map(here.unfinished.__getitem__, here.damaged))
            self._older = (
                (here.revision, mark),
                {o.content for o in contents if mark not in o.names},
            )
        return self._older[1]

    def _mark(self, contents: Set[bytes]) -> None:
        try:
            for content in contents:
                if (cancel := interrupting()) is not None and cancel.is_set():
                    return
                with suppress(NotFound):
                    self._store.add_name(content, self._member.mark)
        except LocalError as error:  # a full store must go on freeing
            _log.info("%s", error)

    def _free(self, contents: Set[bytes]) -> None:
        for some in batched(sorted(contents), CONTENTS_MAX, strict=False):
            consent, gone = _Consent(self._member), list[bytes]()
            try:
                gone = self._store.discard(some, consent)
            finally:
                self._member.must_recount |= not consent.released.issubset(gone)
            self._freed += len(gone)
            self._on_freed(gone)
            if consent.error is not None:
                raise consent.error
