"""One target for each decoder: bytes in, and only what it documents may be raised.

Rules
-----
* A target raises nothing but its :attr:`Target.refusals`; anything else is a find. What a decoder
  accepted is used as the product would use it, so that a bad value is found where it was let in.
* Where bytes carry a checksum, the target seals what it is given: an attacker computes checksums
  too, and without it nothing behind them would be reached.
* :attr:`Target.seeds` are made by the product's own encoders, so they follow it.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import shutil
import struct
import tempfile
import zlib
from collections.abc import Callable, Iterator
from copy import replace
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import msgpack
import msgspec

from peer.content import comparing, difference, editing, manifest
from peer.content.pieces import PieceMap
from peer.files.source import hash_cache
from peer.transfer.delta import matching, outline, parts, xor_patch
from peer.transfer.protocol import messages
from tests.drivers.journal_driver import Memory
from tests.drivers.replica_driver import Node
from tracker_raft import errors
from tracker_raft.admin.backup.restore import read_backup
from tracker_raft.cluster.state import Layout, ProcessMark
from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.errors import BadRequest, Damaged, LocalError, P2PError, Refused, Unsupported
from tracker_raft.machine.snapshot import blocks as snapshot_format
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import log_view, wire
from tracker_raft.protocol.access import AddToken
from tracker_raft.protocol.backup_format import BackupHead
from tracker_raft.protocol.batches import PublishMany
from tracker_raft.protocol.changes import Change
from tracker_raft.protocol.entries import pack_entry, pack_operation, unpack_entry, unpack_operation
from tracker_raft.protocol.fields import (
    check_name,
    check_tag,
    parse_content_hex,
    split_reference,
    split_version,
)
from tracker_raft.protocol.files import Publish, publish_row
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.operation_list import BY_NAME, parse
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.raft.engine import filters
from tracker_raft.raft.log import head as journal_head
from tracker_raft.raft.log import records
from tracker_raft.raft.log.head import Head
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.log.segments import Identity, Segment
from tracker_raft.raft.membership import configuration
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.known_identities import KnownIdentities
from tracker_raft.raft.membership.stored_history import StoredHistory
from tracker_raft.raft.proposals import forwarding
from tracker_raft.raft.snapshot import file as snapshots
from tracker_raft.raft.startup.verify import verify

CLUSTER, NODE, BIRTH = "c", "n1", "birth"
IDENTITY = Identity(CLUSTER, NODE, BIRTH)
_SEGMENT = Segment(1).name
CONTENT = b"c" * 32
FRAME_BYTES_MAX = 64 * 1024
FIELDS: dict[str, Any] = {
    "name": "a/b",
    "content": CONTENT,
    "size": 1,
    "manifest_bytes": 1,
    "piece_bytes": 16384,
    "names": ["a/1", "a/2"],
    "contents": CONTENT * 2,
    "sizes": [1, 1],
    "tag": "t",
    "version": 1,
    "peer": "p",
    "address": "127.0.0.1:1",
    "lease_ms": 10_000,
    "index": 1,
    "sha256": CONTENT,
    "offset": 0,
    "target": 1,
    "node": "n9",
    "birth": "b",
    "raft": "127.0.0.1:1",
    "endpoint": "127.0.0.1:2",
    "peers": ["p"],
    "token": bytes(16),
    "role": "reader",
    "key": CONTENT.hex(),
    "secret": bytes(20),
    "request": b"request",
}
"""A right value for each field of any operation."""


@dataclass(frozen=True, slots=True)
class Target:
    """A decoder under fuzz."""

    name: str
    run: Callable[[bytes], object]
    refusals: tuple[type[BaseException], ...]
    seeds: Callable[[], list[bytes]]


TARGETS: dict[str, Target] = {}


def target(
    *refusals: type[BaseException], seeds: Callable[[], list[bytes]]
) -> Callable[[Callable[[bytes], object]], Callable[[bytes], object]]:
    """Register a function as the target of its name."""

    def register(run: Callable[[bytes], object]) -> Callable[[bytes], object]:
        name = run.__name__
        TARGETS[name] = Target(name, run, refusals, cache(seeds))
        return run

    return register


def packed(*values: Any) -> list[bytes]:
    return [msgpack.packb(value) for value in values]


def request(word: str, cls: type[Operation]) -> dict[str, Any]:
    """A right request of this operation."""
    message: dict[str, Any] = {"id": 1, "op": word, "session": 1, "seq": 1, "low": 1}
    for spec in msgspec.structs.fields(cls):
        if spec.name in FIELDS:
            message[spec.name] = FIELDS[spec.name]
    if word == "publish_many":
        message |= {"manifest_bytes": [1, 1], "piece_bytes": [16384, 16384]}
    if word in ("add_token", "remove_token"):
        message["token"] = CONTENT
    if word in ("add_token", "enroll"):
        message["name"] = "ann"
    return message


def requests() -> list[dict[str, Any]]:
    return [request(word, cls) for word, cls in BY_NAME.items()]


def plain(value: Any) -> Any:
    """A msgpack value, or nothing that a target could use."""
    try:
        return msgpack.unpackb(value, strict_map_key=False)
    except Exception:  # noqa: BLE001 the input of a sealing target is ours, not the decoder's
        return None


# -- what comes over connections ------------------------------------------------------------------


def _frames() -> list[bytes]:
    return [wire.encode(one, FRAME_BYTES_MAX) for one in requests()[:4]] + [b"\0\0\0\x01\x80" * 3]


@target(BadRequest, seeds=_frames)
def frames(data: bytes) -> None:
    """The stream of a connection: whole, and byte by byte with the same outcome."""
    whole, chopped = wire.FrameDecoder(FRAME_BYTES_MAX), wire.FrameDecoder(FRAME_BYTES_MAX)
    if data:
        wire.FrameDecoder(FRAME_BYTES_MAX).whole(memoryview(data))
    at_once, one_by_one = (
        _fed(whole, [data]),
        _fed(chopped, [data[i : i + 7] for i in range(0, len(data), 7)]),
    )
    if repr(at_once) != repr(one_by_one):  # by text: a NaN is no NaN
        raise AssertionError(f"{at_once!r} at once, {one_by_one!r} in parts")
    repr(wire.elide(at_once))


def _fed(decoder: wire.FrameDecoder, chunks: list[bytes]) -> list[Any]:
    found: list[Any] = []
    try:
        for chunk in chunks:
            found.extend(decoder.feed(chunk))
    except BadRequest as error:
        found.append(type(error).__name__)
    return found


@target(Refused, seeds=lambda: packed(*requests()))
def operation(data: bytes) -> None:
    """A request of a client."""
    message = wire.decode_body(data)
    with contextlib.suppress(BadRequest):
        publish_row(message)
    parsed = parse(message)
    msgpack.packb(parsed.to_wire())


def _rows() -> list[bytes]:
    bodies = [
        {k: v for k, v in one.items() if k not in ("id", "session", "seq", "low")}
        for one in requests()
    ]
    return [pack_operation(1, 1, 1, body) for body in bodies]


@target(Refused, seeds=_rows)
def forwarded(data: bytes) -> None:
    """An operation that another tracker forwards."""
    forwarding.check_forwarded(data)
    unpack_operation(data)


def _raft_messages() -> list[bytes]:
    entries = [[b"\x00x", 3, 2], [b"\x01", 4, 2]]
    append = {"type": "append_entries", "term": 2, "commit_index": 2, "prevLogIdx": 2,
              "prevLogTerm": 1, "entries": entries}  # fmt: skip
    return packed(
        append,
        {"type": "append_entries", "term": 2, "commit_index": 2},
        {"type": "next_node_idx", "term": 2, "next_node_idx": 3, "reset": False, "success": True},
        {"type": "request_vote", "term": 2, "last_log_index": 2, "last_log_term": 1},
        {"type": "response_vote", "term": 2},
        {"type": "timeout_now", "term": 2},
    )


class _Log:
    last_index = 3

    def term_at(self, index: int) -> int | None:
        return {1: 0, 2: 1, 3: 2}.get(index)


@target(BadRequest, seeds=_raft_messages)
def raft(data: bytes) -> None:
    """A Raft message of a member, up to the engine: it may be dropped, never raise."""
    message = wire.decode_body(data)
    if not filters.is_raft(message):
        return
    verdict = filters.incoming(message, filters.Situation(2, 2, 2, _Log()))
    if verdict.deliver is not None and not isinstance(verdict.deliver["term"], int):
        raise AssertionError(f"delivered {verdict.deliver!r}")


def _hellos() -> list[bytes]:
    me = NodeHello("n2", "boot", "127.0.0.1:1", "b", ("n1", "n2"), raft="127.0.0.1:2")
    stating = replace(me, history=History("mark", True, (("n1", "digest"),), ("n1", "n2")))
    return packed(me.to_wire(CLUSTER), stating.to_wire(CLUSTER))


@target(BadRequest, seeds=_hellos)
def hello(data: bytes) -> None:
    """The first frame of a tracker's link."""
    found = NodeHello.from_wire(wire.decode_body(data), CLUSTER)
    msgpack.packb(found.to_wire(CLUSTER))


