"""Operations on origins: a name can be bound to a URL before anybody has fetched it. Pure.

Peers then read the files there together, each byte once. The trackers say who reads which *part*,
and distribute the hashes of the pieces that were read (``docs/fleet/origins.md``).

* A part is a row of consecutive pieces. Parts are numbered from 1. Part 0 is the *description*: who
  claims it lists the files at the origin.
* The description is a *draft*: a manifest with a stand-in for each hash. Its id is the content id
  of the swarm in which peers exchange the pieces until the name is published.
* A claim is a lease with a *fence*, a number that rises with every claim. Once a part was given to
  somebody else, the earlier number is refused with ``conflict``.
"""

from __future__ import annotations

import re
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.image_names import image_url, names_a_registry
from tracker_raft.protocol.fields import (
    CONTENT_ID_BYTES,
    INTEGER_MAX,
    NAME_BYTES_MAX,
    check_bool,
    check_content,
    check_int,
    check_name,
    check_new_name,
    check_peer,
    check_text,
)
from tracker_raft.protocol.meta import check_meta_text
from tracker_raft.protocol.operation import (
    AuditRows,
    Operation,
    Reply,
    read,
    write,
)
from tracker_raft.protocol.roles import PUBLISHER, READER

URL_BYTES_MAX: Final = NAME_BYTES_MAX
READERS: Final = 8
READERS_MAX: Final = 64
"""The most parts of one origin that may be read at a time."""
PARTS_MAX: Final = 4_096
PART_PIECES_MAX: Final = 1_024
PIECES_MAX: Final = 1 << 20
REASON_BYTES_MAX: Final = 256
HASHED_BYTES_MAX: Final = 512 << 30
MARK_BYTES: Final = 16
MARKS_MAX: Final = 128
"""The most hashes that the trackers keep of the listing of one name's origin."""

_URL: Final = re.compile(r"[a-z][a-z0-9+.-]{0,31}://[!-~]+")
_SECRETS: Final = re.compile(
    r"[?&;](?:[a-z0-9-]+[-_])?"
    r"(?:signature|sig|credential|token|secret|key|apikey|accesskeyid|password|passwd|auth)=",
    re.IGNORECASE,
)


def check_url(value: object) -> str:
    """Return ``value`` if it has the form of a URL. This check also runs on the log, so it never
    changes."""
    url = check_text("url", value, URL_BYTES_MAX, empty=False)
    if not _URL.fullmatch(url):
        raise BadRequest("url: expected SCHEME://... in printable ASCII, such as https://host/file")
    return url


def check_new_url(value: object) -> str:
    """A URL that may be bound: without credentials, which everybody who sees the name would see.

    The error does not repeat the URL.
    """
    url = check_url(value)
    scheme, _, rest = url.partition("://")
    authority = rest.partition("/")[0]
    user, at, _ = authority.rpartition("@")
    # Azure writes abfs://container@account.
    is_container = scheme in ("abfs", "abfss", "az") and re.fullmatch(r"[a-z0-9$-]+", user)
    # Oracle writes oci://bucket@namespace. A namespace has no dot or port, as a registry would.
    is_bucket = scheme == "oci" and re.fullmatch(r"[\w.-]+@[\w-]+", authority)
    if (at and not is_container and not is_bucket) or _SECRETS.search(url):
        raise BadRequest(
            "the url has credentials in it, which all who see the name could read; nothing was "
            "done. Leave them out: each machine uses its own (docs/fleet/origins.md)"
        )
    if scheme == "oci+http":
        raise BadRequest("write oci:// here; oci+http:// belongs in the setting 'origins'")
    if scheme in ("oras", "docker"):
        raise BadRequest(f"write oci:// for a registry, not {scheme}://")
    if names_a_registry(url):
        image_url(url)
    return url


