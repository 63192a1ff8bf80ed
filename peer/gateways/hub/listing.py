"""Repositories and their files, as the Hub's JSON describes them. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import quote

from msgspec import Struct

from peer.gateways.pull_through.blob import Refusal

COMMIT: Final = re.compile("[0-9a-f]{40}(?:[0-9a-f]{24})?")
"""The pattern of a commit id, and also of a file's hash. A repository uses SHA-1 or SHA-256."""
BAD_TOKEN: Final = "Invalid credentials in Authorization header"
"""The Hub's ``X-Error-Message`` for a wrong or expired token. It comes with 401 and no code."""

Row = Mapping[str, Any]
"""A file or folder in the reply to ``tree``."""


class HubRefusal(Refusal):
    """An error reply in the Hub's terms. ``reason`` is its ``X-Error-Code``, and ``hub_text`` is
    the ``X-Error-Message`` that the Hub sent. Either may be empty."""

    def __init__(
        self, message: str, status: int, reason: str = "", commit: str = "", hub_text: str = ""
    ) -> None:
        super().__init__(message, status)
        self.reason, self.commit, self.hub_text = reason, commit, hub_text

    @property
    def hides_repo(self) -> bool:
        """Whether the caller may see nothing of the repository."""
        return self.reason == "RepoNotFound" or (self.status == 401 and not self.reason)


class Repo(Struct, frozen=True):
    kind: str
    """The type of the repository, such as ``models`` or ``datasets``."""
    name: str

    def __str__(self) -> str:
        """Return the repository's name as it appears in the URLs of its files."""
        return self.name if self.kind == "models" else f"{self.kind}/{self.name}"

    @property
    def api(self) -> str:
        return f"/api/{self.kind}/{self.name}"


@dataclass(frozen=True, slots=True)
class Revision:
    """One commit of a Hub repository, as one caller may see it."""

    repo: Repo
    commit: str
    info: Mapping[str, Any] = field(repr=False)
    """The JSON that the Hub's ``revision`` call returned for this commit."""
    is_restricted: bool = False
    """Whether the repository is private or gated."""
    authorization: str = field(default="", repr=False)
    """The caller's ``Authorization`` header."""

    def target(self, path: str) -> str:
        """Return the URL path of a file at this commit, on the Hub or on the mirror."""
        return f"/{self.repo}/resolve/{self.commit}/{quote(path)}"

    def lacks(self, path: str) -> HubRefusal:
        """Return the 404 error for a missing file. It names the commit, so that clients cache
        it."""
        text = f"{path!r} does not exist in {self.repo} at {self.commit}"
        return HubRefusal(text, 404, "EntryNotFound", self.commit)


class HubFile(Struct, frozen=True):
    path: str
    size: int
    digest: bytes
    """The SHA-256 of a large file, else the id of its git blob. It is the ETag."""

    @classmethod
    def of(cls, path: str, size: Any, digest: Any) -> HubFile:
        """Build a file from the size and hash that the Hub sent. Raise :class:`HubRefusal` if
        either is invalid, because the file could then not be verified."""
        if not COMMIT.fullmatch(str(digest)) or not re.fullmatch("[0-9]{1,18}", str(size)):
            raise HubRefusal(
                f"the Hub names no hash or no size for {path!r}; unset HF_ENDPOINT to read it "
                f"from the Hub",
                502,
            )
        return cls(path, int(size), bytes.fromhex(digest))

    @classmethod
    def of_row(cls, row: Row) -> HubFile:
        return cls.of(row["path"], row.get("size"), (row.get("lfs") or row).get("oid"))


class Tree:
    """All files and folders of one commit."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self._rows = {row["path"]: row for row in rows}
        for path in [*self._rows]:
            while (path := path.rpartition("/")[0]) and path not in self._rows:
                self._rows[path] = {"type": "directory", "oid": "0" * 40, "size": 0, "path": path}

    def file(self, path: str) -> HubFile | None:
        row = self._rows.get(path)
        return HubFile.of_row(row) if row is not None and row["type"] == "file" else None

    def rows(self, paths: Iterable[str]) -> list[Row]:
        """Return the row of each of ``paths`` that exists in the tree."""
        return [self._rows[path] for path in paths if path in self._rows]

    def below(self, folder: str, *, recursive: bool) -> list[Row] | None:
        """Return the rows of the entries in ``folder``, or None if there is no such folder."""
        prefix = f"{folder}/" if folder else ""
        rows = [
            row
            for path, row in self._rows.items()
            if path.startswith(prefix) and (recursive or "/" not in path[len(prefix) :])
        ]
        return rows if rows or not folder else None


def is_restricted(info: Mapping[str, Any], *, with_token: bool) -> bool:
    """Return whether a repository is private or gated. One that was read with a token counts as
    restricted, unless the Hub says that it is neither."""
    return any(info.get(key, with_token) for key in ("private", "gated"))


def commit_named_in(reply: Any) -> str:
    """Return the commit id in the Hub's ``revision`` reply, or that of ``main`` in a ``refs``
    reply. Return the empty string if there is none."""
    with suppress(AttributeError, KeyError, TypeError):
        branches = {one["name"]: one["targetCommit"] for one in reply.get("branches", ())}
        return str(branches.get("main") or reply["sha"])
    return ""


def without_xet(value: Any) -> Any:
    """Return a copy of a JSON value without its Xet keys. A client that saw them would download
    from the Hub's Xet storage instead of the mirror."""
    if isinstance(value, dict):
        hidden = ("xetHash", "xetEnabled")
        return {key: without_xet(one) for key, one in value.items() if key not in hidden}
    return [*map(without_xet, value)] if isinstance(value, list) else value
