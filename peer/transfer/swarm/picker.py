"""Picks the next pieces to request. Pure; the random source is passed in.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_picker.py``):

* **only what is free**: never a piece that is verified or requested elsewhere.
* **only what the peer has**.
* **runs have bounds**: at most :data:`RUN_PIECES_MAX` pieces and the bytes that the caller allows,
  never more than :data:`RUN_BYTES_MAX`; at least one piece.
* **whole blocks**: a run that reaches the end of a block and could continue ends there, and a
  random start is the start of a block. So the pieces of a peer form few ranges. A block has
  :data:`BLOCK_BYTES`, more in a huge content, and at most one part in :data:`BLOCKS_MIN`.
* **a block at once**: if the caller says so, a run begins with the first usable piece of its block,
  and continues into more common pieces up to the block's end. Blocks of small files are too short
  for that.
* **preferred first**: pieces that a reader waits for, the latest call first.
* **started first**: then pieces whose request was broken off, so that no run stays incomplete.
* **in order, on request**: a sequential download then takes the lowest piece.
* **rarest first**: otherwise the pieces that the fewest connected peers have. A run does not
  continue into more common pieces.
* **go on where the last run ended**, if the piece there is one of the rarest: reads and writes stay
  consecutive at both ends.
* **a random tie**: among equally rare pieces a run starts where the seeder proposed, if that is one
  of them, and otherwise anywhere. So peers get different pieces, which they can trade at once.
* **a proposal is for one block**: in a crowd, a run that starts there ends with it. The next block
  is proposed to another peer.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence

from msgspec import Struct

from peer.content.pieces import PieceMap, Run
from peer.content.ranges import Ranges, first_common
from peer.limits import DEFAULT_TUNING, RUN_BYTES_MAX, RUN_PIECES_MAX
from peer.transfer.swarm.availability import Availability

BLOCKS_MIN = 64
"""The fewest blocks into which a content's pieces are grouped. With fewer pieces, each is a
block."""
BLOCK_BYTES = 4 * 1024 * 1024
BLOCKS_MANY = 512
"""A content with more blocks than this gets larger ones."""


class Priorities(Struct, frozen=True):
    """The priorities that come before "rarest first" when pieces are picked."""

    preferred: Sequence[Ranges] = ()
    """The pieces that readers wait for, the latest wish first."""
    started: Ranges | None = None
    sequential: bool = False


NO_PRIORITIES = Priorities()


class PickerPeer(Struct, frozen=True):
    """The facts that the picker needs about the peer that it requests from."""

    has: Ranges | None = None
    """The pieces that the peer has. None means all of them."""
    go_on_at: int | None = None
    """The piece that follows the last run requested from this peer."""
    start_at: int | None = None
    """The piece at which the peer proposed to start."""
    bytes_max: int = DEFAULT_TUNING.run_bytes_target
    """The size limit of the next run: the bytes that the peer delivers in the time of one run."""
    pieces_max: int = RUN_PIECES_MAX
    in_crowd: bool = False
    takes_block: bool = False
    """Whether a run covers its block as far as it can."""


def pick(
    free: Ranges,
    peer: PickerPeer,
    availability: Availability,
    pieces: PieceMap,
    random_source: random.Random,
    priorities: Priorities = NO_PRIORITIES,
) -> Run | None:
    """Return the next run to request, or None if the peer has no free piece."""
    usable = [free] if peer.has is None else [free, peer.has]
    part, block = _prioritized(usable, pieces.count, priorities), 1
    if part is None:
        block = block_pieces(pieces)
        start = random_source.randrange(pieces.count) // block * block if pieces.count else 0
        go_on_at = peer.start_at if peer.go_on_at is None else peer.go_on_at
        part = _rarest(usable, availability.rarest_first(), go_on_at, start, pieces.count)
        if part and peer.takes_block and _is_full(pieces, part[0] // block * block, block):
            begin = part[0] // block * block
            first, end = first_common(usable, begin, pieces.count) or part
            part = first, min(end, begin + block)
        elif peer.in_crowd and part and part[0] == peer.start_at and peer.go_on_at is None:
            part = part[0], min(part[1], (part[0] // block + 1) * block)
    if part is None:
        return None
    first, end = part
    bytes_max = min(peer.bytes_max, RUN_BYTES_MAX)
    count = pieces.fitting(first, min(end - first, peer.pieces_max, RUN_PIECES_MAX), bytes_max)
    over = (first + count) % block
    if over < count < end - first:
        count -= over
    return Run(first, count)


def block_pieces(pieces: PieceMap) -> int:
    """Return the number of pieces in a block, the unit to which runs are aligned. A content has
    many blocks, so that peers can start apart."""
    usual = min(BLOCK_BYTES // pieces.piece_bytes, pieces.count // BLOCKS_MIN)
    longest = min(RUN_BYTES_MAX // pieces.piece_bytes, RUN_PIECES_MAX)
    return max(min(max(usual, pieces.count // BLOCKS_MANY), longest), 1)


def _is_full(pieces: PieceMap, begin: int, block: int) -> bool:
    """Return whether the pieces of a block have at least half their nominal size."""
    count = min(block, pieces.count - begin)
    return 2 * pieces.bytes_of(begin, count) >= count * pieces.piece_bytes


def _prioritized(
    usable: list[Ranges], count: int, priorities: Priorities
) -> tuple[int, int] | None:
    for preferred in priorities.preferred:
        if (part := first_common([*usable, preferred], 0, count)) is not None:
            return part
    if priorities.started and (part := first_common([*usable, priorities.started], 0, count)):
        return part
    return first_common(usable, 0, count) if priorities.sequential else None


def _rarest(
    usable: list[Ranges],
    levels: Iterable[Ranges],
    go_on_at: int | None,
    start: int,
    count: int,
) -> tuple[int, int] | None:
    if len(usable) > 1:
        # Intersect once, not once per level: the pieces of a partial peer and the free ones are
        # many short ranges with little overlap, and that search took most of the time of a
        # decision.
        usable = [usable[0].overlap(usable[1])]
    if not usable[0]:
        return None
    for level in levels:
        sets = [*usable, level]
        if go_on_at is not None and all(go_on_at in ranges for ranges in sets):
            return first_common(sets, go_on_at, count)
        part = first_common(sets, start, count) or first_common(sets, 0, start)
        if part is not None:
            return part
    return None
