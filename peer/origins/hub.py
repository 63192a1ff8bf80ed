"""Repositories of the Hugging Face Hub: ``hf://[datasets/]ORG/NAME[@REVISION][/PATH]``.

The revision is resolved to a commit first. The listing and every read name that commit, so a push
changes nothing for a reader.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, Self
from urllib.parse import quote, unquote, urlencode, urlsplit

from msgspec import Struct

from peer.origins.address import KeptAddress
from peer.origins.draft import PART_BYTES_MIN
from peer.origins.files import CORRECT_URL, OriginError, OriginFile, OriginRefused
from peer.origins.http import HttpOrigin
from peer.origins.replies import contradiction
from peer.origins.session import Session, chunks_of
from peer.origins.urls import WEB, in_either_spelling
from tracker_raft.config import MIB

REPLY_BYTES_MAX: Final = 64 * MIB
PAGES_MAX: Final = 10_000
GIT_ID: Final = re.compile("[0-9a-f]{40}(?:[0-9a-f]{24})?")
"""The pattern of the id of a git commit or blob, which is a SHA-1 or a SHA-256."""
_URL: Final = re.compile(
    r"hf://(?:(models|datasets|spaces|kernels)/)?+(\w[\w.-]*(?:/\w[\w.-]*)?+)"
    r"(?:@(refs/pr/\d+|refs/convert/[\w.-]+|[^/]+))?(?:/(.*))?",
    re.ASCII | re.DOTALL,
)
_NEXT: Final = re.compile(r'<([^>]*)>\s*;\s*rel="?next\b')


class HubPath(Struct, frozen=True):
    """A file or folder in a repository."""

    kind: str
    """The type of the repository, such as ``models`` or ``datasets``."""
    repository: str
    revision: str = "main"
    path: str = ""

    @classmethod
    def parse(cls, url: str) -> Self:
        """Parse an ``hf://`` URL. The path stays percent-encoded. Raises :class:`OriginError`."""
        found = _URL.fullmatch(url)
        if found is None:
            raise OriginError(f"{url}: expected hf://[datasets/]ORG/NAME[@REVISION][/PATH]")
        kind, repository, revision, path = found.groups("")
        return cls(kind or "models", repository, unquote(revision) or "main", path.strip("/"))

    def has(self, file: str) -> bool:
        """Return whether ``file`` is this path or lies below it. The path may be encoded or not."""
        return not self.path or f"{file}/".startswith((f"{self.path}/", f"{unquote(self.path)}/"))


