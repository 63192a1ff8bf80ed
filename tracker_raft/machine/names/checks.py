"""Checks of the snapshot rows that hold versions: names and their changes. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Any

import msgpack

from tracker_raft.machine.access.accounts import ACCOUNT_BYTES
from tracker_raft.machine.names.record import UNSIGNED
from tracker_raft.machine.names.version_info import check_about, parent_in
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.protocol.fields import (
    CONTENT_ID_BYTES,
    LABEL_BYTES_MAX,
    check_name,
    check_tag,
    check_text,
)
from tracker_raft.protocol.files import plain_names
from tracker_raft.protocol.signatures import check_signature, version_of


def check_files(body: Sequence[Any]) -> None:
    """Validate snapshot rows of (name, packed versions). These are most rows of a snapshot, so
    plain names are checked together."""
    if body and not plain_names([name for name, _ in body]):
        for name, _ in body:
            check_name(name)
    for _, packed in body:
        _history(packed)


def _history(packed: bytes) -> None:
    highest, versions, *more = msgpack.unpackb(packed)
    if type(packed) is not bytes or type(highest) is not int or type(versions) is not list:
        raise ValueError("versions that are not a list")
    for row in versions:
        _version(row)
    numbers = [row[0] for row in versions]
    if not numbers or numbers[-1] > highest or (len(numbers) > 1 and not _ascends(numbers)):
        raise ValueError("a name without versions, or with versions out of order")
    if len(more) == 3 and (type(keep := more.pop()) is not int or keep < 1):
        raise ValueError("an invalid retention of a name")
    if more:
        tags, *pointers = more
        for tag, version in tags:
            check_tag(tag)
            if version not in numbers:
                raise ValueError("a tag of a version that is not kept")
        if pointers:
            _pointers({"": numbers[-1], **dict(tags)}, *pointers)


def _pointers(versions: dict[str, int], pointers: Sequence[tuple[str, bytes]]) -> None:
    """Raise unless each signed pointer names its tag's version. ``versions`` maps tags to versions,
    and the empty tag means the newest."""
    for tag, data in pointers:
        if version_of(check_signature("pointer", data)) != versions.get(tag):
            raise ValueError("a pointer to another version")


def _ascends(numbers: Sequence[int]) -> bool:
    return all(before < after for before, after in pairwise(numbers))


def _version(row: Sequence[Any]) -> None:
    number, content, size, manifest_bytes, piece_bytes, owner, group, *more = row
    signature, account = (*more, b"", b"")[:2]
    if (
        not type(number) is type(size) is type(manifest_bytes) is type(piece_bytes) is int
        or not type(owner) is type(group) is str
        or type(content) is not bytes
        or len(content) != CONTENT_ID_BYTES
    ):
        raise ValueError("a version with invalid fields")
    if number < 1 or size < 0 or manifest_bytes < 1 or piece_bytes < 1:
        raise ValueError(f"a version of {size} bytes in pieces of {piece_bytes}")
    if signature and version_of(check_signature("signature", signature)) != number:
        raise ValueError("a signature of another version")
    is_account = type(account) is bytes and len(account) == ACCOUNT_BYTES
    if len(more) > 3 or (more and not more[-1]) or (account != b"" and not is_account):
        raise ValueError("a version with an invalid account")
    if len(more) > 2:
        check_about(more[2])
        if parent_in(more[2]) >= number:
            raise ValueError("a version that is older than its parent")
    if owner or group:
        check_text("owner", owner, LABEL_BYTES_MAX)
        check_text("group", group, LABEL_BYTES_MAX)


def check_change(index: int, position: int, name: str, packed: bytes) -> None:
    row_checks.numbers(index, position)
    row_checks.indices(index)
    if type(packed) is not bytes:
        raise ValueError("a change that is not packed")
    rows = msgpack.unpackb(packed)
    if name != "":
        check_name(name)
        kind, newest, dropped, *record = rows
        row_checks.numbers(newest, dropped)
        more = record[UNSIGNED:]
        tag, also_dropped, *end = more + ["", ()][len(more) :]
        if len(end) > 1:
            end.insert(1, b"")  # a change has no account
        _version([*record[:UNSIGNED], *end])
        if type(kind) is not str or type(tag) is not str:
            raise ValueError("a change with invalid fields")
        row_checks.numbers(*also_dropped)
        return
    if type(rows) is not list or not rows:
        raise ValueError("a run without a change")
    row_checks.numbers(*(at for at, _, _ in rows))
    check_files([(bound, history) for _, bound, history in rows])