def _members() -> list[bytes]:
    members = configuration.bootstrap_configuration([("n1", "127.0.0.1:1"), ("n2", "127.0.0.1:2")])
    members = members.with_learner("n3", "b", "127.0.0.1:3", "127.0.0.1:4").without("n1")
    return [members.command()[1:]]


@target(BadRequest, seeds=_members)
def members_entry(data: bytes) -> None:
    """An entry of the log that says who the members are; and the log as it is shown."""
    log_view.tail([(configuration.KIND + data, 1, 1), (b"\x00" + data, 2, 1)], 10, 1)
    found = configuration.read_command(configuration.KIND + data)
    found.command()
    found.is_retired("n1", "b", founding=True)


def _transfers() -> list[bytes]:
    return packed(
        {"type": "snapshot_offer", "term": 1, "index": 3, "entry_term": 1, "bytes": 99,
         "sha256": CONTENT},
        [5, [0, 1], [b"x", {"ok": {}}]],
    )  # fmt: skip


@target(KeyError, TypeError, ValueError, BadRequest, seeds=_transfers)
def between_trackers(data: bytes) -> None:
    """What trackers tell each other besides Raft: offers of snapshots, replies from the log."""
    value = wire.decode(data)
    if type(value) is dict:
        snapshots.parse_offer(value)
    elif type(value) is tuple and len(value) == 3:
        forwarding.check_run(*value)


