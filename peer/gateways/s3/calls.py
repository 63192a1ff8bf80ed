"""Decodes the requests of S3 clients, in path style. The port has refused all writes. Pure."""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from email.utils import mktime_tz, parsedate_tz
from typing import Final

from msgspec import Struct

from peer.gateways.polls import Ask
from peer.gateways.s3.options import BUCKET
from tracker_raft.errors import P2PError
from tracker_raft.support.http.messages import Request

KEYS_MAX: Final = 1000
"""The most keys on one page of a listing, as at S3."""
PARTS_MAX: Final = 10_000
"""The highest part number of an object, as at S3."""
_SIGNING: Final = re.compile(r"x-id|x-amz-.*|awsaccesskeyid|signature|expires", re.IGNORECASE)
_LISTING: Final = frozenset(
    ("list-type", "prefix", "delimiter", "max-keys", "encoding-type", "fetch-owner")
) | {"marker", "start-after", "continuation-token"}
_OVERRIDES: Final = {
    f"response-{header.lower()}": header
    for header in (
        "Cache-Control",
        "Content-Disposition",
        "Content-Encoding",
        "Content-Language",
        "Content-Type",
        "Expires",
    )
}
_OF_OBJECTS: Final = frozenset(("partNumber", *_OVERRIDES))
_OF_BUCKETS: Final = frozenset(("bucket-region", "continuation-token", "max-buckets", "prefix"))
_ACCESS_KEY: Final = re.compile(r"(?:Credential=|^AWS )([^/:,\s]{1,128})")


class S3Error(P2PError):
    """An error reply in S3's terms. ``reason`` is one of S3's error codes, and ``elements`` are
    further elements of its XML document."""

    def __init__(self, status: int, reason: str, message: str, **elements: object) -> None:
        super().__init__(message)
        self.status, self.reason, self.elements = status, reason, elements


class Call(Struct, frozen=True):
    """An S3 request without parameters: ListBuckets, HeadBucket or GetBucketLocation."""

    name: str


class GetObject(Struct, frozen=True):
    """An S3 GetObject or HeadObject request."""

    key: str
    part: int | None = None
    """The ``partNumber``. Every object has one part."""
    overrides: tuple[tuple[str, str], ...] = ()
    """The headers that the ``response-*`` parameters ask for."""


class ListObjects(Struct, frozen=True):
    prefix: str = ""
    delimiter: str = ""
    start: str = ""
    """The key after which the listing starts, from ``marker`` or ``start-after``."""
    token: str | None = None
    limit: int = KEYS_MAX
    is_v2: bool = True
    is_encoded: bool = False
    shows_owner: bool = False

    @property
    def after(self) -> str:
        """The key or common prefix after which this page starts. An invalid continuation token
        raises :class:`S3Error`."""
        try:
            return base64.b16decode(self.token).decode() if self.token else self.start
        except ValueError:
            raise _invalid(
                "continuation-token is not from a listing of this gateway; list again from the "
                "start"
            ) from None


def token_after(key: str) -> str:
    return base64.b16encode(key.encode()).decode()


def call_of(request: Request) -> Call | GetObject | ListObjects:
    """Parse an HTTP request into an S3 call, or raise :class:`S3Error`."""
    query = {name: all_[0] for name, all_ in request.query.items() if not _SIGNING.fullmatch(name)}
    # Other parameters are for a bucket in the host name. Clients would read this as an empty one.
    if request.path == "/" and query.keys() <= _OF_BUCKETS:
        return Call("ListBuckets")
    bucket, _, key = request.path[1:].partition("/")
    if bucket != BUCKET:
        raise S3Error(404, "NoSuchBucket", f"the only bucket is {BUCKET}, in path style: /{BUCKET}")
    if query.get("versionId") == "null":  # what S3 calls the only version
        del query["versionId"]
    if not key and query.keys() == {"location"}:
        return Call("GetBucketLocation")
    if unknown := sorted(query.keys() - (_OF_OBJECTS if key else _LISTING)):
        text = f"{unknown[0]!r} is not supported; the gateway lists and reads whole keys or ranges"
        raise S3Error(501, "NotImplemented", text)
    if key:
        return GetObject(key, part=_part(query, request), overrides=_overrides(query))
    return Call("HeadBucket") if request.method == "HEAD" else _listing(query)


