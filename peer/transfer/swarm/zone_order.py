"""Says on which peers of its zone a download can rely. Pure.

The trackers list the fetching peers of a zone in the order in which they joined the swarm. Every
host sees the same order, and a newcomer never displaces anybody. So the first one can bring in the
whole content (:mod:`peer.transfer.swarm.cross_zone`), and no peers have to agree on anything.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_zone_order.py``):

* **earlier peers come first**: a download relies on those that are listed before it. One that is
  not listed comes last.
* **a place needs a join**: a download that is not listed cannot know that it is the first.
* **a place is kept** if a later answer omits this peer.
* **only the same files count**: a peer that leaves files out serves those that leave out the same.
* **a reader waits for no fetch**: a download with :data:`NO_SELECTION` relies on complete peers
  alone.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from tracker_raft.protocol.records import PeerRecord

NO_SELECTION: Final = "-"
"""The selection of a peer that imports for no other, such as an on-demand reader."""


def selection_of(include: Sequence[str]) -> str:
    """Return a short text that is equal for downloads with the same patterns, and empty for a
    download of all files."""
    if not include:
        return ""
    patterns = "\0".join(sorted(include)).encode(errors="backslashreplace")
    return hashlib.sha256(patterns).hexdigest()[:16]


class ZoneOrder:
    """The place of the peer ``own`` among those of its zone that fetch one content."""

    def __init__(self, own: PeerRecord, selection: str = "") -> None:
        self._own, self.selection = own, selection
        self._earlier: list[str] = []
        self._was_listed = False
        self.has_tried = not own.address
        """Whether the download has tried to get a place, or cannot get one."""
        self._selective: set[str] = set()

    def listed(self, records: Iterable[PeerRecord]) -> None:
        """Take the order from an answer of the trackers."""
        zone = self._own.zone
        fetching = [one.peer for one in records if one.zone == zone and not one.complete]
        if self._own.peer in fetching:
            self._earlier, self._was_listed = fetching[: fetching.index(self._own.peer)], True
        elif not self._was_listed:
            self._earlier = fetching

    @property
    def needs_join(self) -> bool:
        """Whether the download must join the swarm and ask again before it may import."""
        return not (self._was_listed or self.has_tried or self.selection == NO_SELECTION)

    def greeted(self, peer: str, selection: str) -> None:
        """Record what a peer has said that it fetches."""
        if selection in ("", self.selection):
            self._selective.discard(peer)
        else:
            self._selective.add(peer)

    def earlier(self, is_alive: Callable[[str], bool]) -> list[str]:
        """Return the fetching peers on which the download relies, the importer first."""
        if self.selection == NO_SELECTION:
            return []
        return [peer for peer in self._earlier if peer not in self._selective and is_alive(peer)]

    def __repr__(self) -> str:
        return f"<ZoneOrder after {len(self._earlier)} peers>"
