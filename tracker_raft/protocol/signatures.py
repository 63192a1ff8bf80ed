"""Signatures of publishers: what they state, and their bytes. Pure.

A signature has the key that made it, so the record of a file is enough to verify it. The trackers
store signatures and do not verify them. There are four statements:

* a *publication*: this version of a name has this content;
* a *description*: this version of a name has this metadata;
* a *pointer*: a tag refers to this version; with an empty tag, this version is the newest one;
* a *list of publishers* of a namespace (:mod:`~tracker_raft.protocol.publishers`).

A statement is the msgpack of an array, with the shortest form of each value. It begins with its
kind, so that it cannot be taken for one of another kind. What is signed (Ed25519) is its hash.

In a batch, up to :data:`TOGETHER_MAX` statements are signed together, because signing takes ten
times as long as everything else. What is signed are their hashes, which each of them then has.

A version with metadata has one signature for three statements: its publication, its description,
and a description without the metadata. The third tells a host that metadata was signed, so nobody
can strip it unnoticed. Releases that know no descriptions verify the publication as in a batch.

Statements about a name are ordered by their time. The clock of the publisher sets it, at least 1 ms
after the newest one of that name. So a clock that is wrong does no harm.
"""

from __future__ import annotations

import hashlib
from struct import Struct
from typing import Any, Final, NamedTuple, Self

import msgpack

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief
from tracker_raft.support.as_json import json_ready

STAGED_AT_MS: Final = 1
"""The time in the signature of a staged version. A host refuses a name whose newest version is
signed earlier than one that it has seen, so a version that may never appear must be the oldest."""
SIGNED: Final = b"p2p-cluster signed 1\0"
"""The prefix of the bytes that a publisher signs. The hashes of the statements follow it."""
PUBLICATION: Final = "p2p-cluster publication 1"
DESCRIPTION: Final = "p2p-cluster description 1"
POINTER: Final = "p2p-cluster pointer 1"
PUBLISHERS: Final = "p2p-cluster publishers 1"
TIMED_FIELDS: Final = ("signature", "pointer", "signer")
"""Fields of operations that begin with the time of a signature."""
SIGNED_FIELDS: Final = (*TIMED_FIELDS, "signatures", "versions", "pointers")
"""All fields of operations that belong to signatures."""
AHEAD_MS_MAX: Final = 86_400_000
"""How far the clock of a publisher may be ahead."""

_SIGNER: Final = Struct(">Q16s32s")
_LAYOUT: Final = Struct(">Q16s32sI64s")
SIGNATURE_BYTES: Final = _LAYOUT.size
"""The length of a packed signature, 124 bytes: time in ms, cluster, key, version, and the Ed25519
signature. The hashes of its statements follow, unless there is only one."""
VALUE_BYTES: Final = 64
"""The length of the Ed25519 signature itself."""
HASH_BYTES: Final = 16
"""The length of a signed statement's hash. Nobody but the publisher could use two statements with
the same hash, so 128 bits are enough."""
TOGETHER_MAX: Final = 4
"""The most statements that one signature covers. More would cost more memory than they save
time."""
DESCRIBED: Final = 3
"""The number of statements that the signature of a version with metadata covers."""
_LENGTHS: Final = frozenset(SIGNATURE_BYTES + HASH_BYTES * n for n in range(TOGETHER_MAX + 1))
SIGNER_BYTES: Final = _SIGNER.size
"""The length of a signature's time, cluster and key, 56 bytes, which the signatures of a batch
share."""
CLUSTER_BYTES: Final = 16
_VERSION: Final = slice(SIGNER_BYTES, SIGNER_BYTES + 4)
_FIRST: Final = (1).to_bytes(4, "big")
_PUBLIC_KEY: Final = bytes.fromhex("302a300506032b6570032100")
"""The bytes that precede an Ed25519 key in its SubjectPublicKeyInfo."""


