"""Answers that follow from a known commit and its tree, for when the Hub is down. Pure.

The caller's token has been checked for ``revision``. ``tree`` returns the tree as that caller may
see it, or None if it is unknown.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from peer.gateways.hub.listing import Revision, Row, Tree
from peer.gateways.hub.queries import Query
from peer.gateways.hub.replies import as_json, as_ref, listed
from peer.gateways.hub.routes import AUTH, Route
from tracker_raft.support.http.messages import Response, said

_ONLY_MAIN: Final = (
    "X-HF-Warning",
    "mirror-refs; The Hub is down, so the mirror lists only the branch main, and no tags.",
)
"""The warning header of a list of refs that has only ``main``. Clients log it."""
_NO_HISTORY: Final = (
    "X-HF-Warning",
    "mirror-expand; The Hub is down, so the mirror lists files without their last commits and "
    "security scans.",
)


def derived(
    route: Route, query: Query, revision: Revision, tree: Callable[[], Tree | None]
) -> Response | None:
    """Answer a request from cached data while the Hub is down. Return None if only the Hub knows
    the answer. Raises :class:`HubRefusal`."""
    if route.call == AUTH:
        is_open = not (revision.is_restricted or route.path or query.beyond())
        return said(200, "OK") if is_open else None
    if route.call == "refs":
        return _refs(route, query, revision)
    if route.call == "revision":
        return _info(query, revision, tree)
    return _rows(route, query, revision, tree)


def _refs(route: Route, query: Query, revision: Revision) -> Response | None:
    """Answer a ``refs`` request with only the branch ``main``, or return None. The Hub does not say
    whether another revision is a branch or a tag."""
    if route.revision != "main" or query.beyond("include_prs") or query.is_true("include_prs"):
        return None
    main = as_ref("heads", "main", revision.commit)
    return as_json({"branches": [main], "tags": [], "converts": []}, (_ONLY_MAIN,))


def _info(query: Query, revision: Revision, tree: Callable[[], Tree | None]) -> Response | None:
    info, wanted = dict(revision.info), query.all("expand")
    if query.beyond("expand", "blobs"):
        return None
    if query.is_true("blobs"):
        if (known := tree()) is None:
            return None
        rows = known.below("", recursive=True) or ()
        info["siblings"] = [_sibling(row) for row in rows if row["type"] == "file"]
    if not info.keys() >= {*wanted}:
        return None
    return as_json({key: info[key] for key in ("_id", "id", *(wanted or info)) if key in info})


def _sibling(row: Row) -> dict[str, Any]:
    sibling = {"rfilename": row["path"], "blobId": row.get("oid"), "size": row.get("size")}
    if lfs := row.get("lfs"):
        sibling["lfs"] = {"sha256" if key == "oid" else key: one for key, one in lfs.items()}
    return sibling


def _rows(
    route: Route, query: Query, revision: Revision, tree: Callable[[], Tree | None]
) -> Response | None:
    """Answer a ``tree`` or ``paths-info`` request from the cached tree, or return None. The rows
    lack each file's last commit and security scan, which clients treat as optional."""
    understood = "recursive" if route.call == "tree" else "paths"
    if query.beyond(understood, "expand") or (known := tree()) is None:
        return None
    rows = listed(route, query, revision, known)
    return as_json(rows, (_NO_HISTORY,) if rows and query.is_true("expand") else ())
