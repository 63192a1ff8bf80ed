"""Says how much of its disk a store leaves free. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from tracker_raft.errors import BadRequest
from tracker_raft.support.values import size_of

BLOCK_BYTES: Final = 4096
"""Common file systems round the size of each file up to this."""
BARE_BYTES_MIN: Final = 1_000_000
"""The smallest reserve that may be written without a unit. A smaller number was surely not meant in
bytes."""


class Reserve(Struct, frozen=True):
    """The free space that a store leaves on its disk, by evicting what it can."""

    percent: float = 0.0
    size_bytes: int = 0
    is_firm: bool = True
    """Whether a fetch is refused if it fits only by using the reserved space."""
    floor: Reserve | None = None
    """The part of the reserve that not even a version which the trackers assign may use."""

    def bytes_of(self, disk_bytes: int) -> int:
        """Return the size of the reserve on a disk of ``disk_bytes``."""
        return self.size_bytes + int(disk_bytes * self.percent / 100)


DEFAULT_RESERVE: Final = Reserve(percent=5, is_firm=False)
"""The default reserve causes evictions, but never refuses a fetch that fits on the disk."""


def reserve_of(value: Reserve | str | int | None) -> Reserve:
    """Read ``20%`` of the disk, a size such as ``50G``, or 0. None means the default. Raises
    :class:`BadRequest`."""
    if value is None or isinstance(value, Reserve):
        return value or DEFAULT_RESERVE
    if type(value) is int and value >= 0:
        return Reserve(size_bytes=value)
    text = str(value).strip()
    if re.fullmatch(r"0+ ?([KMGT]i?)?B?", text):
        return Reserve()
    if found := re.fullmatch(r"([0-9]{1,2}(\.[0-9]+)?) ?%", text):
        return Reserve(percent=float(found[1]))
    try:
        size = size_of(text)
    except BadRequest:
        raise BadRequest(
            f"{text[:40]!r} is no reserve: expected a share of the disk below 100%, such as 20%, "
            f"a size such as 50G, or 0"
        ) from None
    if size < BARE_BYTES_MIN and text[-1].isdigit():
        raise BadRequest(f"the reserve {text} has no unit; write one as in 20% or 50G")
    return Reserve(size_bytes=size)


def rounding_bytes(sizes: Iterable[int]) -> int:
    """Return what files of these sizes take on disk beyond their data."""
    return sum(-size % BLOCK_BYTES for size in sizes)