class Signature(NamedTuple):
    """A signature, or with an empty ``value`` what is about to be signed.

    Attributes:
        time_ms: The Unix time of the signature, in milliseconds, by the publisher's clock.
        cluster: The first bytes of the id of the cluster that the signature is for.
        key: The signer's public key.
        version: The number of the version that is signed, of a name or of a list of publishers.
        value: The signature itself. It is empty until the key has signed.
        hashes: The joined hashes of all statements that the signature covers, or empty if it covers
            only one.
    """

    time_ms: int
    cluster: bytes
    key: bytes
    version: int
    value: bytes = b""
    hashes: bytes = b""

    @classmethod
    def parse(cls, data: bytes) -> Self:
        """Decode a packed signature without verifying it. Raises :class:`BadRequest`."""
        check_signature("signature", data)
        return cls(*_LAYOUT.unpack_from(data))._replace(hashes=data[SIGNATURE_BYTES:])

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as data that ``json.dumps`` takes. Bytes become hexadecimal digits."""
        return {name: json_ready(value) for name, value in self._asdict().items()}

    def packed(self) -> bytes:
        return _LAYOUT.pack(*self[:-1]) + self.hashes

    @property
    def shared(self) -> bytes:
        """The packed time, cluster and key, which the signatures of a batch have in common."""
        return _SIGNER.pack(self.time_ms, self.cluster, self.key)

    def signed(self, statement: bytes) -> bytes:
        """Return the bytes that ``value`` must sign, or empty bytes if this signature does not
        cover ``statement``."""
        own = hash_of(statement)
        starts = range(0, len(self.hashes), HASH_BYTES)
        covered = [self.hashes[start : start + HASH_BYTES] for start in starts]
        return SIGNED + (self.hashes or own) if own in (covered or [own]) else b""

    @property
    def signer(self) -> str:
        """The id of the key that signed."""
        return key_id(self.key)

    def publication(
        self, name: str, content: bytes, size: int, manifest_bytes: int, piece_bytes: int
    ) -> bytes:
        """The statement that this version of ``name`` has ``content``."""
        numbers = size, manifest_bytes, piece_bytes
        return self._statement(PUBLICATION, name, bytes(content), *numbers)

    def description(self, name: str, meta: str | None) -> bytes:
        """The statement that this version of ``name`` has the metadata in the text ``meta``. With
        None, it states only that the metadata is signed."""
        return self._statement(DESCRIPTION, name, meta)

    def described(self, publication: bytes, name: str, meta: str) -> bytes:
        """The hashes to sign for a version with metadata."""
        statements = publication, self.description(name, None), self.description(name, meta)
        return b"".join(map(hash_of, statements))

    def pointer(self, name: str, tag: str) -> bytes:
        """The statement that ``name@tag`` refers to this version. Without a tag: that this version
        is the newest one."""
        return self._statement(POINTER, name, tag)

    def publishers(self, namespace: str, keys: bytes) -> bytes:
        """The statement that this version of the list of ``namespace`` has these ``keys``."""
        return self._statement(PUBLISHERS, namespace, keys)

    def _statement(self, kind: str, *fields: str | bytes | int | None) -> bytes:
        data: bytes = msgpack.packb((kind, self.cluster, self.time_ms, self.version, *fields))
        return data


def key_id(key: bytes) -> str:
    """The id of a public key, as in its certificate."""
    return hashlib.sha256(_PUBLIC_KEY + key).hexdigest()


def hash_of(statement: bytes) -> bytes:
    return hashlib.blake2b(statement, digest_size=HASH_BYTES).digest()


def check_signature(what: str, value: object) -> bytes:
    if not isinstance(value, bytes) or len(value) not in _LENGTHS:
        raise BadRequest(f"{what} is {brief(value)}, expected {SIGNATURE_BYTES} bytes or more")
    return value


def time_of(data: bytes) -> int:
    """The time of a valid signature; 0 for an empty one."""
    return int.from_bytes(data[:8], "big")


def version_of(data: bytes) -> int:
    """The version that a valid signature is for."""
    return int.from_bytes(data[_VERSION], "big")


def check_time(data: bytes, now_ms: int) -> None:
    """Raise :class:`BadRequest` for a signature dated more than a day ahead. Every later signature
    must exceed its time, so one from the far future would be the name's last."""
    if time_of(data) > now_ms + AHEAD_MS_MAX:
        raise BadRequest(
            f"signed at {time_of(data)} ms, more than a day after {now_ms}; nothing was done. Set "
            f"the clock of the publisher"
        )


def are_for_first_versions(signatures: list[bytes] | tuple[bytes, ...]) -> bool:
    """Whether these are valid signatures, as far as their form goes, and each is for version 1."""
    return (
        {*map(type, signatures)} == {bytes}
        and _LENGTHS.issuperset(map(len, signatures))
        and {data[_VERSION] for data in signatures} == {_FIRST}
    )