def _part(query: Mapping[str, str], request: Request) -> int | None:
    if (number := query.get("partNumber")) is None:
        return None
    if not re.fullmatch("[0-9]{1,5}", number) or not 1 <= int(number) <= PARTS_MAX:
        raise _invalid(f"partNumber is {number!r}, expected a number from 1 to {PARTS_MAX}")
    if request.range:
        raise S3Error(400, "InvalidRequest", "send either partNumber or Range, not both")
    return int(number)


def _overrides(query: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    asked = [name for name in _OVERRIDES if name in query]
    for name in asked:
        if not re.fullmatch("[ -~]*", query[name]):
            raise _invalid(
                f"{name} is {query[name]!a}, expected printable ASCII; encode other characters "
                f"as in filename*=UTF-8''%C3%A9"
            )
    return tuple((_OVERRIDES[name], query[name].strip()) for name in asked)


def _listing(query: Mapping[str, str]) -> ListObjects:
    limit, is_v2 = query.get("max-keys", str(KEYS_MAX)), "list-type" in query
    if not re.fullmatch("[0-9]{1,10}", limit):
        raise _invalid(f"max-keys is {limit!r}, expected a number from 0")
    for name, only in ("list-type", "2"), ("encoding-type", "url"):
        if query.get(name, only) != only:
            raise _invalid(f"{name} is {query[name]!r}, expected {only!r}")
    return ListObjects(
        prefix=query.get("prefix", ""),
        delimiter=query.get("delimiter", ""),
        start=query.get("start-after" if is_v2 else "marker", ""),
        token=query.get("continuation-token") if is_v2 else None,
        limit=min(int(limit), KEYS_MAX),
        is_v2=is_v2,
        is_encoded="encoding-type" in query,
        shows_owner=not is_v2 or query.get("fetch-owner", "").lower() == "true",
    )


def _invalid(message: str) -> S3Error:
    return S3Error(400, "InvalidArgument", message)


def access_key(request: Request) -> str:
    """Return the access key id that the caller claims to sign with, or the empty string. Nothing
    checks it."""
    signed = request.query.get("X-Amz-Credential") or request.query.get("AWSAccessKeyId")
    text = f"Credential={signed[0]}" if signed else request.headers.get("authorization", "")
    return found[1] if (found := _ACCESS_KEY.search(text)) else ""


def ask_of(request: Request, call: GetObject) -> Ask:
    """Return what a request wants of its object. One that insists on a version is like a range."""
    insists = not request.headers.keys().isdisjoint(("if-match", "if-unmodified-since"))
    if request.range or call.part is not None or insists:
        return Ask.RANGE
    return Ask.SIZE if request.method == "HEAD" else Ask.WHOLE


def as_etag_conditions(headers: Mapping[str, str], tag: str, modified_s: int) -> dict[str, str]:
    """Return ``headers`` with each date condition translated to an ETag condition. An existing ETag
    condition takes precedence, and an invalid date is ignored (RFC 9110, section 13.2.2). As at S3,
    the ETag may lack its quotes: Amazon's SDK for Java strips them."""
    found = dict(headers)
    for name in ("if-match", "if-none-match", "if-range"):
        if found.get(name) == tag.strip('"'):
            found[name] = tag
    if _time_s(headers.get("if-unmodified-since"), modified_s) < modified_s:
        found.setdefault("if-match", '""')
    if _time_s(headers.get("if-modified-since"), -1) >= modified_s:
        found.setdefault("if-none-match", tag)
    return found


def _time_s(date: str | None, default: int) -> int:
    try:
        return mktime_tz(parts) if (parts := parsedate_tz(date)) else default
    except ValueError, OverflowError:
        return default
