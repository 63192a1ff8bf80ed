"""Makes and applies XOR patches, which suit bytes that changed without shifting. Pure.

A patch lists the non-zero bytes of the XOR of old and new, each with its distance from the one
before. Zstandard sees only that list, so the work for eight unchanged bytes is one comparison.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

MARK: Final = b"X"
"""The first byte of an XOR patch. No Zstandard frame begins with it."""
PLANES: Final = 4
"""The number of bytes that a patch lists for each change: three for the gap before it, and the
XOR."""
SIZE_MAX: Final = 1 << 24
"""The most bytes that one XOR patch covers, so that every gap between changes fits in three
bytes."""
WORD_BYTES: Final = 8


def is_xor_patch(patch: bytes) -> bool:
    return patch.startswith(MARK)


def make_xor_patch(data: bytes | memoryview, reference: bytes | memoryview) -> bytes | None:
    """Return an XOR patch that turns ``reference`` into ``data``. Return None if the two differ in
    length, or if the list of changes would be longer than ``data``."""
    if len(data) != len(reference) or len(data) > SIZE_MAX:
        return None
    import numpy as np
    import zstandard

    words, xor = _xor_of_words(data, reference)
    if (count := int(np.count_nonzero(xor))) * PLANES > len(data):
        return None
    in_xor = (xor != 0).nonzero()[0]
    places = in_xor if words is None else (words[in_xor >> 3] << 3) | (in_xor & 7)
    gaps = places.astype(">u4")
    gaps[1:] -= places[:-1].astype(np.uint32) + 1
    gap_bytes = gaps.view(np.uint8)
    planes = (gap_bytes[1::4], gap_bytes[2::4], gap_bytes[3::4], xor[in_xor])
    # Short matches are accidents here, and cost more than their bytes.
    parameters = zstandard.ZstdCompressionParameters(
        strategy=zstandard.STRATEGY_FAST, hash_log=8, min_match=7
    )
    frame = zstandard.ZstdCompressor(compression_params=parameters).compressobj(count * PLANES)
    found = [MARK]
    for plane in planes:  # a block for each, because a block has one Huffman code
        found += frame.compress(plane.tobytes()), frame.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK)
    return b"".join([*found, frame.flush()])


def _xor_of_words(
    data: bytes | memoryview, reference: bytes | memoryview
) -> tuple[NDArray[np.intp] | None, NDArray[np.uint8]]:
    """Return the indices of the 8-byte words that differ, and the XOR of those words. If most words
    differ, the XOR covers all of them, and the indices are None.

    Comparing bytes would need an array as large as the piece, at a page fault for each page.
    """
    import numpy as np

    new, old = (np.frombuffer(_in_whole_words(one), np.uint64) for one in (data, reference))
    differs = new != old
    if 2 * np.count_nonzero(differs) > len(differs):
        return None, (new ^ old).view(np.uint8)
    words = differs.nonzero()[0]
    return words, (new[words] ^ old[words]).view(np.uint8)


def _in_whole_words(data: bytes | memoryview) -> bytes | memoryview:
    padding = -len(data) % WORD_BYTES
    return b"".join([data, bytes(padding)]) if padding else data


def patch_in_place(patch: bytes, reference: memoryview) -> bool:
    """Apply an XOR patch to ``reference`` in place. Return False if the patch is invalid.

    Patching the result gives ``reference`` again. Whatever the patch contains, at most four times
    the size of ``reference`` is allocated.
    """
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
