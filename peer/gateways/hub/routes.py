"""Decodes the paths that clients of the Hub ask for. Pure."""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import unquote

from msgspec import Struct

from peer.gateways.hub.listing import HubRefusal, Repo
from tracker_raft.support.checks import is_plain_path

KINDS: Final = ("models", "datasets", "spaces", "kernels")
FILE: Final = "resolve"
RAW: Final = "raw"
"""The API call that returns a file as git stores it, so a large file comes as an LFS pointer."""
AUTH: Final = "auth-check"
XET_TOKEN: Final = "xet-read-token"
STORED: Final = "p2p-stored"
"""The API call that returns a file's path in the store. Only the mirror has it, not the Hub."""
OTHER: Final = "other"
_CALLS: Final = ("revision", "tree", "paths-info", "refs", "commits", AUTH, XET_TOKEN, STORED)
_REPO: Final = re.compile(r"\w[\w.-]{0,95}(?:/\w[\w.-]{0,95})?", re.ASCII)


class Route(Struct, frozen=True):
    """The API call, repository, revision and file that a request's path names. ``call`` is
    ``resolve``, ``revision``, ``tree``, ``paths-info``, ``refs``, ``commits``, or a constant of
    this module."""

    call: str
    repo: Repo | None = None
    revision: str = "main"
    path: str = ""


def route_of(target: str) -> Route:
    """Parse a request's target into a route, or raise :class:`HubRefusal`. ``target`` must still be
    percent-encoded, because a revision may contain a slash."""
    parts = [unquote(part) for part in target.partition("?")[0].strip("/").split("/")]
    if not is_plain_path("/".join(parts), allowed=("",)):
        raise HubRefusal("a path must have no '.' or '..' segment", 400)
    if parts[0] == "api":
        if "xet-write-token" in parts[3:5]:
            raise read_only()
        if len(parts) < 3 or parts[1] not in KINDS:
            if XET_TOKEN in parts:
                raise HubRefusal("the mirror has no buckets; unset HF_ENDPOINT to read them", 501)
            return Route(OTHER)
        kind, parts = parts[1], parts[2:]
        unknown = Route("revision" if len(parts) <= 2 else OTHER, _repo(kind, parts[:2]))
        # Other calls have a revision, so ORG/tree is a repository.
        return _divided(kind, parts, _CALLS if len(parts) > 2 else ("refs", AUTH)) or unknown
    found = _divided(parts[0], parts[1:], (FILE, RAW)) if parts[0] in KINDS[1:] else None
    found = found or _divided("models", parts, (FILE, RAW))
    if found is None or not found.path:
        text = "this mirror of the Hugging Face Hub has files and the API: set HF_ENDPOINT to it"
        raise HubRefusal(text, 501 if len(parts) > 1 else 404)  # 404 would deny what the Hub has
    return found


def read_only() -> HubRefusal:
    return HubRefusal("the mirror is read-only; unset HF_ENDPOINT to write to the Hub", 405)


def _divided(kind: str, parts: list[str], calls: tuple[str, ...]) -> Route | None:
    """Split path segments into repository, call, revision and file. Return None unless one of
    ``calls`` follows the repository's name, which has two segments or one."""
    for count in (2, 1):
        if len(parts) > count and parts[count] in calls:
            if parts[count] == AUTH:  # no revision follows, but maybe "write"
                return Route(AUTH, _repo(kind, parts[:count]), path="/".join(parts[count + 1 :]))
            revision, *path = parts[count + 1 :] or ["main"]
            return Route(parts[count], _repo(kind, parts[:count]), revision, "/".join(path))
    return None


def _repo(kind: str, parts: list[str]) -> Repo:
    name = "/".join(parts)
    if not _REPO.fullmatch(name):
        raise HubRefusal(
            f"{name[:200]!a} is not the name of a repository; expected ORG/NAME",
            404,
            "RepoNotFound",
        )
    return Repo(kind, name)
