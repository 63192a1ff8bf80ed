"""Answers the requests of the Hub's clients. The methods block, and run in any thread.

A question that the mirror does not fully understand goes to the Hub. While that is down, an answer
has all that was asked for, or the request fails. Only ``refs`` and expanded rows may be partial,
and then carry a warning.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from copy import replace
from functools import partial
from typing import Final

from peer.gateways.access import Access
from peer.gateways.http.responses import HeldBody, OpenedFile, Responder, held_back, refusal
from peer.gateways.hub import xet
from peer.gateways.hub.derived import derived
from peer.gateways.hub.listing import HubFile, HubRefusal, Repo, Revision, Tree
from peer.gateways.hub.names import name_of
from peer.gateways.hub.own_api import OwnApi
from peer.gateways.hub.queries import BODY_BYTES_MAX, Query, query_of
from peer.gateways.hub.replies import (
    FILE_FIELDS,
    as_error,
    as_file,
    as_json,
    as_page,
    as_refusal,
    as_stored,
    blob_id,
    lfs_pointer,
    listed,
    tag_of,
)
from peer.gateways.hub.routes import (
    AUTH,
    FILE,
    OTHER,
    RAW,
    STORED,
    XET_TOKEN,
    Route,
    read_only,
    route_of,
)
from peer.gateways.hub.upstream import VIA, Hub, is_small
from peer.gateways.pull_through.core import PullThrough
from peer.gateways.pull_through.fetch import FileFetch
from tracker_raft.errors import P2PError, Unavailable
from tracker_raft.support.http.messages import Request, Response, said
from tracker_raft.support.http.port import DATA

LIMITS: Final = replace(DATA, body_bytes_max=BODY_BYTES_MAX)
"""The HTTP limits of the mirror's port."""


