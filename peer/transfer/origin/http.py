"""Reads files at ``http://`` and ``https://`` URLs.

One request for a byte range shows size, version and whether there are ranges. Each reply is
compared with that, so a file that changes between two requests is noticed.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Final

from urllib3 import BaseHTTPResponse as Reply

from peer.transfer.origin.address import KeptAddress
from peer.transfer.origin.files import (
    PUSH_INSTEAD,
    AddressDown,
    AddressLost,
    Interrupted,
    OriginChanged,
    OriginError,
    OriginFile,
    OriginRefused,
)
from peer.transfer.origin.redirects import selector, unsigned
from peer.transfer.origin.replies import check_codings, contradiction, extent_of, up_to
from peer.transfer.origin.session import Session, chunks_of, is_same_server
from peer.transfer.origin.urls import names_a_folder

CLOCK_STEP_S: Final = 1.0
"""The time resolution of ``Last-Modified``, and of the ETags that servers make of it."""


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
        if headers.get("Last-Modified", "") == headers.get("Date"):
            time.sleep(CLOCK_STEP_S)  # until then, another write may keep the version
        is_page = headers.get("Content-Type", "").lower().startswith("text/html")
        is_shown = is_page and "Content-Disposition" not in headers
        is_elsewhere = selector(target) != selector(self._url)
        file = OriginFile(
            *("", size, _version_of(headers)),
            target=target * (target != self._url),
            target_part=selector(target) if is_elsewhere and _version_of(headers) else "",
            is_index_page=is_shown and (names_a_folder(self._url) or names_a_folder(target)),
        )
        return [file]

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        """Yield a byte range of the file, and check that its size and version are unchanged.

        The version is not compared if the file has none, or has a hash: servers behind one address
        often have different ETags for the same bytes.
        """
        with self._get_same(file, start, end) as reply:
            if reply.status == 416:
                raise OriginChanged(f"{self._url} changed while it was read: it is shorter")
            known = file.size if file.sha256 else None
            extent = extent_of(self._url, reply.status, reply.headers, known)
            version, size = _version_of(reply.headers), extent.size
            is_known = bool(file.sha256) or (self._is_listed and size == file.size)
            check_codings(self._url, reply.headers, target=reply.url or "", is_known=is_known)
            if size != file.size or (file.version not in ("", version) and not file.sha256):
                raise OriginChanged(
                    f"{self._url} changed while it was read: it has {size} bytes and version "
                    f"{version!r}, but had {file.size} and {file.version!r}"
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

        def is_right(reply: Reply) -> bool:
            first = file.target or self._url
            return file.has_piece_hashes or selector(reply.url or self._url) == selector(first)

        with self._get(start, end, file.address) as reply:
            is_twin = not file.sha256 and _version_of(reply.headers) == file.version != ""
            if is_twin and not file.target and not is_right(reply):
                raise AddressLost(f"{self._url} changed while it was read: it now redirects")
            is_elsewhere = file.target and unsigned(reply.url or self._url) != unsigned(file.target)
            if not (is_twin and is_elsewhere):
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
            return self._session.request(url, wanted, credentials=credentials, accept=[416])

        return send(self._url) if address is None else address.request(self._url, send)


def _version_of(headers: Mapping[str, str]) -> str:
    """Return a file's version from its ``ETag`` or ``Last-Modified`` header. A weak ETag alone is
    no version: it may stay the same when the bytes change."""
    etag, modified = headers.get("ETag", ""), headers.get("Last-Modified", "")
    if etag.startswith("W/"):
        return modified and f"{etag} {modified}"
    return etag or modified
