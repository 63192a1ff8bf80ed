"""Origins: names that are bound to a URL."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import LevelOrWord
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.decoding import read_key, sent_as
from tracker_raft.client.references import check_prefix
from tracker_raft.origins.protocol.operations import (
    READERS,
    BindOrigin,
    Origins,
    UnbindOrigin,
    check_url,
)
from tracker_raft.protocol.fields import check_name, content_bytes
from tracker_raft.protocol.meta import NO_META, Meta, checked_meta, given_meta, meta_text
from tracker_raft.support.arguments import (
    Duration,
    Rate,
    checked_methods,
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


@checked_methods
class OriginCalls(BaseClient):
    """The calls that bind names to origins."""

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
        yield from read_origins(self, prefix, level, deadline_s)


def read_origins(
    client: BaseClient, prefix: str, level: LevelOrWord | None, deadline_s: Duration | None
) -> Iterator[OriginState]:
    check_prefix(prefix)
    call = partial(client.call, level=level, deadline_s=deadline_s)
    make = partial(Origins, prefix, limit=PAGE)
    for _, page in pages(call, make, "origins", OriginState, lambda one: (one.name,)):
        yield from page