def _peer_messages() -> list[bytes]:
    return packed(
        {"op": "hello", "id": 0, "protocol": 1, "peer": "a", "features": [*messages.FEATURES]},
        {"op": "invited", "id": 1, "token": bytes(16)},
        {"op": "ticket", "id": 0, "content": CONTENT, "ticket": bytes(104)},
        {"op": "request", "id": 7, "content": CONTENT, "first": 40, "count": 4},
        {"op": "have", "id": 8, "content": CONTENT, "follow": True, "address": "10.0.0.7:1"},
        {"op": "manifest", "id": 8, "content": CONTENT},
        {"op": "manifest", "id": 8, "content": CONTENT, "bases": [[CONTENT, bytes(16)]]},
        {"op": "outline", "id": 7, "content": CONTENT, "first": 40, "count": 4},
        {"op": "delta", "id": 7, "content": CONTENT, "first": 4, "count": 1, "parts": [bytes(16)]},
        {"op": "cancel", "id": 0, "requests": [1, 2]},
        {"news": [[40, 4], [99, 1]], "content": CONTENT},
        {"id": 7, "ok": {"bytes": 5, "others": [["p", "h:1", "z"]]}},
        {"id": 7, "error": "not_found", "message": "m", "retry_after_ms": 5},
    )


@target(P2PError, seeds=_peer_messages)
def peer_message(data: bytes) -> None:
    """What one peer says to another, asked or answering."""
    message = wire.decode_body(data)
    if "op" in message:
        number, asked = messages.parse(message)
        messages.encode_request(number, asked)
    elif "news" in message:
        messages.parse_new_pieces(message, CONTENT)
    else:
        result = messages.parse_reply(7, message)
        messages.encode_exchange(messages.parse_exchange(result.get("others")))