class HubApi:
    """Answers Hugging Face API requests, from the Hub or from the cluster's own names. ``own`` is
    the id of this mirror, by which it detects a request that loops back."""

    def __init__(
        self,
        hub: Hub,
        core: PullThrough,
        own_api: OwnApi,
        responder: Responder,
        access: Access,
        *,
        own: str,
    ) -> None:
        self._hub, self._files, self._own_api = hub, core.files, own_api
        self._responder, self._access, self._own = responder, access, own
        self._opener = core.opener
        self._meter = core.files.meter
        self._xet = xet.XetService(hub, self._opener, responder)

    def answer(self, request: Request) -> Response:
        response = self._answer_or_refuse(request)
        self._meter.answered(response.status)
        return response

    def _answer_or_refuse(self, request: Request) -> Response:
        try:
            return self._answer(request)
        except HubRefusal as error:
            return as_refusal(request, error)
        except P2PError as error:
            if isinstance(error, Unavailable) and error.retry_after_s:
                wait = {"Retry-After": f"{error.retry_after_s:.0f}"}
                return as_error(request, 429, error.message, wait)
            return as_error(request, refusal(error).status, error.message, {})

    def _answer(self, request: Request) -> Response:
        self._access.check(request)
        if request.headers.get(VIA.lower()) == self._own:
            raise HubRefusal("the agent's HF_ENDPOINT leads to its own mirror; unset it there", 508)
        if request.path.startswith(xet.PREFIX) and request.method != "POST":
            return self._xet.answer(request)
        route = route_of(request.target)
        if request.method == "POST" and route.call != "paths-info":
            raise read_only()
        if request.method != "POST" and route.call == "paths-info":
            raise HubRefusal("paths-info takes POST, with the paths in the body", 405)
        if route.call == STORED and not self._access.is_owner(request):
            raise HubRefusal(
                "only the user who runs the agent can make hard links to its store; run this as "
                "that user, or use 'hf download'",
                403,
            )
        query = query_of(request)
        if route.call in (FILE, RAW, STORED):
            query.allow(*FILE_FIELDS)
        if route.repo is None:
            return self._relayed(request, query)
        if self._access.may_read(request, name_of(route.repo)) and (
            own := self._own_api.names.find(route.repo, route.revision)
        ):
            return held_back(self._own_api.answer(request, route, query, own), own.resolved)
        return self._of_hub(request, route, route.repo, query)

    def _of_hub(self, request: Request, route: Route, repo: Repo, query: Query) -> Response:
        hub, authorization = self._hub, request.headers.get("authorization", "")
        if route.call in (OTHER, "commits"):
            return self._relayed(request, query)
        find = partial(hub.revision, repo, route.revision, authorization)
        if route.call in (AUTH, "refs") or (route.call == "revision" and query.beyond()):
            return self._relayed_or_derived(request, route, query, find)
        revision = find()
        if route.call == "revision":
            return as_json(revision.info)
        if route.call == XET_TOKEN:
            return self._xet.token(request, revision)
        if route.call in (FILE, RAW, STORED):
            return self._file(request, route, revision)
        understood = "recursive" if route.call == "tree" else "paths"
        is_plain = not (query.beyond(understood, "expand") or query.is_true("expand"))
        if is_plain and is_small(revision):
            return as_json(listed(route, query, revision, hub.tree(revision)))
        return self._relayed_or_derived(request, route, query, lambda: revision)

    def _relayed_or_derived(
        self, request: Request, route: Route, query: Query, find: Callable[[], Revision]
    ) -> Response:
        about = None if route.repo is None or route.call == AUTH else (route.repo, route.revision)
        try:
            relayed = self._relayed(request, query, about)
        except Unavailable:
            revision = find()
            known = derived(route, query, revision, partial(self._known_tree, revision))
            if known is None:
                raise
            return known
        return said(200, "OK") if route.call == AUTH else relayed

    def _known_tree(self, revision: Revision) -> Tree | None:
        try:
            return self._hub.tree(revision, ask=False)
        except Unavailable:
            return None

    def _relayed(
        self, request: Request, query: Query, about: tuple[Repo, str] | None = None
    ) -> Response:
        target, form = request.target, b""
        if request.method == "POST":
            if not query.all("paths") and not query.beyond("paths", "expand"):
                return as_json([])  # a form cannot have an empty list
            target, form = target.partition("?")[0], query.encoded().encode()
        authorization = request.headers.get("authorization", "")
        return as_page(request, *self._hub.relay(target, authorization, form, about))

    # -- files ------------------------------------------------------------------------------------

    def _file(self, request: Request, route: Route, revision: Revision) -> Response:
        file = self._hub.file(revision, route.path, sends=request.method != "HEAD")
        if route.call == STORED:
            return self._store(revision, file)
        send = partial(as_file, self._responder, request, route, revision)
        if route.call == RAW and self._is_in_lfs(revision, file):
            pointer = lfs_pointer(file.digest, file.size)
            file = HubFile(file.path, len(pointer), blob_id(pointer, revision.commit))
            return send(file, lambda: (HeldBody(pointer), False))
        return send(file, partial(self._open, request, revision, file))

    def _is_in_lfs(self, revision: Revision, file: HubFile) -> bool:
        """Return whether ``file`` is stored in Git LFS. The length of its hash shows that, unless
        the repository's git ids are SHA-256 too."""
        if len(revision.commit) == 40:
            return len(file.digest) == 32
        return any(row.get("lfs") for row in self._hub.tree(revision).rows([file.path]))

    def _open(self, request: Request, revision: Revision, file: HubFile) -> tuple[OpenedFile, bool]:
        blob = self._hub.blob(revision, file)
        return self._opener.for_request(request, blob, tag_of(file))

    def _store(self, revision: Revision, file: HubFile) -> Response:
        if not file.size:
            return as_stored(file, "")
        with ExitStack() as ends:
            found = self._files.obtain(self._hub.blob(revision, file), ends)
            if isinstance(found, FileFetch):
                found = ends.enter_context(found.store.hold(found.stored.result()))
            return as_stored(file, found.sources[0].path)
