"""Tracks what a seeder announces: its contents, new pieces, and peers to each other.

A peer that sends ``have`` with its address gets the other peers that did and are still connected.
If the content is being fetched here, the download learns of the peer as well. So of any two peers
that fetch from a third, the later one learns of the earlier one at once, and the earlier one when
the later one connects to it.

A peer that sends ``have`` with ``follow`` is notified of every new piece that it lacks, several at
a time. The pending pieces of a listener are one set of ranges, so a slow listener needs no more
memory than a fast one. A content that loses pieces announces those that it regains, if it lacked
them when the listener asked.
"""

from __future__ import annotations

import random
import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping
from typing import Protocol

from peer.content.pieces import Run
from peer.content.ranges import Ranges
from peer.files.source.shared_files import Content, LosingFiles
from peer.transfer.protocol.messages import EXCHANGED_MAX
from peer.transfer.swarm.picker import block_pieces
from peer.transfer.swarm.zone_order import NO_SELECTION
from peer.transfer.upload.first_copies import FirstCopies, Proposals
from tracker_raft.errors import NotFound
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.bounded import put_newest

RUNS_PER_FRAME_MAX = 1000
"""The most runs of pieces in one announcement. At two numbers each, they are far below a frame's 64
KiB."""
FIRST_COPIES_MAX = 64
"""The most contents for which a seeder remembers the sent pieces. The least recently used is
dropped."""

Knows = Callable[[str], Ranges]
"""A function that returns the pieces that a peer is known to have."""
OnPeer = Callable[[PeerRecord, bool], object]
"""A callback that gets a peer that fetches the same content, and whether it is on this machine. No
lock is held during the call."""


def not_served(content: bytes) -> NotFound:
    """Return the answer for an unknown content, and for one that the peer may not have."""
    return NotFound(f"content {content.hex()} is not served here")


class Listener(Protocol):
    """A connection that is notified of new pieces. No lock is held when it is called."""

    @property
    def peer(self) -> str: ...

    def announce(self) -> bool:
        """Announce the new pieces to the peer. Return False if that must be tried again later."""

    def abort(self) -> None: ...


class _Served:
    def __init__(self, on_peer: OnPeer | None = None) -> None:
        self.content: Content | None = None
        """The served content, or None until its manifest has arrived."""
        self.here: Ranges | None = Ranges()
        """The pieces that can be served. None means all of them."""
        self.knows: Knows | None = None
        self.on_peer = on_peer
        self.selection = ""
        self.unsent: dict[Listener, Ranges] = {}


