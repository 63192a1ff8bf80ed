"""Origins: names that are bound to a URL, and the peers that read the files there together."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from tracker_raft.client.calls.arguments import LevelOrWord
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.decoding import decode, decode_key, read_key, read_reply, sent_as
from tracker_raft.client.references import check_prefix
from tracker_raft.client.transport.call import Reply
from tracker_raft.origins.protocol.hashed_files import hashed_name
from tracker_raft.origins.protocol.operations import (
    READERS,
    BindHash,
    BindOrigin,
    ClaimPart,
    DescribeOrigin,
    Origins,
    ReadOrigin,
    ReleasePart,
    ReportPart,
    UnbindOrigin,
    check_url,
)
from tracker_raft.protocol.fields import CONTENT_ID_BYTES, check_int, check_name, content_bytes
from tracker_raft.protocol.meta import NO_META, Meta, checked_meta, given_meta, meta_text
from tracker_raft.support.arguments import (
    Duration,
    Rate,
    Size,
    in_bytes,
    in_bytes_s,
)
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.values import digest_of

PAGE = 500


def _url_or_empty(value: object) -> str:
    return "" if value == "" else check_url(value)


@dataclass(frozen=True, slots=True)
class OriginState(AsJson):
    """A name that has an origin and is not published yet.

    Attributes:
        name: The name that has the origin.
        url: The URL of the origin.
        sha256: The expected SHA-256 of the file at the origin. It is empty if not known.
        reason: Why the last peer could not read the origin. It is empty if there was no failure.
        draft: The provisional content id under which peers exchange the origin's pieces. It is
            empty until somebody has read something.
        readers: How many parts all peers together may read from the origin at a time.
        bytes_s: The limit on the rate at which all peers together read the origin, in bytes per
            second. 0 means no limit.
        manifest_bytes: The size of the draft's manifest, in bytes. It is 0 until there is a draft.
        size: The total bytes of all files at the origin.
        pieces: The number of pieces in all files at the origin. It is 0 until there is a draft.
        part_pieces: The number of pieces in each part except the last. A part is what one peer
            claims to read.
        in_order: Whether the origin serves no byte ranges, so that one peer reads all of it.
        known: The number of pieces that were read from the origin so far.
        meta: The metadata that the version gets.
    """

    name: str = field(metadata=sent_as(read=check_name))
    url: str = field(metadata=sent_as(read=_url_or_empty))
    sha256: bytes
    reason: str
    draft: bytes
    readers: int
    bytes_s: int
    manifest_bytes: int
    size: int
    pieces: int
    part_pieces: int
    in_order: bool
    known: int
    meta: Mapping[str, str] = field(default=NO_META, metadata=sent_as(read=checked_meta))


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


class OriginCalls:
    """The methods of :class:`~tracker_raft.TrackerClient` for origins."""

    call: Callable[..., Reply]

    def bind_origin(
        self,
        name: str,
        url: str,
        *,
        sha256: str | bytes | None = None,
        readers: int = READERS,
        bytes_s: Rate = 0,
        meta: Meta | None = None,
        deadline_s: Duration | None = None,
    ) -> bool:
        """Record a URL as the origin of a name.

        The first peers that fetch the name read each byte once from the origin, and publish the
        version.

        Args:
            name: The name, without a tag or version.
            url: The URL of a file or directory, or ``oci://REGISTRY/REPO@sha256:HEX``. The first
                reader resolves a tag there; :func:`peer.publish_artifact` pins it at once.
            sha256: The expected hash of the file, as hexadecimal text or bytes. None checks none.
            readers: How many parts all peers together read at a time.
            bytes_s: The rate limit of all those reads together. 0 sets no limit.
            meta: The metadata that the version gets, as in :meth:`publish`.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            True, or False if the name already had this origin.

        Raises:
            BadRequest: An argument is invalid, or the URL contains credentials.
            Conflict: The name is published, or has another origin.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> is_new = client.bind_origin("data/a", "s3://bucket/a/", bytes_s="200M")
        """
        sha256 = digest_of(sha256) if isinstance(sha256, str) else sha256
        digest = b"" if sha256 is None else content_bytes(sha256)
        text = meta_text(given_meta(meta))
        operation = BindOrigin(name, url, digest, readers, in_bytes_s(bytes_s), text)
        operation.check_request()  # credentials are not even sent
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "created", bool)

    def unbind_origin(self, name: str, *, deadline_s: Duration | None = None) -> None:
        """Forget the origin of a name that is not published. Raises :class:`NotFound`."""
        self.call(UnbindOrigin(name), deadline_s=deadline_s)

    def origins(
        self,
        prefix: str = "",
        *,
        level: LevelOrWord | None = None,
        deadline_s: Duration | None = None,
    ) -> Iterator[OriginState]:
        """Iterate over the names that have an origin and are not published yet. ``deadline_s``
        applies to each page."""
        check_prefix(prefix)
        call = partial(self.call, level=level, deadline_s=deadline_s)
        make = partial(Origins, prefix, limit=PAGE)
        for _, page in pages(call, make, "origins", OriginState, lambda one: (one.name,)):
            yield from page

    # -- for peers --------------------------------------------------------------------------------

    def bind_hash(self, digest: bytes, size: Size, *, deadline_s: Duration | None = None) -> str:
        """Record the origin of a file that peers know by its hash, and return its name. A reader
        may do that."""
        size = in_bytes(size)
        self.call(BindHash(digest, size), deadline_s=deadline_s)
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
        reply = self.call(operation, level=level, deadline_s=deadline_s)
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
        reply = self.call(operation, deadline_s=deadline_s)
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
        self.call(operation, deadline_s=deadline_s)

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
        reply = self.call(operation, deadline_s=deadline_s)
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
        self.call(operation, deadline_s=deadline_s)


def _claim_of(body: dict[str, Any]) -> PartClaim | None:
    return decode(PartClaim, body) if decode_key(body, "fence", int) else None
