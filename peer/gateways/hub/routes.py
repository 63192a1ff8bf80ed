"""Decodes the paths that clients of the Hub ask for. Pure."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import unquote

from peer.gateways.hub.listing import HubRefusal, Repo
from tracker_raft.structs import dataclass

KINDS: Final = ("models", "datasets", "spaces", "kernels")
FILE: Final = "resolve"
STORED: Final = "p2p-stored"
"""Not the Hub's: where a file is in the store."""
OTHER: Final = "other"
_CALLS: Final = ("revision", "tree", "paths-info", "refs", STORED)
_REPO: Final = re.compile(r"\w[\w.-]{0,95}(?:/\w[\w.-]{0,95})?", re.ASCII)


@dataclass(frozen=True, slots=True)
class Route:
    """``call``: ``resolve``, ``revision``, ``tree``, ``paths-info``, ``refs``, or another one."""

    call: str
    repo: Repo | None = None
    revision: str = "main"
    path: str = ""


def route_of(target: str) -> Route:
    """``target``: as it was sent, because a revision may have an encoded slash. Raises
    :class:`HubRefusal`."""
    parts = [unquote(part) for part in target.partition("?")[0].strip("/").split("/")]
    if not {".", ".."}.isdisjoint("/".join(parts).split("/")):
        raise HubRefusal("a path has no '.' or '..' segment", 400)
    if parts[0] == "api":
        if any(part.startswith("xet-") and part.endswith("-token") for part in parts[3:5]):
            raise HubRefusal("the mirror does not speak Xet", 404)
        if len(parts) < 3 or parts[1] not in KINDS:
            return Route(OTHER)
        kind, parts = parts[1], parts[2:]
        unknown = Route("revision" if len(parts) <= 2 else OTHER, _repo(kind, parts[:2]))
        return _divided(kind, parts, _CALLS) or unknown
    found = _divided(parts[0], parts[1:], (FILE,)) if parts[0] in KINDS[1:] else None
    found = found or _divided("models", parts, (FILE,))
    if found is None or not found.path:
        raise HubRefusal("this is a mirror of the Hugging Face Hub: set HF_ENDPOINT to it", 404)
    return found


def _divided(kind: str, parts: list[str], calls: tuple[str, ...]) -> Route | None:
    """The name of a repository has two segments, or one."""
    for count in (2, 1):
        if len(parts) > count and parts[count] in calls:
            revision, *path = parts[count + 1 :] or ["main"]
            return Route(parts[count], _repo(kind, parts[:count]), revision, "/".join(path))
    return None


def _repo(kind: str, parts: list[str]) -> Repo:
    name = "/".join(parts)
    if not _REPO.fullmatch(name):
        raise HubRefusal(f"{name[:200]!a} is not the name of a repository", 404, "RepoNotFound")
    return Repo(kind, name)