@write(
    "bind_origin", since=3, role=PUBLISHER, names="name", phrase="gave {name} the origin {detail}"
)
class BindOrigin(Operation, frozen=True):
    """Bind ``name`` to an origin. Nobody reads it before somebody fetches the name.

    Reply: ``{"created": bool}``, false if it was bound so already. ``conflict`` when the name is
    published, or bound to another origin.
    """

    secret_fields = ("url",)

    name: str
    url: str
    sha256: bytes = b""
    """The SHA-256 of the file at the origin, or empty if it is not known."""
    readers: int = READERS
    """The number of parts of the origin that all peers together read at a time."""
    bytes_s: int = 0
    """The highest rate at which all peers together read the origin, or 0 for no limit."""
    meta: str = ""
    """The metadata, as in ``publish``, that the version gets when a peer has read the origin and
    publishes the name."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_url(self.url)
        check_meta_text(self.meta)
        if self.sha256 != b"":
            check_content("sha256", self.sha256)
        check_int("readers", self.readers, 1, READERS_MAX)
        check_int("bytes_s", self.bytes_s, 0, INTEGER_MAX)

    def check_request(self) -> None:
        check_new_name(self.name)
        check_new_url(self.url)

    def audit(self, ok: Reply) -> AuditRows:
        if ok["created"]:
            yield 0, self.name, self.url


@write(
    "unbind_origin", since=3, role=PUBLISHER, names="name", phrase="removed the origin of {name}"
)
class UnbindOrigin(Operation, frozen=True):
    """Forget the origin of a name. Reply: ``{}``; ``not_found`` when it has none."""

    name: str

    def __post_init__(self) -> None:
        check_name(self.name)

    def audit(self, ok: Reply) -> AuditRows:
        yield 0, self.name, ""


@write("bind_hash", since=4, role=READER, names=None, phrase=None)
class BindHash(Operation, frozen=True):
    """Let peers read a file together that they know by its hash, and can check themselves.

    The name and the draft follow from the fields
    (:mod:`tracker_raft.origins.protocol.hashed_files`), so a caller can put nothing in the way of
    another file. The binding has no URL, and is never
    published: the least recently used ones make room. Reply: ``{}``; ``conflict`` when a publisher
    has bound the name.
    """

    digest: bytes
    """A SHA-256, or the id of a git blob."""
    size: int

    def __post_init__(self) -> None:
        if type(self.digest) is not bytes or len(self.digest) not in (20, 32):
            raise BadRequest("digest: expected 20 or 32 bytes")
        check_int("size", self.size, 1, HASHED_BYTES_MAX)


@write("bind_stream", since=8, role=READER, names=None, phrase=None)
class BindStream(BindHash, frozen=True):
    """Bind a file as :class:`BindHash` does, but let one peer read it in order, with one
    request."""


@write("claim_part", since=3, role=READER, names=None, phrase=None)
class ClaimPart(Operation, frozen=True):
    """Ask the trackers for a part of a name's origin that ``peer`` is to read.

    Reply: ``{"fence": int, "part": int, "done": int, "lease_ms": int, "bytes_s": int}``. ``done``:
    pieces of it that were reported before. ``bytes_s``: the share of the caller in the rate, 0
    without a limit. ``{"fence": 0}``: there is none now.
    """

    name: str
    peer: str
    draft: bytes = b""
    """The id of the origin's draft manifest that the caller knows. The caller gets a part only if
    that draft is the present one. If this is empty, it gets at most part 0, the listing of the
    files."""
    lost: int = 0
    """The number of a part to read again, because no peer has all of it any more."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_peer(self.peer)
        if self.draft != b"":
            check_content("draft", self.draft)
        check_int("lost", self.lost, 0, PARTS_MAX)


