"""Decodes the requests of S3 clients, in path style. The port has refused all writes. Pure."""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from email.utils import mktime_tz, parsedate_tz
from typing import Final

from peer.gateways.s3.options import BUCKET
from tracker_raft.errors import P2PError
from tracker_raft.http.messages import Request
from tracker_raft.structs import dataclass

KEYS_MAX: Final = 1000
"""On one page, as at S3."""
_SIGNING: Final = re.compile(r"x-id|x-amz-.*|awsaccesskeyid|signature|expires", re.IGNORECASE)
_LISTING: Final = frozenset(
    ("list-type", "prefix", "delimiter", "max-keys", "encoding-type", "fetch-owner")
) | {"marker", "start-after", "continuation-token"}
_OF_BUCKETS: Final = frozenset(("bucket-region", "continuation-token", "max-buckets", "prefix"))
_ACCESS_KEY: Final = re.compile(r"(?:Credential=|^AWS )([^/:,\s]{1,128})")


class S3Error(P2PError):
    """``reason``: one of S3's error codes."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.status, self.reason = status, reason


@dataclass(frozen=True, slots=True)
class Call:
    """ListBuckets, HeadBucket or GetBucketLocation."""

    name: str


@dataclass(frozen=True, slots=True)
class GetObject:
    """Also HeadObject."""

    key: str


@dataclass(frozen=True, slots=True)
class ListObjects:
    prefix: str = ""
    delimiter: str = ""
    start: str = ""
    """The ``marker`` or ``start-after``."""
    token: str = ""
    limit: int = KEYS_MAX
    is_v2: bool = True
    is_encoded: bool = False

    @property
    def after(self) -> str:
        """The page has what follows this key or common prefix. Raises :class:`S3Error`."""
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
    """Raises :class:`S3Error`."""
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
    if unknown := sorted(query.keys() - (() if key else _LISTING)):
        text = f"{unknown[0]!r} is not supported; the gateway lists and reads whole keys or ranges"
        raise S3Error(501, "NotImplemented", text)
    if key:
        return GetObject(key)
    return Call("HeadBucket") if request.method == "HEAD" else _listing(query)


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
        token=query.get("continuation-token", "") if is_v2 else "",
        limit=min(int(limit), KEYS_MAX),
        is_v2=is_v2,
        is_encoded="encoding-type" in query,
    )


def _invalid(message: str) -> S3Error:
    return S3Error(400, "InvalidArgument", message)


def access_key(request: Request) -> str:
    """The id of the key that the caller claims to sign with; empty: none. Nothing checks it."""
    signed = request.query.get("X-Amz-Credential") or request.query.get("AWSAccessKeyId")
    text = f"Credential={signed[0]}" if signed else request.headers.get("authorization", "")
    return found[1] if (found := _ACCESS_KEY.search(text)) else ""


def as_etag_conditions(headers: Mapping[str, str], tag: str, modified_s: int) -> dict[str, str]:
    """``headers`` with each condition on a date put as one on the ETag. A condition on the ETag
    goes first, and an invalid date is ignored (RFC 9110, section 13.2.2). As at S3, the ETag may
    lack its quotes: Amazon's SDK for Java strips them."""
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
    except (ValueError, OverflowError):
        return default
