"""Answers Hub API requests for the cluster's own names. They have no upstream to forward to, so the
mirror refuses a request that it does not understand."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final
from urllib.parse import quote

from peer.files.source.scan import Scanned
from peer.gateways.http.responses import Responder
from peer.gateways.hub.digests import Digests, OwnFile
from peer.gateways.hub.listing import HubFile, HubRefusal, Row
from peer.gateways.hub.names import OwnNames, OwnRevision, name_of
from peer.gateways.hub.queries import Query
from peer.gateways.hub.replies import (
    as_file,
    as_json,
    as_page,
    as_ref,
    as_stored,
    blob_id,
    lfs_pointer,
    listed,
)
from peer.gateways.hub.routes import AUTH, FILE, RAW, STORED, Route
from tracker_raft.support.http.messages import Request, Response, said

NO_DATE: Final = "1970-01-01T00:00:00.000Z"
"""The placeholder for every date in a reply. Trackers record no dates, and clients need one."""
UNHASHED: Final = "0" * 16
"""The prefix of the placeholder ``oid`` of a file whose hash is not known. Clients need 40 digits
there."""
_CONSTANT: Final = {
    "private": True,
    "gated": False,
    "disabled": False,
    "tags": [],
    "downloads": 0,
    "likes": 0,
    "lastModified": NO_DATE,
}
_UNSET: Final = ("pipeline_tag", "library_name", "author")
"""The repository properties that a client may request but that never have a value. The reply omits
them, as the Hub's does."""


class OwnApi:
    """Answers Hub API requests for the cluster's own names. ``store_whole`` fetches a version into
    the store. Any thread may use it."""

    def __init__(
        self,
        names: OwnNames,
        digests: Digests,
        store_whole: Callable[[bytes, str], Scanned],
        responder: Responder,
    ) -> None:
        self.names, self._digests = names, digests
        self._store_whole, self._responder = store_whole, responder

    def answer(self, request: Request, route: Route, query: Query, own: OwnRevision) -> Response:
        repo = own.revision.repo
        if route.call in (FILE, RAW, STORED):
            return self._file(request, route, own)
        if route.call in ("tree", "paths-info"):
            return self._list(request, route, query, own)
        if route.call == "revision":
            return as_json(self._info(query, own))
        if route.call == "refs":
            query.allow("include_prs")
            tags = [as_ref("tags", *one) for one in self.names.tags(repo).items()]
            main = as_ref("heads", "main", own.revision.commit)
            return as_json({"branches": [main], "tags": tags, "converts": [], "pullRequests": []})
        if route.call == AUTH:
            query.allow()
            if route.path:
                raise HubRefusal(f"the mirror is read-only; 'p2p-cluster push' writes {repo}", 403)
            return said(200, "OK")
        raise HubRefusal(
            f"{repo} is a name of the cluster, and has only files; list or download them", 404
        )

    def _file(self, request: Request, route: Route, own: OwnRevision) -> Response:
        if (found := own.files.get(route.path)) is None:
            raise own.revision.lacks(route.path)
        file = HubFile(route.path, found.entry.size, found.key[:20])
        if route.call == STORED:
            stored = self._store_whole(own.content, name_of(own.revision.repo))
            self._digests.hash_stored(found)
            paths = [one.path for one in stored.manifest.files]
            return as_stored(file, stored.sources[paths.index(found.entry.path)].path)
        return as_file(
            self._responder,
            request,
            route,
            own.revision,
            file,
            lambda: (self._digests.open(found), False),
        )

    def _info(self, query: Query, own: OwnRevision) -> dict[str, Any]:
        query.allow("expand", "blobs")
        siblings = [{"rfilename": path, "size": one.entry.size} for path, one in own.files.items()]
        if query.is_true("blobs"):
            self._digests.learn(own.files.values())
            for sibling, file in zip(siblings, own.files.values(), strict=True):
                hashes = self._hashes(file, own, "sha256")
                sibling.update(blobId=hashes.pop("oid"), **hashes)
        name = own.revision.repo.name
        info = {**_CONSTANT, "sha": own.revision.commit, "siblings": siblings}
        wanted = query.all("expand") or [*info]
        for one in wanted:
            if one not in info and one not in _UNSET:
                known = ", ".join(sorted(info))
                text = f"{name} is a name of the cluster, which has no {one[:80]!a}, only {known}"
                raise HubRefusal(text, 400)
        return {"id": name, **{one: info[one] for one in wanted if one in info}}

    def _list(self, request: Request, route: Route, query: Query, own: OwnRevision) -> Response:
        fields = ("recursive", "limit", "cursor") if route.call == "tree" else ("paths",)
        query.allow("expand", *fields)
        rows = listed(route, query, own.revision, own.tree)
        start = query.number("cursor", 0, 0)
        end = start + query.number("limit", 1, len(rows) + 1)
        more: dict[str, Any] = {}
        if query.is_true("expand"):  # a version is a commit without a parent
            title = name_of(own.revision.repo)
            more["lastCommit"] = {"id": own.revision.commit, "title": title, "date": NO_DATE}
        page = [(row, own.files.get(row["path"])) for row in rows[start:end]]
        self._digests.learn(file for _, file in page if file is not None)
        full: list[Row] = [
            {**row, **(self._hashes(file, own, "oid") if file else {}), **more}
            for row, file in page
        ]
        if end >= len(rows):
            return as_json(full)
        pinned = f"{own.revision.repo.api}/tree/{own.revision.commit}/{quote(route.path)}"
        return as_page(replace(request, target=pinned), full, query.encoded(cursor=end))

    def _hashes(self, file: OwnFile, own: OwnRevision, name: str) -> dict[str, Any]:
        """Return the size and hash fields of ``file``, as the Hub lists a file in LFS. ``name`` is
        the JSON key for its SHA-256."""
        size, commit = file.entry.size, own.revision.commit
        if not size:
            return {"size": 0, "oid": blob_id(b"", commit).hex()}
        if (sha256 := self._digests.of(file)) is None:
            return {"size": size, "oid": (UNHASHED + file.key.hex())[:40]}
        pointer = lfs_pointer(sha256, size)
        lfs = {name: sha256.hex(), "size": size, "pointerSize": len(pointer)}
        return {"size": size, "oid": blob_id(pointer, commit).hex(), "lfs": lfs}
