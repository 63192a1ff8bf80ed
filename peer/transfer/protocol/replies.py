"""Checks replies of trackers before this peer acts on them. Pure.

A tracker, or an attacker on the way, may send anything. Each field of a record is checked by itself
and against the request. File names come from the name that was asked for, never from a reply
(:func:`peer.files.destination.asked_name`).
"""

from __future__ import annotations

from collections.abc import Iterable

from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Unavailable
from tracker_raft.protocol.fields import (
    PIECE_BYTES,
    ContentId,
    check_content,
    check_int,
    check_name,
    check_peer,
    parse_content_hex,
    split_reference,
)
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.support.checks import INTEGER_MAX, LABEL_BYTES_MAX, check_text

ADDRESS_BYTES_MAX = 300
VERSIONS_MAX = 2**53


def checked_record(record: FileRecord, asked: str) -> FileRecord:
    """Return a tracker's ``record`` if it is valid and fits ``asked``, which is a name,
    ``name@vN``, ``name@tag`` or a content id.

    Raises :class:`Unavailable`: another tracker may have a valid one.
    """
    try:
        _check_fields(record)
        content = parse_content_hex(asked)
        if content is not None:
            if record.content != content:
                raise BadRequest(f"content is {record.content.hex()}")
        else:
            name, wanted = split_reference(asked)
            if record.name != name:
                raise BadRequest(f"name is {record.name!r}")
            if isinstance(wanted, int) and record.version != wanted:
                raise BadRequest(f"version is {record.version}")
    except BadRequest as error:
        raise Unavailable(
            f"a tracker returned a wrong record for {asked}: {error}; nothing was fetched"
        ) from error
    return record


def _check_fields(record: FileRecord) -> None:
    check_name(record.name)
    check_int("version", record.version, 1, VERSIONS_MAX)
    check_content("content", record.content)
    check_int("size", record.size, 0, INTEGER_MAX)
    check_int("manifest_bytes", record.manifest_bytes, 1, INTEGER_MAX)
    check_int("piece_bytes", record.piece_bytes, 0, max(PIECE_BYTES))
    if record.piece_bytes not in PIECE_BYTES:
        raise BadRequest(f"piece_bytes is {record.piece_bytes}, expected a power of two")


def checked_peers(records: Iterable[PeerRecord]) -> list[PeerRecord]:
    """Return the peer records whose fields are valid, and drop the others."""
    return [record for record in records if _is_peer(record)]


def _is_peer(record: PeerRecord) -> bool:
    try:
        check_peer(record.peer)
        Address.parse(check_text("address", record.address, ADDRESS_BYTES_MAX, empty=False))
        check_text("zone", record.zone, LABEL_BYTES_MAX)
    except BadRequest:
        return False
    return type(record.complete) is bool


def asked_text(name_or_id: str | bytes) -> str:
    """Return a name or a content id as text. Raises :class:`BadRequest` for bytes that are no
    content id."""
    return str(ContentId(name_or_id)) if isinstance(name_or_id, bytes) else name_or_id
