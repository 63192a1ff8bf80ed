"""The *head*: a file that names a journal's newest segment, so that the loss of that segment is
noticed.

Each segment has the CRC of the one before. So a gap shows, and so does an older segment that was
cut short. But no segment names its successor: without this file, a lost or shortened last segment
would look like the end of the log.

File (``journal``, :data:`FORMAT`)::

    u32 CRC-32 of all behind it | msgpack {"format", "birth", "segment", "bytes"}

``segment`` is the number of the newest segment, ``bytes`` the length it was made with, ``birth``
the storage id of the directory. A rename replaces the file.

A new segment begins in this order. Each step is durable before the next:

1. the new head is written under another name (:func:`prepare`);
2. the segment is allocated;
3. its first batch is written;
4. the head is renamed (:func:`put_in_place`); only then is the batch reported durable.

A crash before step 3 leaves a segment without a whole batch that the head does not name; the next
start deletes it. A crash between 3 and 4 leaves a whole segment that the head does not name; the
next start renames the head. So the named segment was whole, and its loss is noticed; and every
segment that was reported durable is named. Space for the head is found before a segment is
allocated: a rename needs none.

A directory of a release before 0.2.0 has no head and gets one at its first start. Whether its last
segment was the newest until then cannot be known. Segments begun since then say that there is a
head, so that its loss is noticed: a file system may lose the newest files together.
"""

from __future__ import annotations

import struct
import zlib

import msgpack
from msgspec import Struct

from tracker_raft.errors import Damaged, Unsupported
from tracker_raft.raft.log.directory import Storage

FORMAT = 1
NAME = "journal"
NAME_NEW = "journal.new"
ADVICE = (
    "the node must neither vote nor lead with this log. Nothing was changed. Remove it from the "
    "cluster and add a new node instead ('remove-node', 'add-node'); a cluster of one is "
    "restored from its backup"
)
"""The advice that ends the error message about a damaged journal."""
_CRC = struct.Struct(">I")


class Head(Struct, frozen=True):
    """The contents of the head file, which names the newest segment of a journal."""

    storage_id: str
    segment: int
    size: int
    """The length in bytes with which the segment was allocated."""


def read(storage: Storage) -> Head | None:
    """Read the head file, which names the newest segment, or return None if there is none. Raises
    :class:`Damaged`, :class:`Unsupported` or ``OSError``."""
    return _unpack(storage.read(NAME)) if NAME in storage.names() else None


def prepare(storage: Storage, head: Head) -> None:
    """Write ``head`` durably to a temporary file, which :func:`put_in_place` renames. Raises
    ``OSError``."""
    if NAME_NEW in storage.names():
        storage.delete(NAME_NEW)
    storage.write(NAME_NEW, 0, _pack(head))
    storage.sync(NAME_NEW)
    storage.sync_names()


def put_in_place(storage: Storage) -> None:
    """Make the prepared head the current one, durably. Raises ``OSError``."""
    storage.rename(NAME_NEW, NAME)
    storage.sync_names()


def is_prepared(storage: Storage, head: Head) -> bool:
    """Whether :func:`prepare` was done for ``head``. Raises ``OSError``."""
    return NAME_NEW in storage.names() and storage.read(NAME_NEW) == _pack(head)


def _pack(head: Head) -> bytes:
    fields = {
        "format": FORMAT,
        "birth": head.storage_id,
        "segment": head.segment,
        "bytes": head.size,
    }
    body: bytes = msgpack.packb(fields)
    return _CRC.pack(zlib.crc32(body)) + body


def _unpack(data: bytes) -> Head:
    body = data[_CRC.size :]
    if len(data) < _CRC.size or _CRC.unpack_from(data) != (zlib.crc32(body),):
        raise Damaged(f"{NAME}: {len(data)} bytes that do not have their CRC; {ADVICE}")
    try:
        fields = msgpack.unpackb(body)
        if fields["format"] != FORMAT:
            raise Unsupported(
                f"{NAME}: format {fields['format']!r}, this version reads {FORMAT}; "
                f"nothing was changed"
            )
        return Head(str(fields["birth"]), int(fields["segment"]), int(fields["bytes"]))
    except (ValueError, TypeError, KeyError, msgpack.UnpackException) as error:
        raise Damaged(f"{NAME}: names no segment; {ADVICE}") from error
