"""Plans for pieces, and the replies that a receiver accepts."""

from __future__ import annotations

import random
import tracemalloc
from pathlib import Path
from typing import Any

import pytest

from peer.content.pieces import PieceMap, Span
from peer.transfer.delta.base import Base
from peer.transfer.delta.exchange import RunDelta
from peer.transfer.delta.matching import AnchorIndex, PiecePlan, plan_piece
from peer.transfer.delta.outline import decode_outlines, encode_outline
from peer.transfer.delta.parts import apply_patch, bytes_of, decode_parts, encode_parts, make_patch
from tracker_raft.errors import BadRequest

AVERAGE = 1024


@pytest.mark.parametrize("seed", range(30))
def test_a_plan_covers_its_piece_and_lacks_little_but_the_edits(seed: int) -> None:
    chance = random.Random(seed)
    old = chance.randbytes(300_000)
    new, new_bytes, edits = old[chance.randrange(100_000) :], 0, 3
    for _ in range(edits):
        at, added = chance.randrange(len(new)), chance.randbytes(chance.randrange(5000))
        new = new[:at] + added + new[at + chance.randrange(5000) :]
        new_bytes += len(added)

    def read(offset: int, length: int) -> bytes:
        return old[offset : offset + length]

    index = AnchorIndex(read, len(old), AVERAGE)
    while index.grow():
        pass
    outline = encode_outline(memoryview(new), AVERAGE)
    [chunks] = decode_outlines(outline, [Span(0, 0, 0, 0, len(new))])
    plan = plan_piece(chunks, read, index, [0])

    assert bytes_of(
        decode_parts(encode_parts(sorted([*plan.here, *plan.lacking])), len(new))
    ) == len(new)
    assert all(new[at : at + length] == read(source, length) for at, length, source in plan.here)
    assert bytes_of(plan.lacking) <= new_bytes + edits * 6 * AVERAGE


def test_a_patch_that_would_be_huge_is_not_unpacked() -> None:
    bomb = make_patch(bytes(20_000_000), b"reference")
    tracemalloc.start()
    try:
        assert apply_patch(bomb, b"reference", 1000) is None
        assert tracemalloc.get_traced_memory()[1] < 1_000_000
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "result",
    [
        {"bytes": 5},
        {"bytes": 5, "sizes": [5]},
        {"bytes": 106, "sizes": [101, 5]},
        {"bytes": 4, "sizes": [-1, 5]},
        {"bytes": 6, "sizes": [True, 5]},
        {"bytes": 7, "sizes": [1, 5]},
    ],
)
def test_payloads_are_no_longer_than_their_parts(result: dict[str, Any]) -> None:
    delta = RunDelta(list(PieceMap([200], 100).spans(0, 2)), [PiecePlan.whole(100)] * 2)
    assert delta.sizes({"bytes": 105, "sizes": [100, 5]}) == [100, 5]
    with pytest.raises(BadRequest):
        delta.sizes(result)


def test_a_base_joins_its_files_and_ends_at_one_that_changed(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    for path, data in {"a.b": b"12", "a/b": b"34", "a/empty": b"", "c": b"56"}.items():
        (tmp_path / path).write_bytes(data)
    (tmp_path / "b").symlink_to("c")
    base = Base.at(tmp_path)
    assert (base.read(1, 100), base.read(2**63, 5)) == (b"23456", b"")
    (tmp_path / "a/b").write_bytes(b"other")
    assert base.read(1, 100) == b"2"
