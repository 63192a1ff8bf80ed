"""The form of the small files beside the journal. Each is replaced whole, by a rename.

::

    u32 CRC-32 of all behind it | msgpack {"format", ...}
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Mapping
from typing import Any

import msgpack

from tracker_raft.errors import Damaged, Unsupported
from tracker_raft.raft.log.directory import Storage

MALFORMED = ValueError, TypeError, KeyError, AttributeError, msgpack.UnpackException
"""What :func:`fields_of` and the use of its result raise for fields of another form."""
_CRC = struct.Struct(">I")


def replace_file(storage: Storage, name: str, fields: Mapping[str, object]) -> None:
    """Write the file ``name`` durably. Raises ``OSError``."""
    new, body = f"{name}.new", msgpack.packb(fields)
    if new in storage.names():
        storage.delete(new)
    storage.write(new, 0, _CRC.pack(zlib.crc32(body)) + body)
    storage.sync(new)
    storage.rename(new, name)
    storage.sync_names()


def fields_of(name: str, data: bytes, number: int, advice: str) -> Any:
    """Decode the ``data`` of the file ``name``, which must have the format ``number``. Raises
    :class:`Damaged` with ``advice``, :class:`Unsupported`, or one of :data:`MALFORMED`."""
    body = data[_CRC.size :]
    if len(data) < _CRC.size or _CRC.unpack_from(data) != (zlib.crc32(body),):
        raise Damaged(f"{name}: {len(data)} bytes that do not have their CRC; {advice}")
    fields = msgpack.unpackb(body)
    if fields["format"] != number:
        raise Unsupported(
            f"{name}: format {fields['format']!r}, this version reads {number}; nothing was changed"
        )
    return fields
