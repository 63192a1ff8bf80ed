"""The patch for bytes that stayed in step."""

import random
import tracemalloc

import pytest
import zstandard

from peer.transfer.delta.parts import make_patch
from peer.transfer.delta.xor_patch import is_xor_patch, make_xor_patch, patch_in_place

SIZE = 200_000
OLD = random.Random(0).randbytes(SIZE)


def apply_xor_patch(patch, reference):
    data = memoryview(bytearray(reference))
    return data if patch_in_place(patch, data) else None


def changed(places) -> bytes:
    new = bytearray(OLD)
    for place in places:
        new[place] ^= 1
    return bytes(new)


def listing(planes: bytes, **options) -> bytes:
    return b"X" + zstandard.ZstdCompressor(**options).compress(planes)


@pytest.mark.parametrize(
    "places",
    [[], [0], [SIZE - 1], [255, 512, 66_048, 131_585], range(SIZE // 4), range(3, SIZE, 4)],
    ids=["none", "first", "last", "gaps at the limits of a byte", "adjacent", "as many as fit"],
)
def test_a_patch_leads_from_either_version_to_the_other(places):
    new = changed(places)
    patch = make_xor_patch(new, OLD)
    assert apply_xor_patch(patch, OLD) == new
    assert apply_xor_patch(patch, new) == OLD


@pytest.mark.parametrize("step", [5, 41], ids=["most words change", "few words change"])
@pytest.mark.parametrize("size", range(1000, 1009))
def test_a_patch_covers_the_bytes_after_the_last_whole_word(size, step):
    new = changed(range(size - 1, -1, -step))[:size]
    assert apply_xor_patch(make_xor_patch(memoryview(new), OLD[:size]), OLD[:size]) == new


def test_a_sparse_patch_is_made_in_less_memory_than_half_the_piece():
    old, new = OLD * 20, changed(range(0, SIZE, 400)) * 20
    make_xor_patch(new, old)  # imports numpy
    tracemalloc.start()
    try:
        make_xor_patch(new, old)
        assert tracemalloc.get_traced_memory()[1] < len(new) / 2
    finally:
        tracemalloc.stop()


def test_the_format_is_the_documented_one():
    planes = bytes([0, 1, 0, 2, 7, 3, 1, 1])
    new = changed([7, 8 + 0x010203])
    assert apply_xor_patch(listing(planes), OLD) == new
    patch = make_xor_patch(new, OLD)
    assert zstandard.decompress(patch[1:]) == planes
    assert is_xor_patch(patch) and not is_xor_patch(make_patch(new, OLD))


def test_a_change_of_one_value_in_a_hundred_takes_under_one_percent():
    new = changed(random.Random(1).sample(range(0, SIZE, 2), SIZE // 200))
    assert len(make_xor_patch(new, OLD)) < SIZE / 100


@pytest.mark.parametrize("new", [OLD[1:], OLD[1:] + b"x"], ids=["shorter", "out of step"])
def test_other_bytes_get_no_such_patch(new):
    assert make_xor_patch(new, OLD) is None


HOSTILE = {
    "no frame": lambda: b"X",
    "cut off": lambda: listing(bytes([0, 0, 0, 1]))[:-1],
    "extra bytes": lambda: listing(bytes([0, 0, 0, 1])) + b"x",
    "unequal planes": lambda: listing(bytes(5)),
    "just beyond the end": lambda: listing(SIZE.to_bytes(3) + b"\1"),
    "far beyond the end": lambda: listing(b"\xff" * SIZE),
    "huge": lambda: listing(bytes(20_000_000)),
    "huge without a size": lambda: listing(bytes(20_000_000), write_content_size=False),
}


@pytest.mark.parametrize("kind", HOSTILE)
def test_a_hostile_patch_is_refused_within_bounded_memory(kind):
    patch = HOSTILE[kind]()
    apply_xor_patch(b"X", b"")  # imports numpy
    tracemalloc.start()
    try:
        assert apply_xor_patch(patch, OLD) is None
        assert tracemalloc.get_traced_memory()[1] < 5 * SIZE
    finally:
        tracemalloc.stop()
