"""The format of a backup: one file with a header and the snapshot of a tracker. Pure.

::

    "P2PBACK1"
    u32 length | msgpack {"cluster", "node", "made", "index", "term", "size"[, "authority"]}
    the snapshot file (``size`` bytes), which ends with its own SHA-256
    SHA-256 of everything before

A reader checks both hashes, and the seals and the state hash in the snapshot, before it uses any of
the data.
"""

from __future__ import annotations

import struct
from dataclasses import asdict, dataclass
from datetime import datetime

import msgpack

from tracker_raft.errors import Damaged, Unsupported
from tracker_raft.support.as_json import AsJson

MAGIC = b"P2PBACK1"
HASH_BYTES = 32
HEAD_BYTES_MAX = 4096
_LENGTH = struct.Struct(">I")
_TYPES = {
    "cluster": str,
    "node": str,
    "made": str,
    "index": int,
    "term": int,
    "size": int,
    "authority": str,
}


@dataclass(frozen=True, slots=True)
class BackupHead(AsJson):
    """The header of a backup.

    Attributes:
        cluster: The name of the cluster.
        node: The tracker that took the snapshot.
        made: The time in ISO 8601 and UTC, by the clock of the machine that made the backup.
        index: The last log entry included.
        term: The term of that entry.
        size: The size of the snapshot, in bytes.
        authority: The SHA-256 of the certificate of the trackers' authority, in hexadecimal digits.
            It is empty if the cluster has no identity, or an older release took the backup.
    """

    cluster: str
    node: str
    made: str
    index: int
    term: int
    size: int
    authority: str = ""

    @property
    def made_s(self) -> float:
        """:attr:`made` as Unix time. Raises ``ValueError`` if it is malformed."""
        return datetime.fromisoformat(self.made).timestamp()

    def pack(self) -> bytes:
        values = asdict(self)
        if not self.authority:
            del values["authority"]
        fields: bytes = msgpack.packb(values)
        return MAGIC + _LENGTH.pack(len(fields)) + fields

    @classmethod
    def read(cls, data: bytes) -> tuple[BackupHead, int]:
        """Decode (header, offset after it) from the first :data:`HEAD_BYTES_MAX` bytes of a file.

        Raises :class:`Damaged`, :class:`Unsupported`.
        """
        if data[:7] == MAGIC[:7] and data[7:8] != MAGIC[7:]:
            raise Unsupported(f"a backup of format {data[7:8]!a}, this version reads {MAGIC[7:]!a}")
        start = len(MAGIC) + _LENGTH.size
        try:
            (length,) = _LENGTH.unpack_from(data, len(MAGIC))
            if data[: len(MAGIC)] != MAGIC or start + length > HEAD_BYTES_MAX:
                raise ValueError("no backup")
            found = msgpack.unpackb(data[start : start + length])
            values = {name: {"authority": "", **found}[name] for name in _TYPES}
            if any(type(values[name]) is not kind for name, kind in _TYPES.items()):
                raise ValueError("a field of another type")
        except (struct.error, ValueError, TypeError, KeyError, msgpack.UnpackException) as error:
            raise Damaged(
                "it has no valid header of a backup; nothing was changed. Use a file that "
                "'p2p-cluster backup' wrote"
            ) from error
        return cls(**values), start + length
