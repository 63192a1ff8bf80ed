"""Formats errors and lists as a container registry does. Pure."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qsl, urlencode

from peer.gateways.oci.routes import BLOBS, MANIFESTS, Route
from peer.gateways.pull_through.blob import Refusal, WrongBytes
from peer.origins.oci.names import BadName
from tracker_raft.errors import Forbidden, P2PError, Unavailable
from tracker_raft.support.http.messages import JSON, Request, Response

VERSION: Final = ("Docker-Distribution-API-Version", "registry/2.0")
_MALFORMED: Final = {"digest": "DIGEST_INVALID", "tag": "TAG_INVALID"}
_UNKNOWN: Final = {MANIFESTS: "MANIFEST_UNKNOWN", BLOBS: "BLOB_UNKNOWN"}
_CODES: Final = {401: "UNAUTHORIZED", 403: "DENIED", 502: "MANIFEST_INVALID"}


class Denied(Refusal):
    """The registry does not let this caller read. ``challenge`` is its ``WWW-Authenticate``."""

    challenge = ""


class Unlisted(Refusal):
    """The registry has an internal address, and the setting ``origins`` does not list it."""


class QuotaSpent(Unavailable):
    """The registry has answered 429."""


def error_reply(status: int, code: str, message: str, *headers: tuple[str, str]) -> Response:
    body = json.dumps({"errors": [{"code": code, "message": message}]}).encode()
    return Response(status, body, JSON, (VERSION, *headers))


def as_error(error: P2PError, route: Route | None) -> Response:
    """Return the registry-style response for ``error``. An outage is 503, never 429, which
    containerd would retry five times before it falls back."""
    text = error.message
    if isinstance(error, BadName):
        return error_reply(400, _MALFORMED.get(error.part, "NAME_INVALID"), text)
    if isinstance(error, WrongBytes):
        return error_reply(502, "DIGEST_INVALID", text)
    if isinstance(error, Forbidden):
        return error_reply(403, "DENIED", text)
    if not isinstance(error, Refusal):
        wait_s = error.retry_after_s
        wait = [("Retry-After", str(math.ceil(min(wait_s, 3600))))] if wait_s else []
        return error_reply(503, "UNAVAILABLE", text, *wait)
    if route is None:
        return error_reply(error.status, "NAME_UNKNOWN", text)
    # podman gives a mirror no credentials, and falls back after a 404.
    if is_hidden := route.is_path_form and isinstance(error, Denied):
        text = (
            f"the registry answers {error.status}; check the name of the image. A private image "
            f"must come from the registry, or through containerd: with the registry in its path, "
            f"the mirror asks for no credentials"
        )
    if error.status == 404 or is_hidden:
        return error_reply(404, _UNKNOWN.get(route.kind, "NAME_UNKNOWN"), text)
    challenge = _plain(error.challenge) if isinstance(error, Denied) else ""
    headers = [("WWW-Authenticate", challenge)] if challenge else []
    return error_reply(error.status, _CODES.get(error.status, "UNSUPPORTED"), text, *headers)


def as_list(request: Request, body: bytes, said: Mapping[str, str]) -> Response:
    """Return a page of tags or referrers. Its link to the next page leads to the mirror."""
    headers = [VERSION]
    if filters := _plain(said.get("OCI-Filters-Applied", "")):
        headers.append(("OCI-Filters-Applied", filters))
    if link := re.search(r'<[^>?]*\?([^>]*)>[^,]*rel="?next', said.get("Link", "")):
        fields = [one for one in parse_qsl(link[1]) if one[0] != "ns"]
        fields += [("ns", one) for one in request.query.get("ns", [])[:1]]
        page = f"{request.target.partition('?')[0]}?{urlencode(fields)}"
        headers.append(("Link", f'<{_plain(page)}>; rel="next"'))
    kind = _plain(said.get("Content-Type", ""))
    return Response(200, body, kind if "json" in kind else JSON, tuple(headers))


def _plain(value: str) -> str:
    return re.sub("[^ -~]", " ", value).strip()
