"""The patch for bytes that stayed in step with their reference. Pure.

It lists the bytes of their XOR that are not zero, each with its distance from the one before.
Zstandard sees only that list, so the work for an unchanged byte is one comparison.
"""

from __future__ import annotations

from typing import Final

MARK: Final = b"X"
"""The first byte of such a patch. No Zstandard frame begins with it."""
PLANES: Final = 4
"""The list has so many bytes for each change: three of the gap before it, and the XOR."""
SIZE_MAX: Final = 1 << 24
"""Of the patched bytes, so that every gap fits."""


def is_xor_patch(patch: bytes) -> bool:
    return patch.startswith(MARK)


def make_xor_patch(data: bytes | memoryview, reference: bytes) -> bytes | None:
    """None: the two differ in length, or the list would be longer than ``data``."""
    if len(data) != len(reference) or len(data) > SIZE_MAX:
        return None
    import numpy as np
    import zstandard

    new, old = np.frombuffer(data, np.uint8), np.frombuffer(reference, np.uint8)
    differs = new != old
    if (count := int(np.count_nonzero(differs))) * PLANES > len(data):
        return None
    places = differs.nonzero()[0]
    gaps = places.astype(">u4")
    gaps[1:] -= places[:-1].astype(np.uint32) + 1
    gap_bytes = gaps.view(np.uint8)
    planes = (gap_bytes[1::4], gap_bytes[2::4], gap_bytes[3::4], new[places] ^ old[places])
    # Short matches are accidents here, and cost more than their bytes.
    parameters = zstandard.ZstdCompressionParameters(
        strategy=zstandard.STRATEGY_FAST, hash_log=8, min_match=7
    )
    frame = zstandard.ZstdCompressor(compression_params=parameters).compressobj(count * PLANES)
    found = [MARK]
    for plane in planes:  # a block for each, because a block has one Huffman code
        found += frame.compress(plane.tobytes()), frame.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK)
    return b"".join([*found, frame.flush()])


def apply_xor_patch(patch: bytes, reference: bytes | memoryview) -> memoryview | None:
    """The bytes that ``patch`` stands for, or None. Applied to those, it gives the reference again.
    Whatever it contains, at most five times the size of ``reference`` is allocated."""
    data = memoryview(bytearray(reference))
    return data if patch_in_place(patch, data) else None


def patch_in_place(patch: bytes, reference: memoryview) -> bool:
    """Turn ``reference`` into the bytes that ``patch`` stands for. False: the patch is invalid."""
    import numpy as np
    import zstandard

    frame = memoryview(patch)[len(MARK) :]
    try:
        size = zstandard.frame_content_size(frame)
        if not 0 <= size <= len(reference) or size % PLANES:
            return False
        listed = zstandard.ZstdDecompressor().decompress(frame, allow_extra_data=False)
    except zstandard.ZstdError:
        return False
    planes = np.frombuffer(listed, np.uint8).reshape(PLANES, size // PLANES)
    places = planes[0].astype(np.int64)
    for plane in planes[1:3]:
        places <<= 8
        places |= plane
    places[1:] += 1
    places.cumsum(out=places)
    if size and places[-1] >= len(reference):
        return False
    np.frombuffer(reference, np.uint8)[places] ^= planes[3]
    return True