_BASE = hashlib.shake_128(b"base").digest(6000)
_PIECE = _BASE[3000:] + b"new" + _BASE[:3000]


def _read_base(offset: int, length: int) -> bytes:
    assert offset >= 0 and length >= 0
    return _BASE[offset : offset + length]


@target(BadRequest, seeds=lambda: [outline.encode_outline(memoryview(_PIECE), 1024)])
def delta_outline(data: bytes) -> None:
    """The outline of a piece, and the request that is made of it."""
    [chunks] = outline.decode_outlines(data, list(PieceMap([len(_PIECE)], 16384).spans(0, 1)))
    index = matching.AnchorIndex(_read_base, len(_BASE), 1024)
    while index.grow():
        pass
    plan = matching.plan_piece(chunks, _read_base, index, [0, -5])
    assert parts.bytes_of([*plan.here, *plan.lacking]) == len(_PIECE)
    parts.encode_parts(plan.lacking)


def _parts() -> list[bytes]:
    return [parts.encode_parts([parts.Part(0, 3000, 3000), parts.Part(3003, 9, parts.NOWHERE)])]


@target(BadRequest, seeds=_parts)
def delta_parts(data: bytes) -> None:
    """The parts that a peer asks for, and the patch that it gets."""
    asked = parts.decode_parts(data, len(_PIECE))
    joined = b"".join(_PIECE[one.offset : one.offset + one.length] for one in asked)
    assert len(joined) == parts.bytes_of(asked)
    if reference := parts.reference_of(asked, _read_base):
        patch = parts.make_patch(joined, reference)
        assert parts.apply_patch(patch, reference, len(joined)) == joined


@target(seeds=lambda: [parts.make_patch(_PIECE, _BASE)])
def delta_patch(data: bytes) -> None:
    """A patch that a peer sent."""
    found = parts.apply_patch(data, _BASE, len(_PIECE))
    assert found is None or len(found) == len(_PIECE)


@target(seeds=lambda: [xor_patch.make_xor_patch(b"changed" + _PIECE[7:], _PIECE)])
def delta_xor_patch(data: bytes) -> None:
    """An XOR patch that a peer sent."""
    piece = bytearray(_PIECE)
    xor_patch.patch_in_place(data, memoryview(piece))
    assert len(piece) == len(_PIECE)


def _replies() -> list[bytes]:
    file = FileRecord("a", 1, CONTENT, 1, 1, 16384, tags=(("t", 1),))
    change = Change(5, 0, "published", file, 1, 0, "t", (1, 2))
    return packed(
        {"file": file.to_wire()},
        {"peer": PeerRecord("p", "h:1", True, "z").to_wire()},
        {"change": change.to_wire()},
        *(error("text", retry_after_s=1.0).to_wire() for error in errors.BY_CODE.values()
          if error is not errors.Compacted),
    )  # fmt: skip


@target(BadRequest, seeds=_replies)
def reply(data: bytes) -> None:
    """What a tracker answers, read by a client."""
    message = wire.decode_body(data)
    for key, read in (
        ("file", FileRecord.from_wire),
        ("peer", PeerRecord.from_wire),
        ("change", Change.from_wire),
    ):
        if type(message.get(key)) is dict:
            msgpack.packb(read(message[key]).to_wire())  # type: ignore[operator]
    if "error" in message:
        errors.from_wire(message).to_wire()


def _texts() -> list[bytes]:
    return [
        text.encode()
        for text in (
            "a/b",
            "a@v3",
            "a@stable",
            "127.0.0.1:7000",
            "[::1]:7",
            "n1=127.0.0.1:7000",
            "t",
            "é\u200b\u202e",
            "c" * 64,
        )
    ]


