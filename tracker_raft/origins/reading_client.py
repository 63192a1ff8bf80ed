"""The calls by which peers read the files at an origin together."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import LevelOrWord
from tracker_raft.client.decoding import decode, decode_key, read_reply, sent_as
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.protocol.hashed_files import hashed_name
from tracker_raft.origins.protocol.operations import (
    BindHash,
    ClaimPart,
    DescribeOrigin,
    ReadOrigin,
    ReleasePart,
    ReportPart,
)
from tracker_raft.protocol.fields import CONTENT_ID_BYTES, check_int
from tracker_raft.support.arguments import (
    Duration,
    Size,
    in_bytes,
)
from tracker_raft.support.as_json import AsJson


def _parts_of(rows: Iterable[tuple[object, bytes]]) -> tuple[tuple[int, bytes], ...]:
    parts = []
    for part, hashes in rows:
        whole = len(hashes) // CONTENT_ID_BYTES * CONTENT_ID_BYTES
        parts.append((check_int("part", part, 1, 1 << 20), bytes(hashes)[:whole]))
    return tuple(parts)


@dataclass(frozen=True, slots=True)
class OriginUpdate(AsJson):
    """The state of an origin, and the parts that changed."""

    origin: OriginState
    parts: tuple[tuple[int, bytes], ...] = field(metadata=sent_as(read=_parts_of))
    """The changed parts, each as its number and the concatenated hashes of the pieces read so
    far."""
    revision: int
    """The revision of this state. Pass it as ``after`` to get only later changes."""
    is_free: bool = field(metadata=sent_as("free"))
    """Whether a part of the origin is free for a peer to claim and read."""
    peers: int
    """The number of peers that have pieces of the origin's files."""


@dataclass(frozen=True, slots=True)
class PartClaim(AsJson):
    """One peer's right, for a limited time, to read a part of an origin's files."""

    part: int
    """The number of the claimed part. 0 is the claim to describe the origin's files."""
    fence: int
    """The number that identifies this claim in the peer's reports."""
    lease_s: float
    """How long the claim lasts without a report."""
    bytes_s: int
    """The rate at which the peer may read the part. 0 means no limit."""
    done: int = field(default=0, metadata=sent_as(required=True))
    """The number of the part's pieces that were already reported."""


class OriginClient:
    """The calls of a peer that reads origins, through ``client``."""

    def __init__(self, client: BaseClient) -> None:
        self._client = client

    def bind_hash(self, digest: bytes, size: Size, *, deadline_s: Duration | None = None) -> str:
        """Record the origin of a file that peers know by its hash, and return its name. A reader
        may do that."""
        size = in_bytes(size)
        self._client.call(BindHash(digest, size), deadline_s=deadline_s)
        return hashed_name(digest, size)

    def origin(
        self,
        name: str,
        after: int = 0,
        *,
        level: LevelOrWord | None = None,
        deadline_s: Duration | None = None,
    ) -> OriginUpdate:
        """Return the origin of a name, and the pieces that were read from it after revision
        ``after``. Raises :class:`NotFound` if the name has no origin, or is published."""
        operation = ReadOrigin(name, after)
        reply = self._client.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, OriginUpdate)

    def claim_part(
        self,
        name: str,
        peer: str,
        *,
        draft: bytes = b"",
        lost: int = 0,
        deadline_s: Duration | None = None,
    ) -> PartClaim | None:
        """Claim the next part of a name's origin for ``peer`` to read.

        Return None if no part is free now, or the files no longer match ``draft``. Without
        ``draft``, claim the task of describing the files. ``lost`` names a part to read again,
        because no peer has all of it any more.
        """
        operation = ClaimPart(name, peer, draft, lost)
        reply = self._client.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, _claim_of)

    def describe_origin(
        self,
        name: str,
        peer: str,
        fence: int,
        *,
        draft: bytes,
        manifest_bytes: Size,
        size: Size,
        pieces: int,
        part_pieces: int,
        in_order: bool = False,
        deadline_s: Duration | None = None,
    ) -> None:
        """Tell the trackers the size and layout of the files at a name's origin. ``peer`` must hold
        the claim of part 0. Raises :class:`Conflict` if that claim has ended."""
        manifest_bytes = in_bytes(manifest_bytes)
        size = in_bytes(size)
        numbers = manifest_bytes, size, pieces, part_pieces
        operation = DescribeOrigin(name, peer, fence, draft, *numbers, in_order)
        self._client.call(operation, deadline_s=deadline_s)

    def report_part(
        self,
        name: str,
        peer: str,
        claim: PartClaim,
        hashes: bytes = b"",
        *,
        deadline_s: Duration | None = None,
    ) -> PartClaim:
        """Report the hashes of the next pieces of the part, and renew the claim. Returns the claim
        for the next report. Raises :class:`Conflict` if it is over."""
        part, fence, done = claim.part, claim.fence, claim.done
        operation = ReportPart(name, peer, part, fence, done, hashes)
        reply = self._client.call(operation, deadline_s=deadline_s)
        done += len(hashes) // CONTENT_ID_BYTES
        return read_reply(operation, reply, PartClaim, part=part, fence=fence, done=done)

    def release_part(
        self,
        name: str,
        peer: str,
        claim: PartClaim,
        *,
        reason: str = "",
        changed: bool = False,
        deadline_s: Duration | None = None,
    ) -> None:
        """Give up the claim to read a part of an origin. ``reason`` says why it was not read.
        ``changed`` says that the files at the origin have changed, so that everything must be read
        anew."""
        operation = ReleasePart(name, peer, claim.part, claim.fence, reason, changed)
        self._client.call(operation, deadline_s=deadline_s)


def _claim_of(body: dict[str, Any]) -> PartClaim | None:
    return decode(PartClaim, body) if decode_key(body, "fence", int) else None