class Announcements:
    """Tracks the contents that one seeder serves, and the new pieces to announce. Any thread may
    use it.

    ``shared`` has complete contents, owned by the caller; :meth:`add` adds others. A content in
    both is served from ``shared``. ``on_behind`` is called when :meth:`listeners_behind` has a new
    result; it must not block.
    """

    def __init__(
        self, shared: Mapping[bytes, Content], on_behind: Callable[[], object] = lambda: None
    ) -> None:
        self._shared = shared
        self._lock = threading.Lock()
        self._served: dict[bytes, _Served] = {}
        self._lacked: dict[bytes, dict[Listener, Ranges]] = {}
        """The lost pieces that each listener has not been told of since they came back."""
        self._asking: dict[bytes, dict[Listener, PeerRecord]] = {}
        self._proposals: OrderedDict[bytes, Proposals] = OrderedDict()
        self._begin = random.random()
        self._on_behind, self._is_behind = on_behind, False

    def expect(self, content: bytes, on_peer: OnPeer, selection: str = "") -> None:
        """Accept requests for ``content`` before :meth:`add`; until then it has no pieces.
        ``on_peer`` gets each peer that asks, until :meth:`remove`."""
        with self._lock:
            self._served.setdefault(content, _Served(on_peer)).selection = selection

    def selection(self, content: bytes) -> str:
        """Return which pieces of an incomplete content will arrive here, as a text that is empty
        for all of them."""
        served = self._served.get(content)
        return NO_SELECTION if served is None or content in self._shared else served.selection

    def add(self, content: Content, here: Ranges | None, knows: Knows | None) -> None:
        """Serve the pieces ``here`` of ``content``. None means all pieces."""
        with self._lock:
            served = self._served.setdefault(content.id, _Served())
            served.content, served.knows = content, knows
            every = Ranges((0, content.manifest.pieces.count))
            before = every if served.here is None else served.here
            served.here = here.copy() if here is not None else None
            if served.unsent:  # they asked before it was added, or follow the copy before it
                now = every if here is None else here
                served.unsent = {
                    listener: now.minus(before.minus(unsent))
                    for listener, unsent in served.unsent.items()
                }
                self._fell_behind()

    def gained(self, content: bytes, first: int, count: int, is_import: bool | None = None) -> None:
        """Serve these pieces as well. A piece that arrived twice is announced once, because a
        listener bans a peer that announces more pieces than the content has.

        ``is_import`` is None without a zone (:meth:`Proposals.gained`).
        """
        with self._lock:
            served = self._served.get(content)
            if served is None or served.here is None:
                return
            new = [*served.here.gaps(first, first + count)]
            served.here.add(first, first + count)
            for unsent in served.unsent.values():
                for start, end in new:
                    unsent.add(start, end)
            if is_import is not None and served.content is not None:
                proposals = self._proposals_of(served.content)
                for start, end in new:
                    proposals.gained(start, end - start, is_import=is_import)
            if new and served.unsent:
                self._fell_behind()

    def regained(self, content: bytes) -> None:
        """Announce the lost pieces of a shared content that have come back."""
        with self._lock:
            if any(self._back(content, one) for one in self._lacked.get(content, ())):
                self._fell_behind()

    def _back(self, content: bytes, listener: Listener) -> Ranges:
        lacked, shared = self._lacked.get(content, {}).get(listener), self._shared.get(content)
        if lacked is None or shared is None:
            return Ranges()
        return lacked.overlap(shared.here) if isinstance(shared, LosingFiles) else lacked

    def follows(self) -> None:
        """Trigger announcements, because a listener that was skipped since :meth:`here` is now
        ready for them."""
        with self._lock:
            self._fell_behind()

    def _fell_behind(self) -> None:
        if not self._is_behind:
            self._is_behind = True
            self._on_behind()

    def remove(self, content: bytes) -> list[Listener]:
        """Stop serving a content; return its listeners."""
        with self._lock:
            served = self._served.pop(content, None)
            lacked = {} if content in self._shared else self._lacked.pop(content, {})
            return [*lacked, *(served.unsent if served is not None else ())]

    def added(self, content: bytes) -> Content | None:
        """Return the object that was last passed to :meth:`add` for this content id, if any."""
        served = self._served.get(content)
        return None if served is None else served.content

    def is_shared(self, content: bytes) -> bool:
        return content in self._shared

    def exchange(
        self, content: bytes, listener: Listener, record: PeerRecord, *, here: bool = True
    ) -> list[PeerRecord]:
        """Register the peer of ``listener`` for ``content``, on this machine if ``here``; return
        the other registered peers, the latest ones, each once."""
        with self._lock:
            asking = self._asking.setdefault(content, {})
            asking[listener] = record
            found = {one.peer: one for one in asking.values() if one.peer != record.peer}
            served = self._served.get(content)
        if served is not None and served.on_peer is not None:
            served.on_peer(record, here)
        return list(found.values())[-EXCHANGED_MAX:]

    def find(self, content: bytes) -> Content:
        """Return the served content with this id, or raise :class:`NotFound`."""
        found = self._shared.get(content)
        if found is None:
            with self._lock:
                served = self._served.get(content)
            found = served.content if served is not None else None
        if found is None:
            raise not_served(content)
        return found

    def here(self, content: bytes, listener: Listener | None) -> Ranges | None:
        """Return the pieces that are here, or None for all. ``listener`` is notified of later ones.

        Raises :class:`NotFound`.
        """
        with self._lock:
            served, shared = self._served.get(content), self._shared.get(content)
            if served is not None and served.here is not None and shared is None:
                if served.content is not None and served.content.complete:
                    return None
                if listener is not None:
                    served.unsent[listener] = Ranges()
                return served.here.copy()
            if isinstance(shared, LosingFiles) and not shared.complete:
                here = shared.here
                if listener is not None:
                    every = Ranges((0, shared.manifest.pieces.count))
                    self._lacked.setdefault(content, {})[listener] = every.minus(here)
                return here
        if shared is None and served is None:
            raise not_served(content)
        if shared is None or shared.complete:
            return None
        count = shared.manifest.pieces.count
        return Ranges(*((piece, piece + 1) for piece in range(count) if shared.has(piece, 1)))

    def start(self, content: Content, *, is_far: bool = False) -> int | None:
        """Propose a piece at which a new peer should begin, apart from the others. Return None if
        the content is incomplete. ``is_far`` says that the peer is outside this one's zone."""
        if not content.complete:
            return None
        with self._lock:
            self._proposals_of(content).completed()
            copies = self._copies(content.id, is_far)
            return None if copies is None else copies.propose()

    def _proposals_of(self, content: Content) -> Proposals:
        proposals = self._proposals.get(content.id)
        if proposals is None:
            pieces = content.manifest.pieces
            proposals = Proposals(pieces.count, self._begin, block_pieces(pieces))
        put_newest(self._proposals, content.id, proposals, FIRST_COPIES_MAX)
        return proposals

    def _copies(self, content: bytes, is_far: bool) -> FirstCopies | None:
        proposals = self._proposals.get(content)
        return None if proposals is None else proposals.to(is_far=is_far)

    def next_start(self, content: bytes, *, is_far: bool = False) -> int | None:
        """Propose the piece at which one of many peers should continue, or return None if any will
        do."""
        with self._lock:
            copies = self._copies(content, is_far)
            return None if copies is None else copies.propose_next()

    def sent(self, content: bytes, run: Run, *, is_far: bool = False) -> None:
        """Record that these pieces are being sent to a peer, so that others are proposed next."""
        with self._lock:
            if (copies := self._copies(content, is_far)) is not None:
                copies.sent(run.first, run.count)

    def feeds_zone(self, content: Content) -> bool:
        """Return whether this peer's zone depends on it for ``content``."""
        proposals = self._proposals.get(content.id)
        return content.complete or (proposals is not None and proposals.imports)

    def owed(self, content: bytes, zone: str) -> int | None:
        """Return how many imported pieces no peer of ``zone`` has got, or None if none of them
        fetches from here."""
        with self._lock:
            proposals, asking = self._proposals.get(content), self._asking.get(content, {})
            is_asked = any(record.zone == zone for record in asking.values())
            return proposals.owed if proposals is not None and is_asked else None

    def unsent_runs(self, content: bytes, listener: Listener) -> list[Run]:
        """Remove and return the unannounced pieces that ``listener`` lacks, as many as fit one
        frame."""
        with self._lock:
            if back := [*self._back(content, listener)][:RUNS_PER_FRAME_MAX]:
                lacked = self._lacked[content]
                lacked[listener] = lacked[listener].minus(Ranges(*back))
                if self._back(content, listener):
                    self._fell_behind()
                return [Run(start, end - start) for start, end in back]
            served = self._served.get(content)
            unsent = served.unsent.get(listener) if served is not None else None
            if served is None or unsent is None or not unsent:
                return []
            knows = served.knows
        # Not under the lock: this calls a download, which has its own.
        has = knows(listener.peer) if knows is not None else Ranges()
        with self._lock:
            unsent = served.unsent.get(listener)
            if unsent is None:
                return []
            lacks = unsent.minus(has)
            runs = [Run(start, end - start) for start, end in lacks][:RUNS_PER_FRAME_MAX]
            left = Ranges(*((run.first, run.end) for run in runs))
            served.unsent[listener] = lacks.minus(left)
            return runs

    def listeners_behind(self) -> list[Listener]:
        """Return the listeners that have new pieces waiting to be announced."""
        with self._lock:
            self._is_behind = False
            return [
                listener
                for served in self._served.values()
                for listener, unsent in served.unsent.items()
                if unsent
            ] + [
                listener
                for content, listeners in self._lacked.items()
                for listener in listeners
                if self._back(content, listener)
            ]

    def forget(self, listener: Listener) -> None:
        """Forget a listener that has disconnected, or has released its connection."""
        with self._lock:
            for served in self._served.values():
                served.unsent.pop(listener, None)
            for table in (self._asking, self._lacked):
                for content in list(table):
                    table[content].pop(listener, None)
                    if not table[content]:
                        del table[content]
        self.drop_finished()

    def drop_finished(self) -> None:
        """Forget the downloads whose content is shared by now, once no listener follows them."""
        with self._lock:
            for content, one in [*self._served.items()]:
                is_finished = one.content is not None and one.content.complete
                if is_finished and not one.unsent and content in self._shared:
                    del self._served[content]
