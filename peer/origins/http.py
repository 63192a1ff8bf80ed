"""Reads files at ``http://`` and ``https://`` URLs.

One request for a byte range shows size, version and whether there are ranges. Each reply is
compared with that, so a file that changes between two requests is noticed.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from typing import Final

from urllib3 import BaseHTTPResponse as Reply

from peer.origins.address import KeptAddress
from peer.origins.files import (
    PUSH_INSTEAD,
    AddressDown,
    AddressLost,
    Clock,
    Interrupted,
    OriginChanged,
    OriginError,
    OriginFile,
    OriginRefused,
)
from peer.origins.redirects import selector
from peer.origins.replies import check_codings, contradiction, extent_of, stated_hash, up_to
from peer.origins.sameness import has_changed, seconds_of
from peer.origins.session import Session, chunks_of, is_same_server
from peer.origins.urls import names_a_folder

CLOCK_STEP_S: Final = 1.0
"""The time resolution of ``Last-Modified``, and of the ETags that servers make of it."""
_WEAK: Final = re.compile(r'W/.*|"?0{32}(-1)?"?')
"""A weak ETag, or the placeholder of a bucket server over a plain directory."""


class HttpOrigin:
    """An origin that is one file at an HTTP URL.

    ``credentials`` are headers for its server (:meth:`Session.request`). :meth:`close` closes the
    session, so a caller that shares one closes that instead. ``is_listed`` says that the file's
    size comes from a listing, not from :meth:`describe`.
    """

    def __init__(
        self,
        url: str,
        session: Session,
        credentials: Mapping[str, str] | None = None,
        *,
        is_listed: bool = False,
    ) -> None:
        self.has_ranges, self._is_listed = True, is_listed
        self._url, self._session, self._credentials = url, session, credentials

    def describe(self) -> Sequence[OriginFile]:
        with self._get(0, 1) as reply:
            target = reply.url or self._url
            extent, headers = extent_of(self._url, reply.status, reply.headers), reply.headers
            size = extent.size
            self.has_ranges = reply.status in (206, 416) or extent.end < size
            if reply.status == 416 and size:
                raise contradiction(self._url, f"it has {size} bytes, but no first one")
        if size == 1:  # or the server gives the size of the range as that of the file
            with self._get(0, 2) as reply:
                if extent_of(self._url, reply.status, reply.headers).size != size:
                    raise contradiction(self._url, "its size depends on the range that is read")
        file = _file_of(size, headers)
        if _is_dated_now(headers):
            time.sleep(CLOCK_STEP_S)  # until then, another write may keep the version
            if file.modified_s:
                with self._get(0, 1) as reply:
                    if _is_dated_now(reply.headers):  # it dates its replies, not the file
                        file = replace(file, modified_s=0)
        is_page = headers.get("Content-Type", "").lower().startswith("text/html")
        is_shown = is_page and "Content-Disposition" not in headers
        is_elsewhere = selector(target) != selector(self._url)
        file = replace(
            file,
            target=target * (target != self._url),
            target_part=selector(target) if is_elsewhere and _version_of(headers) else "",
            is_index_page=is_shown and (names_a_folder(self._url) or names_a_folder(target)),
        )
        return [file]

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        """Yield a byte range of the file, and check that the reply is of the same file."""
        with self._get_same(file, start, end) as reply:
            if reply.status == 416:
                raise OriginChanged(f"{self._url} changed while it was read: it is shorter")
            known = file.size if file.sha256 else None
            extent = extent_of(self._url, reply.status, reply.headers, known)
            now, size = _file_of(extent.size, reply.headers), extent.size
            is_known = bool(file.sha256) or (self._is_listed and size == file.size)
            check_codings(self._url, reply.headers, target=reply.url or "", is_known=is_known)
            if has_changed(file, now):
                raise OriginChanged(
                    f"{self._url} changed while it was read: it has {size} bytes and version "
                    f"{now.version!r}, but had {file.size} and {file.version!r}"
                    + (". If its servers differ, give --sha256" if size == file.size else "")
                )
            at = extent.start
            if not at <= start < extent.end and size:
                raise OriginError(
                    f"{self._url} sends other bytes than those asked for; not read. {PUSH_INSTEAD}"
                )
            for chunk in up_to(self._url, chunks_of(self._url, reply), extent.end - at):
                if wanted := chunk[max(start - at, 0) : end - at]:
                    yield wanted
                at += len(chunk)
                if at >= end:
                    return

    def close(self) -> None:
        self._session.close()

    @contextmanager
    def _get_same(self, file: OriginFile, start: int, end: int) -> Iterator[Reply]:
        """Request a range of the file that was described. Two files can have one ETag, so the first
        target is asked if the redirect now leads elsewhere."""

        def is_at_first(reply: Reply) -> bool:
            return selector(reply.url or self._url) == selector(file.target or self._url)

        def is_right(reply: Reply) -> bool:
            return file.has_piece_hashes or is_at_first(reply)

        with self._get(start, end, file.address) as reply:
            is_twin = not file.digest and _version_of(reply.headers) == file.version != ""
            if is_twin and not file.target and not is_right(reply):
                raise AddressLost(f"{self._url} changed while it was read: it now redirects")
            if not (is_twin and file.target) or is_at_first(reply):
                yield reply
                return
        moved = f"{self._url} now redirects to another address, and the first one cannot be read"
        with ExitStack() as ends:
            try:  # these errors name the target
                credentials = self._credentials if is_same_server(self._url, file.target) else None
                first = HttpOrigin(file.target, self._session, credentials)
                reply = ends.enter_context(first._get(start, end))
            except (Interrupted, OriginError) as error:
                has_expired = isinstance(error, OriginRefused) and error.status in (401, 403, 410)
                if not (has_expired or file.has_piece_hashes):
                    kind = AddressDown if isinstance(error, Interrupted) else AddressLost
                    raise kind(moved, retry_after_s=error.retry_after_s) from None
                reply = ends.enter_context(self._get(start, end))
            if not is_right(reply):  # a retired address may redirect too
                raise AddressLost(moved)
            yield reply

    def _get(
        self, start: int, end: int, address: KeptAddress | None = None
    ) -> AbstractContextManager[Reply]:
        """Request a byte range, and return the reply, which may contain the whole file."""
        wanted = {"Range": f"bytes={start}-{end - 1}"}

        def send(url: str) -> AbstractContextManager[Reply]:
            is_own = url == self._url or is_same_server(self._url, url)
            credentials = self._credentials if is_own else None
            headers = address.ranged(url == self._url, wanted) if address else wanted
            return self._session.request(url, headers, credentials=credentials, accept=[416])

        return send(self._url) if address is None else address.request(self._url, send)


def _file_of(size: int, headers: Mapping[str, str]) -> OriginFile:
    version, stated = _version_of(headers), stated_hash(headers)
    modified = headers.get("Last-Modified", "")
    return OriginFile(
        "",
        size,
        version,
        sha256=stated if len(stated) == 32 else b"",
        git_blob=stated if len(stated) == 20 else b"",
        stated=stated,
        modified_s=0 if modified in version else seconds_of(modified),
        clock=Clock.SERVER,
        listed_s=seconds_of(headers.get("Date")),
    )


def _is_dated_now(headers: Mapping[str, str]) -> bool:
    return headers.get("Last-Modified", "") == headers.get("Date")


def _version_of(headers: Mapping[str, str]) -> str:
    """Return a file's version from its ``ETag`` or ``Last-Modified`` header. A weak ETag alone is
    no version: it may stay the same when the bytes change."""
    etag, modified = headers.get("ETag", ""), headers.get("Last-Modified", "")
    if _WEAK.fullmatch(etag):
        return modified and f"{etag} {modified}"
    return etag or modified