class HubOrigin:
    """An origin that is a file or folder on the Hugging Face Hub. ``endpoint`` is the address of
    the Hub. ``credentials`` and ``session`` are as for :class:`HttpOrigin`."""

    has_ranges = True

    def __init__(
        self,
        url: str,
        endpoint: str,
        session: Session,
        credentials: Mapping[str, str] | None = None,
    ) -> None:
        if not endpoint.startswith(WEB):
            raise OriginError("HF_ENDPOINT must begin with https:// or http://; nothing was read")
        self._url, self._at = url, HubPath.parse(url)
        self._endpoint, self._session, self._credentials = endpoint, session, credentials
        self._api = f"{endpoint}/api/{self._at.kind}/{self._at.repository}"

    def commit(self) -> str:
        """Return the commit that the revision points to now. Raises what :meth:`describe`
        raises."""
        found, _ = self._ask(f"{self._api}/revision/{quote(self._at.revision, '')}")
        commit = str(found.get("sha")) if isinstance(found, dict) else ""
        if not GIT_ID.fullmatch(commit):
            raise OriginError(
                f"{self._endpoint} names no commit for {self._url}; nothing was read. Is "
                f"HF_ENDPOINT right?"
            )
        return commit

    def describe(self) -> Sequence[OriginFile]:
        return self.files_at(self.commit())

    def files_at(self, commit: str) -> Sequence[OriginFile]:
        """List the files at ``commit``. Each has its git blob id as its version, and large ones
        have a SHA-256."""

        def listed(url: str) -> Sequence[OriginFile]:
            return self._list(commit, url.removeprefix("hf:///"))

        try:
            return in_either_spelling(f"hf:///{self._at.path}", listed)
        except AttributeError, KeyError, TypeError, ValueError:
            raise OriginError(
                f"{self._endpoint} sends a malformed list of files. Is HF_ENDPOINT right?"
            ) from None

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        # The commit pins it. The ETag is that of whichever server the Hub redirects to.
        one = HttpOrigin(file.place, self._session, self._credentials, is_listed=True)
        return one.read(replace(file, version=""), start, end)

    def close(self) -> None:
        self._session.close()

    def _list(self, commit: str, path: str) -> list[OriginFile]:
        if path:
            rows, _ = self._ask(f"{self._api}/paths-info/{commit}", {"paths": path})
            row = next((row for row in rows if row["path"] == path), None)
            if row is None:
                raise OriginRefused(
                    f"{self._url} does not exist in commit {commit}. {CORRECT_URL}", 404
                )
            if row["type"] == "file":
                return [self._file(commit, "", row)]
        prefix = f"{path}/" if path else ""
        tree = f"{self._api}/tree/{commit}/{quote(path, '')}".rstrip("/")
        files, query = list[OriginFile](), "recursive=true&expand=false"
        for _page in range(PAGES_MAX):
            rows, query = self._ask(f"{tree}?{query}")
            files += (
                self._file(commit, row["path"].removeprefix(prefix), row)
                for row in rows
                if row["type"] == "file" and row["path"].startswith(prefix)
            )
            if not query:
                if not files:
                    raise OriginRefused(f"{self._url} has no files. {CORRECT_URL}")
                return files
        raise OriginError(
            f"the list of {self._url} has more than {PAGES_MAX} pages; not read. Publish its "
            f"folders under separate names"
        )

    def _file(self, commit: str, path: str, row: Mapping[str, Any]) -> OriginFile:
        kind = "" if self._at.kind == "models" else f"{self._at.kind}/"
        place = (
            f"{self._endpoint}/{kind}{self._at.repository}/resolve/{commit}/{quote(row['path'])}"
        )
        digest = (row.get("lfs") or {}).get("oid", "")  # masked in some gated repositories
        sha256 = bytes.fromhex(digest) if re.fullmatch("[0-9a-f]{64}", digest) else b""
        blob = row.get("oid") or ""
        version = blob if GIT_ID.fullmatch(blob) else commit
        # The blob of a large file is its LFS pointer.
        git_blob = bytes.fromhex(blob) if version == blob and not row.get("lfs") else b""
        size = int(row["size"])
        if (stored := int((row.get("lfs") or {}).get("size", size))) != size:
            raise contradiction(self._url, f"it lists {size} and {stored} bytes for {row['path']}")
        address = KeptAddress() if size > PART_BYTES_MIN else None
        return OriginFile(
            path, size, version, sha256=sha256, place=place, git_blob=git_blob, address=address
        )

    def _ask(self, url: str, form: Mapping[str, str] | None = None) -> tuple[Any, str]:
        return ask_json(self._session, url, self._credentials, urlencode(form or {}).encode())


def next_query(link: str) -> str:
    """Return the query of the next page in a ``Link`` header, or "" if there is none."""
    more = _NEXT.search(link)
    return urlsplit(more[1]).query if more else ""


def ask_json(
    session: Session, url: str, credentials: Mapping[str, str] | None, form: bytes = b""
) -> tuple[Any, str]:
    """Request ``url``, and return its JSON reply and the query of the next page.

    Only the query is taken from the ``Link`` header, so the token stays with the endpoint. ``form``
    is the body of a POST.
    """
    with session.request(
        url,
        {"Content-Type": "application/x-www-form-urlencoded"} if form else None,
        credentials=credentials,
        method="POST" if form else "GET",
        body=form or None,
    ) as reply:
        text = bytearray()
        for chunk in chunks_of(url, reply):
            text += chunk
            if len(text) > REPLY_BYTES_MAX:
                raise OriginError(
                    f"{url} answers with over {REPLY_BYTES_MAX} bytes; not read. Is HF_ENDPOINT "
                    f"right?"
                )
        query = next_query(reply.headers.get("Link", ""))
    try:
        return json.loads(text), query
    except ValueError, RecursionError:
        raise OriginError(f"{url} does not answer with JSON. Is HF_ENDPOINT right?") from None
