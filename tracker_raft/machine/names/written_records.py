"""Remembers the names that were written last in their unpacked form. Pure.

A name may have a thousand tagged versions. The next write of it then neither unpacks its record nor
packs the versions that stay. This changes no state: the bytes are those of
:func:`~machine.names.record.to_pack`, and the history is the one that they unpack to.
"""

from __future__ import annotations

from itertools import repeat
from operator import is_
from typing import Final, NamedTuple

import msgpack
import msgspec

from tracker_raft.machine.names.record import Version, VersionHistory, to_pack, unpack
from tracker_raft.support.bounded import put_newest

NAMES_MAX: Final = 32
"""With a thousand versions, each name takes about 1 MB."""


class _Written(NamedTuple):
    packed: bytes
    history: VersionHistory
    rows: list[bytes]
    """The packed form of each version."""


def _known_rows(kept: list[Version], last: _Written | None) -> list[bytes]:
    """Return the packed form of each version that was written last time, and empty bytes for the
    others."""
    if last is None:
        return [b""] * len(kept)
    old = last.history.kept
    if len(old) <= len(kept) and all(map(is_, old, kept)):
        return last.rows + [b""] * (len(kept) - len(old))
    known = dict(zip(map(id, old), last.rows, strict=True))
    return [*map(known.get, map(id, kept), repeat(b""))]


class WrittenRecords:
    def __init__(self) -> None:
        self._names: dict[str, _Written] = {}
        self._packer = msgpack.Packer(use_bin_type=True)

    def unpack(self, name: str, packed: bytes) -> VersionHistory:
        last = self._names.get(name)
        return last.history if last is not None and last.packed is packed else unpack(packed)

    def pack(self, name: str, history: VersionHistory) -> bytes:
        kept, last, pack = [*history.kept], self._names.get(name), self._packer.pack
        rows, at = _known_rows(kept, last), -1
        for _ in range(rows.count(b"")):
            at = rows.index(b"", at + 1)
            rows[at] = pack(kept[at].to_row())
            kept[at] = Version(*msgpack.unpackb(rows[at]))  # its tuples become lists
        highest, _, *rest = to_pack(history._replace(kept=()))
        header = self._packer.pack_array_header
        head = header(2 + len(rest)), pack(highest), header(len(rows))
        packed = b"".join((*head, *rows, *map(msgspec.msgpack.encode, rest)))  # it is faster
        history = history._replace(kept=kept, former_signed_ms=0)
        put_newest(self._names, name, _Written(packed, history, rows), NAMES_MAX)
        return packed
