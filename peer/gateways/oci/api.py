"""The API answers the requests of registry clients. Its methods block, and run in any thread."""

from __future__ import annotations

import hashlib
import logging
from collections import deque
from collections.abc import Callable
from copy import replace
from typing import Final

from peer.gateways.access import Access
from peer.gateways.http.responses import BYTES, HeldBody, OpenedFile, Responder, Unread
from peer.gateways.oci.callers import Callers
from peer.gateways.oci.catalog import REGISTRIES_MAX, Catalog, Grant
from peer.gateways.oci.replies import VERSION, QuotaSpent, Unlisted, as_error, as_list, error_reply
from peer.gateways.oci.routes import BLOBS, MANIFESTS, Route, is_accepted, list_query, route_of
from peer.gateways.pull_through.blob import Refusal, WrongBytes
from peer.gateways.pull_through.opening import Opener
from peer.origins.oci.manifests import Manifest, own_platform
from peer.origins.oci.names import is_digest
from tracker_raft.errors import P2PError
from tracker_raft.support.http.messages import JSON, Request, Response
from tracker_raft.support.http.port import DATA, RECEIVE_BYTES

LIMITS: Final = replace(
    DATA,
    head_bytes_max=2 * RECEIVE_BYTES,  # the body of a write may arrive with its head
    body_bytes_max=0,
    method_refusal=error_reply(
        405, "UNSUPPORTED", "the mirror is read-only; push to the registry", ("Allow", "GET, HEAD")
    ),
)
_EMPTY: Final = f"sha256:{hashlib.sha256().hexdigest()}"
_REASONS: Final[dict[type, str]] = {Unlisted: "unlisted", QuotaSpent: "quota"}

_log = logging.getLogger(__name__)


class OciApi:
    """Answers the requests of container registry clients. ``is_own`` tells whether a registry's
    name is that of this mirror."""

    def __init__(
        self,
        catalog: Catalog,
        opener: Opener,
        responder: Responder,
        access: Access,
        callers: Callers,
        is_own: Callable[[str], bool],
    ) -> None:
        self._catalog, self._opener, self._responder = catalog, opener, responder
        self._access, self._callers, self._is_own = access, callers, is_own
        self._bypassed: deque[str] = deque(maxlen=REGISTRIES_MAX)

    def answer(self, request: Request) -> Response:
        route = None
        try:
            self._callers.check(request.source)
            self._access.check(request)
            if request.path in ("/v2", "/v2/"):
                return Response(200, b"{}", JSON, (VERSION,))
            route = route_of(request)
            return self._answer(request, route)
        except P2PError as error:
            response = as_error(error, route)
            self._opener.meter.answered(response.status, _REASONS.get(type(error), ""))
            if (
                isinstance(error, Unlisted)
                and route
                and route.repository.registry not in self._bypassed
            ):
                self._bypassed.append(registry := route.repository.registry)
                _log.warning("pulls from %s go past the mirror: %s", registry, error)
            return response

    def _answer(self, request: Request, route: Route) -> Response:
        if self._is_own(route.repository.registry):
            raise Refusal("the request names this mirror as its registry; name the real one", 403)
        authorization = request.headers.get("authorization", "")
        if route.kind not in (MANIFESTS, BLOBS):
            listed = self._catalog.listing(route, list_query(request), authorization)
            return as_list(request, *listed)
        grant = self._catalog.find(route, authorization)
        found, accept = grant.descriptor, request.headers.get("accept", "")
        if not is_digest(route.reference) and not is_accepted(found.media_type, accept):
            raise Refusal(f"the tag names {found.media_type}; add that to the Accept header", 404)
        tag, kind = f'"{found.digest}"', found.media_type or BYTES
        body: OpenedFile
        if request.method == "HEAD":
            body = Unread(found.size)
        elif route.kind == MANIFESTS:
            body = HeldBody((manifest := self._catalog.manifest(grant)).body)
            if route.is_path_form:
                self._read_ahead(route, manifest, authorization)
        else:
            body, is_whole = self._open(request, route, grant, tag)
            request = replace(request, range="") if is_whole else request
        headers = VERSION, ("Docker-Content-Digest", found.digest)
        response = self._responder.file(request, body, tag=tag, kind=kind, headers=headers)
        if response.status == 416:
            return error_reply(416, "SIZE_INVALID", response.body.decode(), *response.headers)
        return response

    def _read_ahead(self, route: Route, index: Manifest, authorization: str) -> None:
        """Read the manifest that an index has for this platform. podman and skopeo fall back to the
        registry only at their first manifest, so a spent quota must show there."""
        try:
            if index.is_index:
                own = replace(route, reference=index.choose(own_platform()).digest)
                self._catalog.manifest(self._catalog.find(own, authorization))
        except QuotaSpent:
            raise
        except P2PError:
            pass  # the caller may want another platform

    def _open(
        self, request: Request, route: Route, grant: Grant, tag: str
    ) -> tuple[OpenedFile, bool]:
        found = grant.descriptor
        if found.size:
            blob = self._catalog.blob(grant.client, found, is_private=bool(grant.authorization))
            return self._opener.for_request(
                request, replace(blob, is_patient=route.is_path_form), tag
            )
        if found.digest != _EMPTY:
            raise WrongBytes(f"the registry has no bytes for {found.digest}; push the image again")
        return Unread(0), True