@target(BadRequest, seeds=_texts)
def text(data: bytes) -> None:
    """Names, references, tags, addresses, members."""
    value = data.decode("utf-8", "surrogateescape")
    for read in (
        split_reference,
        split_version,
        check_name,
        check_tag,
        Member.parse,
    ):
        with contextlib.suppress(BadRequest):
            read(value)
    parse_content_hex(value)
    address = Address.parse(value)
    if Address.parse(str(address)) != address:
        raise AssertionError(f"{address!r} is not read back from {str(address)!r}")


# -- contents -------------------------------------------------------------------------------------


def _manifests() -> list[bytes]:
    tree = {
        "format": 1,
        "kind": "tree",
        "piece_bytes": 16384,
        "files": [["a", 1, False, CONTENT], ["d/b", 0, True, b""]],
        "directories": ["e"],
        "links": [["l", "a"]],
    }
    file = {**tree, "kind": "file", "files": [["", 1, False, CONTENT]], "directories": [],
            "links": []}  # fmt: skip
    return packed(tree, file)


@target(BadRequest, seeds=_manifests)
def manifest_of_content(data: bytes) -> None:
    """A manifest that a peer sent."""
    found = manifest.decode(data)
    if found.encode() != data:
        raise AssertionError("a manifest that is not canonical was accepted")
    sum(1 for _ in manifest.parents_of(entry.path for entry in found.files))
    found.pieces.pieces_of(0) if found.files else None


@cache
def _base() -> manifest.Manifest:
    return manifest.decode(_manifests()[0])


def _differences() -> list[bytes]:
    first = _base().files[0]
    files = [replace(first, path="x/a"), manifest.FileEntry("y", 16385, True, CONTENT + bytes(32))]
    new = editing.edited(_base(), files, ["a"], ["f"], [manifest.Symlink("m", "y")])
    return [comparing.difference(_base(), new)]


@target(BadRequest, seeds=_differences)
def difference_of_manifests(data: bytes) -> None:
    """The difference from an older manifest that a peer sent."""
    found = difference.applied(_base(), data, 10_000)
    if manifest.decode(found.encode()) != found:
        raise AssertionError("a difference has made an invalid manifest")


# -- what lies on disk ----------------------------------------------------------------------------


@target(seeds=lambda: [pack_entry(5, _rows()), pack_entry(5, [])])
def entry(data: bytes) -> None:
    """An entry of the log: applied by every tracker, so it never raises and never differs."""
    first, second = _machine(), _machine()
    applied = first.apply(first.applied + 1, data)
    second.apply(second.applied + 1, data)
    if first.state_hash != second.state_hash:
        raise AssertionError("two machines differ after one entry")
    msgpack.packb(list(applied.replies))
    with contextlib.suppress(BadRequest, Unsupported):
        unpack_entry(data)


@cache
def _snapshot_bytes() -> bytes:
    machine = TrackerMachine()
    machine.apply(1, pack_entry(1, [pack_operation(0, 0, 0, {"op": "open_session"})]))
    machine.apply(
        2, pack_entry(1, [pack_operation(0, 0, 0, {"op": "raise_version", "version": 3})])
    )
    join = {"op": "join", "peer": "p", "address": "h:1", "content": CONTENT, "lease_ms": 10_000}
    bodies = [request("publish", Publish), request("publish_many", PublishMany),
              {"op": "tag", "name": "a/b", "tag": "t", "version": 1}, join,
              {"op": "set_retention", "versions_kept": 4}, request("add_token", AddToken),
              {"op": "revoke", "key": CONTENT.hex()}]  # fmt: skip
    for number, body in enumerate(bodies, 1):
        row = {k: v for k, v in body.items() if k not in ("id", "session", "seq", "low")}
        machine.apply(2 + number, pack_entry(2, [pack_operation(1, number, number, row)]))
    return b"".join(machine.snapshot())


def _machine() -> TrackerMachine:
    return TrackerMachine.restore([_snapshot_bytes()])


def _blocks() -> list[bytes]:
    rows = [[kind, body] for kind, body in snapshot_format.Reader().feed(_snapshot_bytes())]
    for row in rows:
        if row[0] == "end":
            row[1] = {"state_hash": None}
    return packed(rows)


