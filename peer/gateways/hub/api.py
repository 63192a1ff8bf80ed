"""Answers the requests of the Hub's clients. The methods block, and run in any thread."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final
from urllib.parse import parse_qs

from peer.files.scan import Scanned
from peer.gateways.http.opening import Files
from peer.gateways.http.responses import OpenedFile, Responder, Unread, refusal
from peer.gateways.hub.bodies import ArrivingBody, PassedBody, StoredBody
from peer.gateways.hub.fetch import FileFetch
from peer.gateways.hub.files import LARGE_BYTES, HubFiles
from peer.gateways.hub.listing import HubFile, HubRefusal, Revision, Tree
from peer.gateways.hub.names import OwnNames, OwnRevision, name_of
from peer.gateways.hub.routes import FILE, OTHER, STORED, Route, route_of
from peer.gateways.hub.upstream import VIA, Hub, is_small
from tracker_raft.errors import BadRequest, P2PError, Unavailable
from tracker_raft.http.messages import JSON, Request, Response, is_own_host, part_of, said
from tracker_raft.net.local_users import is_own_user

PASSED_SHARE: Final = 16
"""Ranges of a large file come straight from the Hub, until they add up to one part in so many. So a
reader of headers and footers fetches no whole files."""
PASSED_MAX: Final = 10_000
"""Files for which that is counted."""
_OWN_SITES: Final = ("", "none", "same-origin")
_RESUMES: Final = re.compile(r"bytes=0*[1-9][0-9]*-")


class HubApi:
    """``own``: the id of this mirror. ``hosts``: the names of this machine. ``opened``: beginnings
    of the cluster's names that every caller gets. ``store_whole`` fetches a content into the store.
    """

    def __init__(
        self,
        hub: Hub,
        hub_files: HubFiles,
        names: OwnNames,
        files: Files,
        store_whole: Callable[[bytes, str], Scanned],
        responder: Responder,
        *,
        own: str,
        hosts: Sequence[str],
        opened: Sequence[str],
        is_local: bool,
    ) -> None:
        self._hub, self._hub_files, self._names, self._files = hub, hub_files, names, files
        self._store_whole, self._responder = store_whole, responder
        self._own, self._hosts, self._opened, self._is_local = own, hosts, opened, is_local
        self._lock = threading.Lock()
        self._passed: dict[bytes, int] = {}

    def answer(self, request: Request) -> Response:
        try:
            return self._answer(request)
        except HubRefusal as error:
            more = {"X-Error-Code": error.reason, "X-Repo-Commit": error.commit}
            return _error(error.status, error.message, more)
        except P2PError as error:
            if isinstance(error, Unavailable) and error.retry_after_s:
                return _error(429, error.message, {"Retry-After": f"{error.retry_after_s:.0f}"})
            return _error(refusal(error).status, error.message, {})

    def _answer(self, request: Request) -> Response:
        is_known_host = is_own_host(request.host, self._hosts)
        if request.site not in _OWN_SITES or (self._is_local and not is_known_host):
            raise HubRefusal(
                "a web page asks, or the caller uses a foreign name for this host", 403
            )
        if request.headers.get(VIA.lower()) == self._own:
            raise HubRefusal("the agent's HF_ENDPOINT leads to its own mirror; unset it there", 508)
        route = route_of(request.target)
        if request.method == "POST" and route.call != "paths-info":
            raise HubRefusal("the mirror is read-only; unset HF_ENDPOINT to write to the Hub", 405)
        is_owner = is_known_host and is_own_user(request.source)
        if route.call == STORED and not is_owner:
            raise HubRefusal("only the user who runs the agent can link to its store", 403)
        own = None
        if route.repo is not None and (is_owner or self._is_opened(name_of(route.repo))):
            own = self._names.find(route.repo, route.revision)
        return self._of_hub(request, route) if own is None else self._of_name(request, route, own)

    def _is_opened(self, name: str) -> bool:
        return any(f"{name}/".startswith(f"{one.rstrip('/')}/") for one in self._opened)

    # -- the cluster's names ----------------------------------------------------------------------

    def _of_name(self, request: Request, route: Route, own: OwnRevision) -> Response:
        revision = own.revision
        if route.call in (FILE, STORED):
            if (file := own.tree.file(route.path)) is None:
                raise revision.lacks(route.path)
            path = "" if own.is_file else route.path
            if route.call == STORED:
                stored = self._store_whole(own.content, name_of(revision.repo))
                paths = (one.path for one in stored.manifest.files)
                return _stored(file, dict(zip(paths, stored.sources, strict=True))[path].path)
            return self._file(request, route, revision, file) or self._send(
                request, revision, file, self._files.open(own.content, path)
            )
        if route.call == "revision":
            return _json(revision.info)
        if route.call == "refs":
            tags = [_ref("tags", *one) for one in self._names.tags(revision.repo).items()]
            main = _ref("heads", "main", revision.commit)
            return _json({"branches": [main], "tags": tags, "converts": [], "pullRequests": []})
        if route.call == OTHER:
            raise HubRefusal(f"{revision.repo} is a name of the cluster, and has only files", 404)
        return _listed(request, route, revision, own.tree)

    # -- the Hub's repositories -------------------------------------------------------------------

    def _of_hub(self, request: Request, route: Route) -> Response:
        hub, authorization = self._hub, request.headers.get("authorization", "")
        if route.repo is None or route.call == OTHER:
            return self._relayed(request)
        is_plain = not _is_true(_fields(request), "expand")
        if route.call == "refs" or (route.call == "revision" and request.query):
            with suppress(Unavailable):
                return self._relayed(request)
        revision = hub.revision(route.repo, route.revision, authorization)
        if route.call == "revision":
            return _json(revision.info)
        if route.call == "refs":
            main = _ref("heads", "main", revision.commit)
            return _json({"branches": [main], "tags": [], "converts": [], "pullRequests": []})
        if route.call in (FILE, STORED):
            file = hub.file(revision, route.path)
            if route.call == STORED:
                return self._store(revision, file)
            return self._file(request, route, revision, file) or self._read(request, revision, file)
        if is_plain and is_small(revision):
            return _listed(request, route, revision, hub.tree(revision))
        try:
            return self._relayed(request)
        except Unavailable:
            return _listed(request, route, revision, hub.tree(revision, ask=False))

    def _relayed(self, request: Request) -> Response:
        authorization = request.headers.get("authorization", "")
        reply, query = self._hub.relay(request.target, authorization, request.body)
        page = f"http://{request.headers.get('host')}{request.target.partition('?')[0]}?{query}"
        return _json(reply, (("Link", f'<{page}>; rel="next"'),) if query else ())

    def _read(self, request: Request, revision: Revision, file: HubFile) -> Response:
        resumes = _RESUMES.fullmatch(request.range.strip()) is not None
        try:
            start, end = part_of(request.range, file.size) or (0, file.size)
        except BadRequest:
            return self._send(request, revision, file, Unread(file.size))  # 416
        if request.headers.get("if-range", _tag(file)) != _tag(file):
            start, end, resumes = 0, file.size, False
        at_hub = partial(self._hub.read, revision, file)
        with ExitStack() as ends:
            found: Scanned | FileFetch | None = self._hub_files.hold(revision, file, ends)
            if found is None and not resumes and self._passes(revision, file, end - start):
                with suppress(P2PError):  # then peers may have it
                    passed = PassedBody(file.size, at_hub(start, end))
                    return self._send(request, revision, file, passed)
            found = found or self._hub_files.obtain(revision, file, ends)
            kept = ExitStack()
            if isinstance(found, FileFetch):
                body: OpenedFile = ArrivingBody(found, start, end, at_hub, kept, resumes=resumes)
            else:
                if resumes and self._hub_files.sent_wrong(file):
                    request = replace(request, range="")
                body = StoredBody(self._hub_files.store_of(revision), found, kept)
            kept.push(ends.pop_all())
        return self._send(request, revision, file, body)

    def _passes(self, revision: Revision, file: HubFile, count: int) -> bool:
        if file.size <= LARGE_BYTES or self._hub_files.is_fetched(revision, file):
            return False
        with self._lock:
            total = self._passed[file.digest] = self._passed.pop(file.digest, 0) + count
            if len(self._passed) > PASSED_MAX:
                del self._passed[next(iter(self._passed))]
        return total <= file.size // PASSED_SHARE

    def _store(self, revision: Revision, file: HubFile) -> Response:
        if not file.size:
            return _stored(file, "")
        with ExitStack() as ends:
            found = self._hub_files.obtain(revision, file, ends)
            if isinstance(found, FileFetch):
                found = ends.enter_context(found.store.hold(found.stored.result()))
            return _stored(file, found.sources[0].path)

    # -- files of both ----------------------------------------------------------------------------

    def _file(
        self, request: Request, route: Route, revision: Revision, file: HubFile
    ) -> Response | None:
        """The response if it needs no bytes. As at the Hub, a branch redirects to its commit:
        clients download from there, so a push after their HEAD changes nothing."""
        if request.method == "HEAD" and route.revision != revision.commit:
            location = "Location", revision.target(file.path)
            linked = ("X-Linked-Etag", _tag(file)), ("X-Linked-Size", str(file.size))
            return Response(307, headers=(location, *linked, ("X-Repo-Commit", revision.commit)))
        if request.method == "HEAD" or not file.size:
            return self._send(request, revision, file, Unread(file.size))
        return None

    def _send(
        self, request: Request, revision: Revision, file: HubFile, body: OpenedFile
    ) -> Response:
        headers = [("X-Repo-Commit", revision.commit)]
        if len(file.digest) == 32:
            headers += [("X-Linked-Etag", _tag(file)), ("X-Linked-Size", str(file.size))]
        return self._responder.file(request, body, tag=_tag(file), headers=headers)


def _listed(request: Request, route: Route, revision: Revision, tree: Tree) -> Response:
    fields = _fields(request)
    if route.call == "paths-info":
        return _json(tree.rows(fields.get("paths", ())))
    rows = tree.below(route.path, recursive=_is_true(fields, "recursive"))
    if rows is None:
        raise revision.lacks(route.path)
    return _json(rows)


def _fields(request: Request) -> Mapping[str, list[str]]:
    return {**request.query, **parse_qs(request.body.decode(errors="replace"))}


def _is_true(fields: Mapping[str, list[str]], name: str) -> bool:
    return fields.get(name, [""])[0].lower() in ("true", "1")


def _tag(file: HubFile) -> str:
    return f'"{file.digest.hex()}"'


def _ref(kind: str, name: str, commit: str) -> dict[str, str]:
    return {"name": name, "ref": f"refs/{kind}/{name}", "targetCommit": commit}


def _stored(file: HubFile, place: str) -> Response:
    return _json({"file": place, "etag": file.digest.hex()})


def _json(value: Any, headers: tuple[tuple[str, str], ...] = ()) -> Response:
    return Response(200, json.dumps(value).encode(), JSON, headers)


def _error(status: int, text: str, more: Mapping[str, str]) -> Response:
    """Clients show ``X-Error-Message``, because the reply to HEAD has no body."""
    headers = {"X-Error-Message": text[:1000], **more}
    plain = ((name, re.sub("[^ -~]", "?", value).strip()) for name, value in headers.items())
    return replace(said(status, text), headers=tuple(one for one in plain if one[1]))
