"""The S3 gateway of one agent: its port, and the response to each call."""

from __future__ import annotations

import socket
import time
from contextlib import ExitStack
from copy import replace
from email.utils import formatdate
from typing import Final

from peer.gateways.access import Access, local_address
from peer.gateways.holds import Holds, VersionGone
from peer.gateways.http.responses import Responder, Unread, held_back
from peer.gateways.reader import AgentReader
from peer.gateways.s3 import calls, documents
from peer.gateways.s3.bucket import Bucket, version_gone
from peer.gateways.s3.calls import Call, GetObject, ListObjects, S3Error
from peer.gateways.s3.listing import page
from peer.gateways.s3.manifests import Manifests
from peer.gateways.s3.options import S3Options
from peer.gateways.s3.overrides import overridden
from peer.support.http_thread import HttpThread
from peer.tasks import Scope
from peer.trackers import Trackers
from tracker_raft.config import is_loopback
from tracker_raft.errors import (
    BadRequest,
    Busy,
    Forbidden,
    NotFound,
    NotTrusted,
    P2PError,
)
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.support.http.messages import Request, Response
from tracker_raft.support.http.port import DATA, RECEIVE_BYTES

_ERRORS: Final = (
    (VersionGone, 410, "VersionGone"),  # a client would retry a 503, and mix two versions
    (NotFound, 404, "NoSuchKey"),
    ((Forbidden, NotTrusted), 403, "AccessDenied"),
    (BadRequest, 400, "InvalidArgument"),
    (Busy, 503, "SlowDown"),
    (P2PError, 503, "ServiceUnavailable"),
)
_UNMET: Final = {412: "PreconditionFailed", 416: "InvalidRange"}
_READ_ONLY: Final = "the gateway is read-only; publish with 'p2p-cluster push'"
_LIMITS: Final = replace(
    DATA,
    head_bytes_max=2 * RECEIVE_BYTES,  # the body of a write may arrive with its head
    body_bytes_max=0,
    method_refusal=documents.error(S3Error(403, "AccessDenied", _READ_ONLY)),
)


class S3Gateway:
    """A read-only S3 server for the cluster's names, which listens until :meth:`close`. The
    constructor raises :class:`~tracker_raft.errors.LocalError`."""

    def __init__(
        self,
        options: S3Options,
        scope: Scope,
        reader: AgentReader,
        trackers: Trackers,
        responder: Responder,
    ) -> None:
        bind, self._scope = options.bind, scope
        self._reader, self._trackers, self._responder = reader, trackers, responder
        hosts = socket.gethostname().lower(), bind.host.lower()
        self._access = Access(hosts, options.names, is_local=is_loopback(bind.host))
        self._holds = Holds(scope.now_s, time.time)
        self._port = HttpThread(scope, bind, responder.handler(self.answer), limits=_LIMITS)
        at = local_address(bind.host, self._port.address.port)
        self.endpoint = f"http://{at}"
        """The gateway's URL, to which programs on this machine set ``AWS_ENDPOINT_URL``."""

    def close(self) -> None:
        """Close the gateway's port. A second call does nothing."""
        self._port.close()

    def answer(self, request: Request) -> Response:
        """Return the response to one S3 request. This blocks, and any thread may call it."""
        try:
            return self._answer(request)
        except S3Error as error:
            return documents.error(error, request.path)
        except P2PError as error:
            status, reason = next(row[1:] for row in _ERRORS if isinstance(error, row[0]))
            return documents.error(S3Error(status, reason, error.message), request.path)

    def _answer(self, request: Request) -> Response:
        self._access.check(request)
        access = None if self._access.is_owner(request) else self._access
        load = calls.access_key(request)
        manifests = Manifests(self._reader, self._trackers, self._scope)
        bucket = Bucket(self._reader, self._trackers, self._holds, manifests, load, access)
        match calls.call_of(request):
            case GetObject() as call:
                response = held_back(self._object(request, bucket, call), bucket.held_back)
                return overridden(response, call.overrides)
            case ListObjects() as call:
                listing = documents.objects(call, page(bucket.entries(call), call))
                return held_back(listing, bucket.held_back)
            case Call("ListBuckets"):
                return documents.buckets()
            case _:  # HeadBucket gets its headers
                return documents.location()

    def _object(self, request: Request, bucket: Bucket, call: GetObject) -> Response:
        place, found = bucket.find(call.key, ask := calls.ask_of(request, call))
        conditions = calls.as_etag_conditions(request.headers, found.tag, found.modified_s)
        request = replace(request, headers=conditions)
        headers = [("Last-Modified", formatdate(found.modified_s, usegmt=True))]
        if call.part is not None:
            _check_part(call.part)
            request = replace(request, range="bytes=0-" if found.size else "")
            headers.append(("x-amz-mp-parts-count", "1"))
        # First without the file, so that a request that gets no bytes starts no fetch.
        response = self._responder.file(request, Unread(found.size), tag=found.tag, headers=headers)
        if response.status in _UNMET:
            # Amazon's CRT client recognizes an empty object by this element.
            size = found.size if response.status == 416 else None
            message = response.body.decode().strip()
            error = S3Error(
                response.status, _UNMET[response.status], message, ActualObjectSize=size
            )
            return documents.error(error, request.path, *response.headers)
        if response.status == 206 and response.length != found.size:
            self._holds.note(place.hold, place.path, ask, is_part=True)
        if request.method == "HEAD" or not response.length:
            return response
        is_rest = response.status == 206 and not request.range.startswith("bytes=0-")
        switches = self._holds.switches(place.hold, place.path)
        if switches and is_rest and "if-match" not in conditions:
            raise version_gone(place.reference)
        with ExitStack() as ends:
            self._holds.reading(place.hold, 1)
            ends.callback(self._holds.reading, place.hold, -1)
            name = "" if parse_content_hex(place.reference) else place.reference
            file = self._reader.open(place.hold.content, place.path, keep=True, name=name)
            response = self._responder.file(request, file, tag=found.tag, headers=headers)
            ends.callback(response.end)
            return replace(response, end=ends.pop_all().close)


def _check_part(number: int) -> None:
    if number != 1:
        message = f"partNumber is {number}, but every object has one part; ask for part 1"
        raise S3Error(
            416, "InvalidPartNumber", message, PartNumberRequested=number, ActualPartCount=1
        )
