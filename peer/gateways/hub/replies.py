"""Responses in the Hub's forms: JSON, errors, lists of files, and files."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final
from urllib.parse import quote

from peer.gateways.http.responses import OpenedFile, Responder, Unread
from peer.gateways.hub.listing import (
    BAD_TOKEN,
    HubFile,
    HubRefusal,
    Revision,
    Row,
    Tree,
    without_xet,
)
from peer.gateways.hub.queries import Query
from peer.gateways.hub.routes import FILE, KINDS, Route
from tracker_raft.support.http.messages import JSON, Request, Response, said

FILE_FIELDS: Final = ("download", "noContentDisposition")
"""The query parameters that a request for a file may have. The mirror sends ``Content-Disposition``
only for ``download``."""
_OF_REPO: Final = re.compile(rf"/api/({'|'.join(KINDS)})/.|/(?!api/)")
"""Matches the paths that belong to one repository."""


def as_json(value: Any, headers: tuple[tuple[str, str], ...] = ()) -> Response:
    return Response(200, json.dumps(without_xet(value)).encode(), JSON, headers)


def as_page(request: Request, value: Any, next_query: str) -> Response:
    """Return one page of a JSON list, with a link to the next. ``next_query`` is empty on the last
    page."""
    page = f"{own_address(request)}{request.target.partition('?')[0]}?{next_query}"
    return as_json(value, (("Link", f'<{page}>; rel="next"'),) if next_query else ())


def own_address(request: Request) -> str:
    return f"http://{request.headers.get('host')}"


def as_error(request: Request, status: int, text: str, more: Mapping[str, str]) -> Response:
    """Return an error response with the extra headers ``more``. It repeats ``text`` in
    ``X-Error-Message``, which clients show because a reply to HEAD has no body."""
    headers = {"X-Error-Message": text[:1000], **more}
    plain = ((name, re.sub("[^ -~]", "?", value).strip()) for name, value in headers.items())
    body = as_json({"error": text}) if request.path.startswith("/api/") else said(status, text)
    return replace(body, status=status, headers=tuple(one for one in plain if one[1]))


def as_refusal(request: Request, error: HubRefusal) -> Response:
    """Return the error response for a refusal.

    Clients choose their exception by the code and by the exact text of the Hub, so both are passed
    on. They read 401 without a code as a missing repository only over HTTPS, so the mirror adds
    that code.
    """
    code = error.reason
    if error.hides_repo and error.hub_text != BAD_TOKEN and _OF_REPO.match(request.path):
        code = "RepoNotFound"
    more = {"X-Error-Code": code, "X-Repo-Commit": error.commit}
    if error.hub_text:
        more["X-Error-Message"] = error.hub_text[:1000]
    return as_error(request, error.status, error.message, more)


def as_ref(kind: str, name: str, commit: str) -> dict[str, str]:
    return {"name": name, "ref": f"refs/{kind}/{name}", "targetCommit": commit}


def as_stored(file: HubFile, place: str) -> Response:
    return as_json({"file": place, "etag": file.digest.hex()})


def listed(route: Route, query: Query, revision: Revision, tree: Tree) -> list[Row]:
    """Return the files and folders that a ``tree`` or ``paths-info`` request asks for. Raises
    :class:`HubRefusal`."""
    if route.call == "paths-info":
        return tree.rows(dict.fromkeys(one.strip("/") for one in query.all("paths")))
    rows = tree.below(route.path.rstrip("/"), recursive=query.is_true("recursive"))
    if rows is None:
        raise revision.lacks(route.path)
    return rows


def tag_of(file: HubFile) -> str:
    return f'"{file.digest.hex()}"'


def lfs_pointer(sha256: bytes, size: int) -> bytes:
    """Return the Git LFS pointer, which git stores in place of a large file."""
    text = f"version https://git-lfs.github.com/spec/v1\noid sha256:{sha256.hex()}\nsize {size}\n"
    return text.encode()


def blob_id(data: bytes, commit: str) -> bytes:
    """Return the git blob id of ``data``. The length of ``commit`` shows whether the repository
    uses SHA-1 or SHA-256."""
    algorithm = "sha256" if len(commit) == 64 else "sha1"
    return hashlib.new(algorithm, b"blob %d\0" % len(data) + data, usedforsecurity=False).digest()


def as_file(
    responder: Responder,
    request: Request,
    route: Route,
    revision: Revision,
    file: HubFile,
    open_body: Callable[[], tuple[OpenedFile, bool]],
) -> Response:
    """Return the response to a GET or HEAD request for a file, with the Hub's headers.

    ``open_body`` is called if bytes are needed, and also says whether to ignore the range. As at
    the Hub, a branch redirects to its commit. Clients download from there, so a push after their
    HEAD changes nothing.
    """
    headers = [("X-Repo-Commit", revision.commit)]
    linked = [("X-Linked-Etag", tag_of(file)), ("X-Linked-Size", str(file.size))]
    is_attached = Query(request.query).is_true("download")
    if request.method == "HEAD" and route.call == FILE and route.revision != revision.commit:
        location = revision.target(file.path) + ("?download=true" if is_attached else "")
        return Response(307, headers=(("Location", location), *linked, *headers))
    if len(file.digest) == 32:
        headers += linked
    if is_attached:
        name = quote(file.path.rpartition("/")[2], "")
        headers.append(("Content-Disposition", f"attachment; filename*=UTF-8''{name}"))
    body, is_whole = open_body() if file.size and request.method != "HEAD" else (None, False)
    if not file.size and request.range == "bytes=0-0":  # npm's client asks so for the size
        is_whole, headers = True, [*headers, ("Content-Range", "bytes */0")]
    if is_whole:
        request = replace(request, range="")
    return responder.file(request, body or Unread(file.size), tag=tag_of(file), headers=headers)