@write("describe_origin", since=3, role=READER, names=None, phrase=None)
class DescribeOrigin(Operation, frozen=True):
    """Record the draft manifest of an origin. The peer that claimed part 0 sends this after it has
    listed the files there. Reply: ``{}``."""

    name: str
    peer: str
    fence: int
    draft: bytes
    """The content id of the origin's draft manifest, which has a stand-in for each hash."""
    manifest_bytes: int
    size: int
    pieces: int
    part_pieces: int
    """The number of pieces in each part of the origin but the last."""
    in_order: bool = False
    """The origin serves no ranges, so one peer reads all parts in order."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_peer(self.peer)
        check_int("fence", self.fence, 1, INTEGER_MAX)
        check_content("draft", self.draft)
        check_int("manifest_bytes", self.manifest_bytes, 1, INTEGER_MAX)
        check_int("size", self.size, 0, INTEGER_MAX)
        check_int("pieces", self.pieces, 0, PIECES_MAX)
        check_int("part_pieces", self.part_pieces, 1, PART_PIECES_MAX)
        check_bool("in_order", self.in_order)
        if self.pieces > PARTS_MAX * self.part_pieces:
            raise BadRequest(
                f"{self.pieces} pieces in parts of {self.part_pieces}, expected {PARTS_MAX} parts "
                f"at most"
            )


@write("report_part", since=3, role=READER, names=None, phrase=None)
class ReportPart(Operation, frozen=True):
    """Report pieces that were read, and renew the claim. The last piece of a part ends it.

    Reply: ``{"lease_ms": int, "bytes_s": int}``, as for ``claim_part``.
    """

    name: str
    peer: str
    part: int
    fence: int
    done: int = 0
    """Pieces of the part that were reported before."""
    hashes: bytes = b""
    """The joined SHA-256 hashes of the newly read pieces. If it is empty, the report only renews
    the claim."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_peer(self.peer)
        check_int("part", self.part, 0, PARTS_MAX)
        check_int("fence", self.fence, 1, INTEGER_MAX)
        check_int("done", self.done, 0, PART_PIECES_MAX)
        if type(self.hashes) is not bytes or len(self.hashes) % CONTENT_ID_BYTES:
            raise BadRequest(f"hashes: expected {CONTENT_ID_BYTES} bytes for each piece")
        check_int("hashes", len(self.hashes) // CONTENT_ID_BYTES, 0, PART_PIECES_MAX)


@write("release_part", since=3, role=READER, names=None, phrase=None)
class ReleasePart(Operation, frozen=True):
    """Give a part back before its lease ends. Reply: ``{}``."""

    name: str
    peer: str
    part: int
    fence: int
    reason: str = ""
    """The reason why the part was not read. It is shown with the name."""
    changed: bool = False
    """The files at the origin are not those of the draft any more: everything begins anew."""

    def __post_init__(self) -> None:
        check_name(self.name)
        check_peer(self.peer)
        check_int("part", self.part, 0, PARTS_MAX)
        check_int("fence", self.fence, 1, INTEGER_MAX)
        check_text("reason", self.reason, REASON_BYTES_MAX)
        check_bool("changed", self.changed)


@read("origin", role=READER)
class ReadOrigin(Operation, frozen=True):
    """The origin of a name, and the pieces that were read.

    Reply: ``{"origin": OriginRecord, "parts": [[part, hashes]...], "revision": int, "free":
    bool, "peers": int}``. ``parts`` are those that changed after revision ``after``, in that
    order, as many as fit one reply; ``revision`` is that of the last one. ``free``: a claim would
    get a part. ``peers``: those that have pieces of the draft.
    ``not_found`` when the name has no origin, or is published.
    """

    name: str
    after: int = 0

    def __post_init__(self) -> None:
        check_name(self.name)
        check_int("after", self.after, 0, INTEGER_MAX)


@read("origins", role=READER)
class Origins(Operation, frozen=True):
    """The names that are bound and not published, in byte order.

    Reply: ``{"origins": [OriginRecord...], "more": bool}``. The next page has ``after`` = the last
    name of this one.
    """

    prefix: str = ""
    after: str = ""
    limit: int = 100

    def __post_init__(self) -> None:
        check_text("prefix", self.prefix, NAME_BYTES_MAX)
        check_text("after", self.after, NAME_BYTES_MAX)
        check_int("limit", self.limit, 1, 500)


@write("keep_listing", since=10, role=PUBLISHER, names="name", phrase=None)
class KeepListing(Operation, frozen=True):
    """Record how the origin of a published name last listed its files, so that any publisher can
    tell which have changed. Reply: ``{}``; ``not_found`` when the name is not published."""

    name: str
    hashes: bytes = b""
    """The joined hashes, which only publishers interpret. Empty forgets the listing."""

    def __post_init__(self) -> None:
        check_name(self.name)
        if type(self.hashes) is not bytes or len(self.hashes) % MARK_BYTES:
            raise BadRequest(f"hashes: expected {MARK_BYTES} bytes for each group of files")
        check_int("hashes", len(self.hashes) // MARK_BYTES, 0, MARKS_MAX)


@read("listing", role=PUBLISHER)
class ReadListing(Operation, frozen=True):
    """What ``keep_listing`` has recorded. Reply: ``{"hashes": bytes}``, empty if nothing."""

    name: str

    def __post_init__(self) -> None:
        check_name(self.name)