@target(Damaged, Unsupported, seeds=_blocks)
def snapshot(data: bytes) -> None:
    """The blocks of a snapshot, sealed: what loads is a machine that works."""
    rows = plain(data)
    if type(rows) is not list:
        return
    writer, restoring = snapshot_format.Writer(), TrackerMachine.loader()
    for row in rows:
        if type(row) is not list or len(row) != 2 or type(row[0]) is not str:
            return
        kind, body = row
        try:
            kind.encode()
        except UnicodeEncodeError:
            return
        if kind == "end" and body == {"state_hash": None}:
            body = {"state_hash": restoring._machine.state_hash}
        restoring.feed(writer._sealed(kind, msgpack.packb(body)))
    machine = restoring.finish()
    _use(machine)


def _use(machine: TrackerMachine) -> None:
    """Everything that a tracker does with a machine that it loaded."""
    later = machine.time_ms + 1
    machine.apply(machine.applied + 1, pack_entry(min(later, 2**63 - 1), _rows()))
    machine.counts()
    copy = TrackerMachine.restore(list(machine.snapshot()))
    if copy.state_hash != machine.state_hash:
        raise AssertionError("a machine and its own snapshot differ")


@target(Damaged, Unsupported, seeds=lambda: [_snapshot_bytes()])
def snapshot_bytes(data: bytes) -> None:
    """A snapshot as it lies there, unsealed."""
    TrackerMachine.restore([data])


def _file(cluster: str = CLUSTER) -> bytes:
    machine = _machine()
    body = snapshots.head(cluster, machine.applied, 1) + _snapshot_bytes()
    return body + hashlib.sha256(body).digest()


@target(Damaged, Unsupported, LocalError, seeds=lambda: [_file()[:-32]])
def snapshot_file(data: bytes) -> None:
    """The file ``snapshot``, with the right hash at its end; loaded, and received in parts."""
    file = data + hashlib.sha256(data).digest()
    storage = Memory({snapshots.NAME: file})
    with contextlib.suppress(Damaged, Unsupported, LocalError):
        snapshots.cluster_of(storage)
    loaded = snapshots.load(storage, CLUSTER)
    if loaded is not None:
        incoming = snapshots.IncomingSnapshot(CLUSTER, loaded[0])
        for start in range(0, len(file), 1000):
            incoming.feed(file[start : start + 1000])
        incoming.finish()


def _backups() -> list[bytes]:
    file = _file()
    head = BackupHead(CLUSTER, NODE, "now", _machine().applied, 1, len(file))
    return [head.pack() + file]


@target(Damaged, Unsupported, LocalError, seeds=_backups)
def backup(data: bytes) -> None:
    """A backup that somebody sent, with the right hash at its end."""
    path = Path(_folder()) / "backup"
    path.write_bytes(data + hashlib.sha256(data).digest())
    read_backup(path)


def _journal_rows() -> list[bytes]:
    storage = Memory({})
    journal = SegmentJournal(storage, IDENTITY, segment_bytes=4096)
    journal.add(b"\x01", 1, 0)
    journal.setCurrentTerm(1, "n1")
    journal.add(b"\x00" + pack_entry(1, _rows()[:2]), 2, 1)
    journal.sync()
    journal.deleteEntriesFrom(1)
    journal.setCurrentTerm(2, None)
    journal.restart_at(9, 2)
    journal.add(b"\x00x", 10, 2)
    journal.sync()
    name = _SEGMENT
    found = records.scan(memoryview(storage.read(name)), 1)
    rows = [[row.kind, bytes(row.body), row.last] for _, row in found.records]
    return packed(rows, rows[:1], rows[:4])


@target(Damaged, Unsupported, LocalError, seeds=_journal_rows)
def journal(data: bytes) -> None:
    """A segment of the journal whose records have right checksums, whatever they say."""
    rows = plain(data)
    if type(rows) is not list:
        return
    out, chain, batch = bytearray(), 0, 1
    for row in rows:
        match row:
            case [int(kind), bytes(body), bool(last)]:
                flags = (kind & 0x7F) | (0x80 if last else 0)
                payload = struct.pack(">BI", flags, batch) + body
                chain = zlib.crc32(payload, chain)
                out += struct.pack(">II", len(payload), chain) + payload
                batch += last
            case _:
                return
    _open_journal(bytes(out) + bytes(64))


