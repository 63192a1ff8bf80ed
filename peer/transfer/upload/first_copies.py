"""Proposes to each peer a piece that was sent to nobody yet. Pure.

Others get it from that peer. So the first copies of all pieces leave a seeder about as fast as
its link allows, as with the "super seeding" of BitTorrent (BEP 16), and "Suggest Piece" (BEP 6).

A peer cannot know which pieces are on their way to others, so in a crowd each run comes with a
proposal for the next one. Those go round the content block by block: a piece is proposed again only
after all other blocks with unsent pieces were.

A fetching peer with a zone is the first source for one side. An importer proposes its new pieces to
its zone, and any other peer proposes them to *far* peers, which are outside it.
"""

from __future__ import annotations

from functools import partial

from peer.content.ranges import Ranges

STEP = 0.6180339887498949
"""The step between proposed starting pieces, as a fraction of the content. It is the golden ratio,
which spreads any number of starts evenly."""


class FirstCopies:
    """Proposes pieces of one content that the seeder has not yet sent to any peer.

    ``begin`` decides which pieces come first. ``block`` comes from
    :func:`peer.transfer.swarm.picker.block_pieces`. One that ``is_empty`` has only what it has
    :meth:`gained`.
    """

    def __init__(
        self, pieces: int, begin: float = 0.0, block: int = 1, *, is_empty: bool = False
    ) -> None:
        self._pieces = pieces
        self._block = block
        self._at = begin
        self._next = int(begin * pieces) // block * block
        self._unsent = Ranges() if is_empty else Ranges((0, pieces))

    def propose(self) -> int:
        """Return a piece for a new peer to begin with, far from those of others. Once all were
        sent, the proposals are evenly spread."""
        self._at = (self._at + STEP) % 1.0
        start = int(self._at * self._pieces) // self._block * self._block
        found = self._unsent.after(start) or self._unsent.after(0)
        return start if found is None else found[0]

    def propose_next(self) -> int | None:
        """Return the next unsent piece to propose, or None once all were sent."""
        found = self._unsent.after(self._next) or self._unsent.after(0)
        if found is None:
            return None
        self._next = (found[0] // self._block + 1) * self._block
        return found[0]

    @property
    def unsent(self) -> int:
        return self._unsent.count

    def gained(self, first: int, count: int) -> None:
        """Record that these pieces have just arrived here."""
        self._unsent.add(first, first + count)

    def sent(self, first: int, count: int) -> None:
        """Record that these pieces are being sent to a peer."""
        self._unsent.remove(first, first + count)

    def __repr__(self) -> str:
        return f"<FirstCopies {self._unsent.count} of {self._pieces} pieces not sent>"


class Proposals:
    """The first copies of one content, for near and for far peers. The arguments are those of
    :class:`FirstCopies`."""

    def __init__(self, pieces: int, begin: float = 0.0, block: int = 1) -> None:
        self._new = partial(FirstCopies, pieces, begin, block)
        self._whole: FirstCopies | None = None
        self._fetched: FirstCopies | None = None
        self.imports = False
        """Whether the last pieces have come from another zone."""

    def completed(self) -> None:
        """Record that all pieces are here."""
        self._whole = self._whole or self._new()

    def gained(self, first: int, count: int, *, is_import: bool) -> None:
        """Record that these pieces have just arrived at a peer with a zone."""
        if self._fetched is None or is_import is not self.imports:
            self._fetched, self.imports = self._new(is_empty=True), is_import
        self._fetched.gained(first, count)

    def to(self, *, is_far: bool) -> FirstCopies | None:
        """Return what to propose to a peer on this side, if anything."""
        return (None if is_far is self.imports else self._fetched) or self._whole

    @property
    def owed(self) -> int | None:
        """The number of imported pieces not yet sent within the zone, or None for no importer."""
        return self._fetched.unsent if self._fetched and self.imports else None
