"""Checks of the rows of a snapshot. Pure.

A valid seal proves that a block is unchanged, not that a tracker wrote it: a backup may be forged,
and a leader may have a defect. So the type, range and length of each field are checked before rows
are loaded. An invalid row raises ``ValueError``, which makes the snapshot
:class:`~tracker_raft.errors.Damaged`.

The checks accept every state that an earlier release could write, including names that can no
longer be published.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any, Final

import msgpack

from tracker_raft.config import ADDRESS_CHARS_MAX
from tracker_raft.errors import BadRequest
from tracker_raft.machine.access import audit, namespaces
from tracker_raft.machine.access.accounts import ACCOUNT_BYTES
from tracker_raft.machine.names.record import UNSIGNED
from tracker_raft.machine.placement.agents import About
from tracker_raft.protocol import origins
from tracker_raft.protocol.access import check_actor, check_key, check_principal, check_role
from tracker_raft.protocol.agents import ReportAgent
from tracker_raft.protocol.audit import check_note_id
from tracker_raft.protocol.commands import (
    CONTENT_ID_BYTES,
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    AddPlacement,
    check_name,
    check_peer,
    check_tag,
    check_text,
)
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.files import plain_names
from tracker_raft.protocol.namespaces import NamespaceRole, check_namespace
from tracker_raft.protocol.quotas import KINDS
from tracker_raft.protocol.role_requests import REQUEST_MESSAGE_BYTES_MAX, RequestState
from tracker_raft.protocol.signatures import check_signature, version_of

NUMBER_MAX: Final = 2**64 - 1
"""The highest number except indexes. Clients choose the numbers of their writes, up to 2**63 -
1."""


def check(kind: str, body: Any) -> None:
    """Raises ``ValueError`` unless all rows of a block of this kind are valid."""
    if kind == "head":
        _numbers(*(body.get(key) for key in _HEAD))
        _indices(body["applied"], body["horizon_index"])
        return
    row_check = _ROWS.get(kind)
    try:
        if kind == "files":
            _files(body)
        elif row_check is not None:  # else: the end, or an unknown kind, which the machine refuses
            for row in body:
                row_check(*row)
    except (BadRequest, TypeError) as error:
        raise ValueError(f"a row of {kind!r}: {error}") from None


_HEAD: Final = ("applied", "time_ms", "sessions_opened", "horizon_index", "horizon_position")


def _numbers(*values: object) -> None:
    for value in values:
        if type(value) is not int or not 0 <= value <= NUMBER_MAX:
            raise ValueError(f"{value!r:.80} is not a valid number")


def _indices(*values: int) -> None:
    if max(values) > INDEX_MAX:
        raise ValueError(f"index {max(values)}, limit {INDEX_MAX}")


def _content(value: object) -> None:
    if type(value) is not bytes or len(value) != CONTENT_ID_BYTES:
        raise ValueError("an invalid content id")


def _files(body: Sequence[Any]) -> None:
    """Most rows of a snapshot. Plain names are checked together."""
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
    if more:
        tags, *pointers = more
        for tag, version in tags:
            check_tag(tag)
            if version not in numbers:
                raise ValueError("a tag of a version that is not kept")
        if pointers:
            _pointers({"": numbers[-1], **dict(tags)}, *pointers)


def _pointers(versions: dict[str, int], pointers: Sequence[tuple[str, bytes]]) -> None:
    """``versions``: by tag; the empty one means the newest version."""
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
    if len(more) > 2 or (more and not more[-1]) or (account != b"" and not is_account):
        raise ValueError("a version with an invalid account")
    if owner or group:
        check_text("owner", owner, LABEL_BYTES_MAX)
        check_text("group", group, LABEL_BYTES_MAX)


def _change(index: int, position: int, name: str, packed: bytes) -> None:
    _numbers(index, position)
    _indices(index)
    if type(packed) is not bytes:
        raise ValueError("a change that is not packed")
    rows = msgpack.unpackb(packed)
    if name != "":
        check_name(name)
        kind, newest, dropped, *record = rows
        _numbers(newest, dropped)
        more = record[UNSIGNED:]
        tag, also_dropped, *signature = more + ["", ()][len(more) :]
        _version([*record[:UNSIGNED], *signature])
        if type(kind) is not str or type(tag) is not str:
            raise ValueError("a change with invalid fields")
        _numbers(*also_dropped)
        return
    if type(rows) is not list or not rows:
        raise ValueError("a run without a change")
    _numbers(*(at for at, _, _ in rows))
    _files([(bound, history) for _, bound, history in rows])


def _lease(peer: str, address: str, zone: str, ttl_ms: int, expires_ms: int) -> None:
    check_peer(peer)
    check_text("address", address, ADDRESS_CHARS_MAX)
    check_text("zone", zone, LABEL_BYTES_MAX)
    _numbers(ttl_ms, expires_ms)


def _member(peer: str, content: bytes, complete: bool) -> None:
    check_peer(peer)
    _content(content)
    if type(complete) is not bool:
        raise ValueError("a peer that is neither complete nor not")


def _session(number: int, low: int, used_ms: int, secret_hash: bytes = b"", *actor: Any) -> None:
    _numbers(number, low, used_ms)
    if type(secret_hash) is not bytes:
        raise ValueError("an invalid hash of a secret")
    if actor:
        check_actor(actor)


def _reply(session: int, seq: int, *tail: Any) -> None:
    """A reply alone, or after its log position and mark."""
    *place, reply = tail
    _numbers(session, seq, *place)
    if len(place) not in (0, 3):
        raise ValueError("a reply without its place")
    if type(reply) is bytes:
        if type(msgpack.unpackb(reply, strict_map_key=True)) is not dict:
            raise ValueError("a reply that is not a map")
    elif type(reply) is not list or [*map(type, reply)] != [str, str]:
        raise ValueError("an invalid reply")


def _quota(key: str, kind: str, limit: int) -> None:
    if key != "":
        check_key(key)
    if kind not in KINDS:
        raise ValueError("a quota of an unknown kind")
    _numbers(limit)


def _setting(key: str, value: int) -> None:
    if type(key) is not str:
        raise ValueError("a setting without a name")
    _numbers(value)


def _mark(content: bytes, since_ms: int) -> None:
    _content(content)
    _numbers(since_ms)


def _sweep(after: str, due_ms: int) -> None:
    check_text("after", after, NAME_BYTES_MAX)
    _numbers(due_ms)


def _token(
    token: bytes, role: str, name: str, uses: int, ends_ms: int, maker: str | None = None
) -> None:
    _content(token)
    check_role(role)
    if name != "":
        check_principal(name)
    _numbers(uses, ends_ms)
    if maker is not None:
        check_key(maker)


def _key(
    key: str,
    role: str,
    name: str,
    token: bytes,
    ends_ms: int,
    revoked: bool,
    inviter: str | None = None,
) -> None:
    check_key(key)
    if type(revoked) is not bool:
        raise ValueError("a key that is neither revoked nor not")
    if (role, name) != ("", "") or not revoked:
        check_role(role)
        check_principal(name)
    if token != b"":
        _content(token)
    _numbers(ends_ms)
    if inviter is not None:
        check_key(inviter)


def _namespace(name: str, closed: bool, packed: bytes) -> None:
    check_namespace(name)
    if type(closed) is not bool:
        raise ValueError("a namespace that is neither closed nor open")
    for key, role in namespaces.unpack(packed).items():
        check_key(key)
        NamespaceRole(role)


def _role_request(
    namespace: str, key: str, role: str, message: str, ends_ms: int, state: str
) -> None:
    check_namespace(namespace)
    check_key(key)
    check_text("message", message, REQUEST_MESSAGE_BYTES_MAX)
    _numbers(ends_ms)
    NamespaceRole(role), RequestState(state)


def _audit(index: int, position: int, time_ms: int, count: int, packed: bytes) -> None:
    _numbers(index, position, time_ms, count)
    _indices(index)
    rows = [*audit.unpack(packed)]
    if not rows or len(rows) != count:
        raise ValueError(f"{len(rows)} changes instead of {count}")
    for at, actor, action, name, detail, note_id in rows:
        _numbers(at)
        check_actor(tuple(actor))
        check_text("action", action, LABEL_BYTES_MAX)
        check_text("name", name, NAME_BYTES_MAX + LABEL_BYTES_MAX)
        check_text("detail", detail, NAME_BYTES_MAX)
        check_note_id(note_id)


def _agent(peer: str, ttl_ms: int, expires_ms: int, gone: bool, packed: bytes) -> None:
    about = About.unpack(packed)
    store = about.store_bytes, about.store_limit_bytes
    ReportAgent(peer, about.host, about.labels, *store, ttl_ms, about.reports)
    if about.actor is not None:
        check_actor(tuple(about.actor))
    _numbers(expires_ms)
    if type(gone) is not bool:
        raise ValueError("an agent that is neither gone nor there")


def _placement(name: str, on: str, copies: int, ends_ms: int, key: str) -> None:
    AddPlacement(name, on, copies)
    _numbers(ends_ms)
    if key != "":
        check_key(key)


def _rollover(
    trackers: bytes,
    clients: bytes,
    urgent: bool,
    members: str,
    holders: str,
    issued_ms: int,
    ends_ms: int,
) -> None:
    _content(trackers)
    _content(clients)
    if type(urgent) is not bool:
        raise ValueError("a rollover that is neither urgent nor not")
    for key in [*members.split(), *holders.split()]:
        check_key(key)
    _numbers(issued_ms, ends_ms)


def _origin(
    name: str,
    url: str,
    sha256: bytes,
    readers: int,
    bytes_s: int,
    used_ms: int,
    fence: int,
    revision: int,
    reason: str,
    draft: bytes,
    *described: Any,
) -> None:
    origins.BindOrigin(name, url, sha256, readers, bytes_s)
    _numbers(used_ms, fence, revision)
    check_text("reason", reason, origins.REASON_BYTES_MAX)
    if draft == b"":
        if described != (0, 0, 0, 1, False):
            raise ValueError("an origin that is described without a draft")
        return
    if len(described) != 5:
        raise ValueError(f"an origin with {len(described)} numbers")
    origins.DescribeOrigin(name, "peer", 1, draft, *described)


def _origin_part(
    name: str, part: int, revision: int, hashes: bytes, fence: int, peer: str, ends_ms: int
) -> None:
    origins.ReportPart(name, peer or "none", part, fence, 0, hashes)
    _numbers(revision, ends_ms)


_ROWS: Final[dict[str, Callable[..., None]]] = {
    "changes": _change,
    "leases": _lease,
    "members": _member,
    "sessions": _session,
    "replies": _reply,
    "settings": _setting,
    "quotas": _quota,
    "marks": _mark,
    "sweep": _sweep,
    "tokens": _token,
    "keys": _key,
    "audit": _audit,
    "namespaces": _namespace,
    "rollover": _rollover,
    "role_requests": _role_request,
    "origins": _origin,
    "origin_parts": _origin_part,
    "agents": _agent,
    "placements": _placement,
}