def _open_journal(segment: bytes) -> None:
    storage = Memory({_SEGMENT: segment})
    journal_head.prepare(storage, Head(BIRTH, 1, len(segment)))
    journal_head.put_in_place(storage)
    verify(storage)
    opened = SegmentJournal(storage, IDENTITY, segment_bytes=4096)
    last = opened.last_index
    opened.setCurrentTerm(2**40, None)
    opened.add(b"\x00after", last + 1, 2**40)
    opened.sync()
    again = SegmentJournal(storage, IDENTITY, segment_bytes=4096)
    if again[:] != opened[:] or again.getCurrentTerm() != 2**40:
        raise AssertionError("a journal that was opened and written is not read back")


def _segments() -> list[bytes]:
    storage = Memory({})
    made = SegmentJournal(storage, IDENTITY, segment_bytes=512)
    made.setCurrentTerm(1, "n1")
    made.add(b"\x00one", 1, 1)
    made.sync()
    made.add(b"\x00two", 2, 1)
    made.sync()
    return [storage.read(_SEGMENT)]


@target(Damaged, Unsupported, LocalError, seeds=_segments)
def segment(data: bytes) -> None:
    """A segment of the journal as it lies there."""
    _open_journal(data)


def _known() -> list[bytes]:
    return packed({"format": 1, "births": {"n2": "b"}, "founding": ["n1=h:1", "n2=h:2"]})


@target(Damaged, Unsupported, LocalError, seeds=_known)
def known_members(data: bytes) -> None:
    """The file of the members that were met, with its right checksum."""
    known = KnownIdentities(Memory({"members": struct.pack(">I", zlib.crc32(data)) + data}))
    with contextlib.suppress(BadRequest):
        known.check("n2", "b")


def _histories() -> list[bytes]:
    return packed({"format": 1, "birth": "b", "mark": "mark", "role": "alone"})


@target(Damaged, Unsupported, seeds=_histories)
def stored_history(data: bytes) -> None:
    """The file with the mark of a directory's history, with its right checksum."""
    StoredHistory(Memory({"members.history": struct.pack(">I", zlib.crc32(data)) + data}), "b")


@target(
    ValueError,
    msgpack.exceptions.UnpackException,
    seeds=lambda: packed({"top": b"/t", "files": {"a": bytes(40) + CONTENT}}),
)
def hashes(data: bytes) -> None:
    """Remembered hashes, with their right checksum."""
    whole = hash_cache.HEADER + hashlib.sha256(data).digest() + data
    found = hash_cache.Remembered(hash_cache._decode(whole, "/t"), 16384, 0)
    found.find("a", bytes(40))


def _layouts() -> list[bytes]:
    nodes = [{"id": "n1", "endpoint": "127.0.0.1:1", "raft": "127.0.0.1:2"}]
    layout = {"format": 1, "cluster": "c", "created": "", "nodes": nodes}
    return [json.dumps(layout).encode(), json.dumps({"pid": 1, "born": "x"}).encode()]


@target(Damaged, Unsupported, LocalError, seeds=_layouts)
def cluster_files(data: bytes) -> None:
    """``cluster.json`` and the files of processes."""
    folder = Path(_folder())
    for name in ("cluster.json", "n1.pid"):
        (folder / name).write_bytes(data)
    mark = ProcessMark.load(folder / "n1.pid")
    if mark is not None:
        mark.process()
    Layout.load(folder)


@cache
def _folder() -> str:
    return _holder().name


@cache
def _holder() -> tempfile.TemporaryDirectory[str]:
    return tempfile.TemporaryDirectory(prefix="p2p-fuzz-")


# -- a whole replica ------------------------------------------------------------------------------


