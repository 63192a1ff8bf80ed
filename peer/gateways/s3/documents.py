"""Encodes the XML documents of S3. Pure."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from typing import Final
from urllib.parse import quote

from peer.gateways.s3.calls import ListObjects, S3Error, token_after
from peer.gateways.s3.listing import Object, Page
from peer.gateways.s3.options import BUCKET, REGION
from tracker_raft.support.http.messages import Response

_NAMESPACE: Final = ' xmlns="http://s3.amazonaws.com/doc/2006-03-01/"'
_OWNER: Final = f"<Owner><ID>{BUCKET}</ID><DisplayName>{BUCKET}</DisplayName></Owner>"
_SPECIAL: Final = re.compile("[&<>\x00-\x1f\ufffe\uffff]")
_NOT_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")
_ENTITIES: Final = {"&": "&amp;", "<": "&lt;", ">": "&gt;"}


def error(found: S3Error, resource: str = "", *headers: tuple[str, str]) -> Response:
    fields = _fields(
        Code=found.reason,
        Message=_NOT_XML.sub("\ufffd", found.message),
        Resource=_NOT_XML.sub("\ufffd", resource) or None,
        **found.elements,
    )
    return _document(found.status, f"<Error>{fields}</Error>", *headers)


def buckets() -> Response:
    bucket = _fields(Name=BUCKET, CreationDate=_date(0), BucketRegion=REGION)
    body = f"{_OWNER}<Buckets><Bucket>{bucket}</Bucket></Buckets>"
    return _result("ListAllMyBucketsResult", body)


def location() -> Response:
    return _result("LocationConstraint", "")  # so S3 writes us-east-1


def objects(call: ListObjects, page: Page) -> Response:
    """Return the XML response for one page of a listing. As at S3, a key with a control character
    needs ``encoding-type=url``, or parsers fail."""

    def shown(key: str) -> str:
        return quote(key) if call.is_encoded else key

    last = page.entries[-1].key if page.is_truncated else ""
    if call.is_v2:
        paging = _fields(
            KeyCount=len(page.entries),
            StartAfter=shown(call.start) or None,
            ContinuationToken=call.token,
            NextContinuationToken=token_after(last) or None,
        )
    else:
        paging = _fields(Marker=shown(call.start), NextMarker=shown(last) or None)
    head = _fields(
        Name=BUCKET,
        Prefix=shown(call.prefix),
        Delimiter=shown(call.delimiter) or None,
        MaxKeys=call.limit,
        EncodingType="url" if call.is_encoded else None,
        IsTruncated="true" if page.is_truncated else "false",
    )
    files, prefixes = [], []
    owner = _OWNER if call.shows_owner else ""
    for one in page.entries:
        if isinstance(one, Object):
            about = _fields(LastModified=_date(one.modified_s), ETag=one.tag, Size=one.size)
            fields = _fields(Key=shown(one.key)) + about + _fields(StorageClass="STANDARD")
            files.append(f"<Contents>{fields}{owner}</Contents>")
        else:
            prefixes.append(f"<CommonPrefixes>{_fields(Prefix=shown(one.key))}</CommonPrefixes>")
    return _result("ListBucketResult", "".join((head, paging, *files, *prefixes)))


def _fields(**values: object) -> str:
    """Return an XML element for each keyword argument that is not None."""
    texts = ((name, str(value)) for name, value in values.items() if value is not None)
    return "".join(f"<{name}>{_SPECIAL.sub(_escaped, text)}</{name}>" for name, text in texts)


def _escaped(found: re.Match[str]) -> str:
    return _ENTITIES.get(found[0]) or f"&#{ord(found[0])};"


def _date(time_s: int) -> str:
    return f"{datetime.fromtimestamp(time_s, UTC):%Y-%m-%dT%H:%M:%S}.000Z"


def _result(root: str, body: str) -> Response:
    return _document(200, f"<{root}{_NAMESPACE}>{body}</{root}>", ("x-amz-bucket-region", REGION))


def _document(status: int, xml: str, *headers: tuple[str, str]) -> Response:
    body = f'<?xml version="1.0" encoding="UTF-8"?>\n{xml}'.encode("utf-8", "replace")
    return Response(status, body, "application/xml", headers)
