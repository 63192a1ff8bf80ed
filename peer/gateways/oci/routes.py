"""A route is what a request asks for, in the terms of the OCI distribution specification. Pure.

containerd names the registry in the query: ``/v2/team/app/manifests/1?ns=ghcr.io``. Other clients
use the *path form*: ``/v2/ghcr.io/team/app/manifests/1``. They allow no colon there, so
``HOST_PORT`` also stands for ``HOST:PORT``.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import urlencode

from msgspec import Struct

from peer.gateways.pull_through.blob import Refusal
from peer.origins.oci.names import BadName, Repository, check_digest, check_reference
from tracker_raft.support.http.messages import Request

MANIFESTS, BLOBS, TAGS, REFERRERS = "manifests", "blobs", "tags", "referrers"
_ROUTE: Final = re.compile(r"/v2/(.+)/(?:(manifests|blobs|referrers)/([^/]*)|tags/list)", re.DOTALL)


class Route(Struct, frozen=True):
    repository: Repository
    kind: str
    reference: str
    """The requested tag or digest, or ``list`` for the list of tags."""
    is_path_form: bool = False

    @property
    def path(self) -> str:
        """The path below the repository."""
        return f"{self.kind}/{self.reference}"


def route_of(request: Request) -> Route:
    """Parse a registry request into a route. Raise :class:`BadName` for an invalid name, and
    :class:`Refusal` for a path that the mirror does not serve."""
    if (found := _ROUTE.fullmatch(request.path)) is None:
        raise Refusal("the mirror serves only manifests, blobs, referrers and tags/list", 404)
    name, kind, named = found[1], found[2] or TAGS, request.query.get("ns", [])
    if len(set(named)) > 1:
        raise BadName("registry", ",".join(named))
    check = check_reference if kind == MANIFESTS else check_digest
    reference = "list" if kind == TAGS else check(found[3])
    if named:
        return Route(Repository.of(named[0], name), kind, reference)
    first, _, name = name.partition("/")
    registry = re.sub("_([0-9]+)$", r":\1", first)
    if not name or not (registry == "localhost" or re.search("[.:]", registry)):
        # A default would give the callers of one registry the images of another.
        raise Refusal(
            "the request names no registry; put it first in the path, as in "
            "/v2/docker.io/library/alpine/manifests/3, or add ?ns=REGISTRY",
            404,
        )
    return Route(Repository.of(registry, name), kind, reference, is_path_form=True)


def list_query(request: Request) -> str:
    """Return the query to forward to the registry, with its question mark and without ``ns``. It
    may be empty."""
    query = urlencode({name: one for name, one in request.query.items() if name != "ns"}, True)
    return query and f"?{query}"


def is_accepted(media_type: str, accept: str) -> bool:
    """Whether an ``Accept`` header allows a media type. The most specific entry decides."""
    allows = {}
    for entry in accept.lower().replace(" ", "").split(","):
        name, _, parameters = entry.partition(";")
        allows[name] = not re.search(r"(^|;)q=0(\.0*)?(;|$)", parameters)
    names = media_type.lower(), f"{media_type.lower().partition('/')[0]}/*", "*/*"
    return next((allows[name] for name in names if name in allows), not accept.strip())