class _Replica:
    """A member of three whose links are not there: what another member would send is handed in."""

    AFTER = 100
    """Inputs; then another one is made, so that terms do not run out."""
    EXPECTED = ("hash", "the leader of term", "newer version", "cannot know")
    """What a member may stop another one with: the written list of ``docs/safety.md``."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()
        self.inputs = 0
        folder = tempfile.mkdtemp(dir=_folder())
        members = tuple(Member(f"n{n}", Address("127.0.0.1", n)) for n in (1, 2, 3))
        here = Address("127.0.0.1", 9)
        config = NodeConfig("n1", Path(folder) / "n1", members, here, members[0].raft, here,
                            cluster="test")  # fmt: skip

        async def make() -> Node:
            return Node(config)

        self.folder = folder
        self.node = self.loop.run_until_complete(make())
        links = self.node.links
        assert callable(links.is_member)
        links.is_member = lambda node: True  # type: ignore[method-assign]

    def close(self) -> None:
        self.loop.run_until_complete(self.node.close())
        self.loop.close()
        shutil.rmtree(self.folder)


_replicas: list[_Replica] = []


def close_replica() -> None:
    """End the replica that the target ``member`` keeps between inputs, if there is one."""
    if _replicas:
        _replicas.pop().close()


def _member_messages() -> list[bytes]:
    raft_ones = [msgpack.unpackb(one) for one in _raft_messages()]
    row = pack_operation(0, 0, 0, {"op": "open_session"})
    alone = configuration.bootstrap_configuration([("n1", "h:1")]).to_wire()
    others = [
        {"type": "forward", "batch": 1, "left_ms": 50, "ops": [row]},
        {"type": "answered", "batch": 1, "runs": [[2, [0], [{"ok": {}}]]]},
        {"type": "read", "number": 1},
        {"type": "read_at", "number": 1, "index": 1},
        {"type": "probe", "term": 1, "round": 1},
        {"type": "probed", "term": 1, "round": 1},
        {"type": "pre_vote", "term": 1, "round": 1, "last_log_index": 2, "last_log_term": 1},
        {"type": "pre_voted", "term": 1, "round": 1, "granted": True},
        {"type": "alive", "term": 1},
        {"type": "term_hint", "term": 1, "led": True},
        {"type": "snapshot_offer", "term": 1, "index": 3, "entry_term": 1, "bytes": 99,
         "sha256": CONTENT},
        {"type": "snapshot_get", "sha256": CONTENT, "offset": 0},
        {"type": "snapshot_part", "sha256": CONTENT, "offset": 0, "data": b"x"},
        {"type": "members", "index": 2, "members": alone},
    ]  # fmt: skip
    append = {**raft_ones[0], "term": 1, "prevLogIdx": 1, "prevLogTerm": 0,
              "entries": [[b"\x01", 2, 1]]}  # fmt: skip
    written = [[b"\x00" + pack_entry(1, [row]), 3, 1]]
    more = {**append, "prevLogIdx": 2, "prevLogTerm": 1, "entries": written, "commit_index": 3}
    grow = [append, more]
    return packed(*([one] for one in (*raft_ones, *others)), grow, [append, *others], others)


@target(seeds=_member_messages)
def member(data: bytes) -> None:
    """Messages of a member, handed to a whole replica: they may cost a link, never the node."""
    rows = plain(data)
    if type(rows) is not list:
        return
    if not _replicas:
        _replicas.append(_Replica())
    replica = _replicas[0]
    replica.inputs += 1

    async def tell() -> None:
        for row in rows[:20]:
            try:
                message = wire.decode_body(msgpack.packb(row))
            except BadRequest:
                continue
            replica.node.replica.link_message("n2", message)
            replica.node.replica.link_read("n2")
            await asyncio.sleep(0)
        for _ in range(3):
            await asyncio.sleep(0)

    replica.loop.run_until_complete(tell())
    fatal = replica.node.fatal
    if fatal or replica.inputs >= replica.AFTER:
        close_replica()
    if fatal and not any(text in fatal[0] for text in replica.EXPECTED):
        raise AssertionError(f"a message of a member ended the node: {fatal[0]}")


def chosen(names: tuple[str, ...]) -> Iterator[Target]:
    """These, or all."""
    yield from (TARGETS[name] for name in names or sorted(TARGETS))
