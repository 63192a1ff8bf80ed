"""Builds HTTP responses from blocking work: handlers run in threads, and files stream in parts."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from concurrent.futures import Future
from dataclasses import replace
from functools import partial
from typing import Final, Protocol, TypeVar

from peer.gateways.http.conditions import Outcome, evaluate
from peer.support.boundary import BOUNDARY
from peer.tasks import Pool, Scope
from peer.transfer.download.request import Resolved
from tracker_raft.errors import (
    BadRequest,
    Forbidden,
    LocalError,
    NotFound,
    P2PError,
    Refused,
    Unavailable,
)
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.messages import Part, Request, Response, part_of, said
from tracker_raft.support.http.port import DATA, Handler

T = TypeVar("T")

READERS_MAX: Final = DATA.connections_max
"""The most threads that read files or wait for their pieces. They start as they are needed."""
PART_BYTES: Final = 1024 * 1024
BYTES: Final = "application/octet-stream"
_STATUS: Final = (
    (Unavailable, 503),
    (NotFound, 404),
    (Forbidden, 403),
    (BadRequest, 400),
    (Refused, 409),
)

Headers = Sequence[tuple[str, str]]


class OpenedFile(Protocol):
    """The interface of a file that one HTTP response sends. Subclasses inherit methods that do
    nothing."""

    size: int

    def read(self, position: int, count: int) -> Part:
        """Wait for up to ``count`` verified bytes, at least one. A :class:`P2PError` breaks the
        response off."""
        raise LocalError("only the size of this file is known")

    def confirm(self) -> None:
        """Make any final check of the file, before the last part of the response is sent. This may
        wait, and a :class:`P2PError` breaks the response off."""
        return

    def leave(self, complete: bool) -> None:
        """Note that the response has ended, and make a waiting read end soon. ``complete`` says
        whether it reached its last byte. This runs in the event loop, so it must not block."""
        return

    def close(self) -> None:
        """Release the file. This is the last call, but a read may still be running in another
        thread."""
        return


class Unread(OpenedFile):
    """Stands for a file in the response to a HEAD request."""

    def __init__(self, size: int) -> None:
        self.size = size


class HeldBody(OpenedFile):
    """A body that is in memory."""

    def __init__(self, data: bytes) -> None:
        self.size, self._data = len(data), data

    def read(self, position: int, count: int) -> Part:
        return self._data[position : position + count]


def held_back(response: Response, found: Resolved | None) -> Response:
    """Return ``response``, adding ``X-P2P-Held-Back`` if it carries the version that this host's
    link points to instead of the tag's version."""
    if found is None or not found.held_back:
        return response
    return replace(response, headers=(*response.headers, ("X-P2P-Held-Back", found.held_back)))


def refusal(error: P2PError) -> Response:
    found = (status for kind, status in _STATUS if isinstance(error, kind))
    return said(next(found, 503), error.message)


def unmet(request: Request, tag: str, headers: Headers = ()) -> Response | None:
    """Return a 304 or 412 response if the conditional headers of ``request`` call for one, else
    None. ``tag`` is the ETag of the document."""
    headers = (("ETag", tag), *headers)
    match evaluate(request.headers, tag):
        case Outcome.FAILED:
            return Response(412, b"it has another ETag than If-Match names\n", headers=headers)
        case Outcome.NOT_MODIFIED:
            return Response(304, headers=headers)
        case _:
            return None


class Responder:
    """Runs blocking handlers and file reads for an agent's HTTP ports in a pool of threads. The
    threads end with ``scope``."""

    def __init__(self, scope: Scope) -> None:
        self._pool = Pool(scope, "agent-read", limit=READERS_MAX)

    def handler(self, answer: Callable[[Request], Response]) -> Handler:
        """Return an asynchronous handler that runs ``answer`` in a thread. A :class:`P2PError` from
        ``answer`` becomes an error response (:func:`refusal`)."""

        async def handle(request: Request, connection: HttpConnection) -> Response:
            try:
                answering = self._pool.submit(partial(answer, request))
                return await asyncio.wrap_future(answering)
            except asyncio.CancelledError:
                answering.add_done_callback(_end_unsent)
                raise
            except P2PError as error:
                return refusal(error)

        return handle

    def file(
        self,
        request: Request,
        opened: OpenedFile,
        *,
        tag: str,
        kind: str = BYTES,
        headers: Headers = (),
    ) -> Response:
        """Return a response that streams the file or the requested range, or else a 304, 412 or
        416. ``tag`` is the file's strong ETag, with the quotes. ``opened`` is closed in every
        case."""
        part, response = None, unmet(request, tag, headers)
        try:
            if evaluate(request.headers, tag) is Outcome.PROCEED:
                part = part_of(request.range, opened.size)
        except BadRequest as error:
            response = said(416, error.message, Content_Range=f"bytes */{opened.size}")
        if response is not None:
            opened.leave(complete=False)
            opened.close()
            return response
        start, end = part or (0, opened.size)
        headers = [("Accept-Ranges", "bytes"), ("ETag", tag), *headers]
        if part is not None:
            headers.append(("Content-Range", f"bytes {start}-{end - 1}/{opened.size}"))
        body = _Body(opened, start, end)
        return Response(
            200 if part is None else 206,
            kind=kind,
            headers=tuple(headers),
            parts=self._parts(body),
            length=end - start,
            end=partial(self._release, body),
        )

    def _start(self, work: Callable[[], T]) -> asyncio.Future[T]:
        return asyncio.wrap_future(self._pool.submit(work))

    async def _parts(self, body: _Body) -> AsyncGenerator[Part]:
        """Yield the parts of ``body``. Each part is read and hashed while the previous one is
        sent."""
        coming = [] if body.is_read else [self._start(body.read)]
        try:
            while coming:
                await coming[0]
                if not body.is_read:
                    coming.append(self._start(body.read))
                yield coming.pop(0).result()  # no name keeps it while a slow client reads
        finally:
            for unwanted in coming:
                if not unwanted.cancel() and not unwanted.cancelled():
                    unwanted.exception()  # or asyncio logs it

    def _release(self, body: _Body) -> None:
        """Close the file of a finished response in the thread pool. Wake its readers first, because
        all threads may be waiting for pieces."""
        body.file.leave(complete=body.is_read)
        close = partial(BOUNDARY.guard, "closing a file", body.file.close)
        try:
            self._pool.submit(close)
        except P2PError:  # the agent is stopping
            close()


def _end_unsent(answering: Future[Response]) -> None:
    """Release the file or fetch that a response holds, when nobody waits for that response any
    more."""
    if answering.cancelled() or answering.exception() is not None:
        return
    if (end := answering.result().end) is not None:
        end()


class _Body:
    """The byte range of a file that one response has yet to read."""

    def __init__(self, file: OpenedFile, start: int, end: int) -> None:
        self.file, self._position, self._end = file, start, end

    @property
    def is_read(self) -> bool:
        return self._position == self._end

    def read(self) -> Part:
        part = self.file.read(self._position, min(PART_BYTES, self._end - self._position))
        if not part:
            raise LocalError(f"the file ends at {self._position}, before its size")
        if self._position + len(part) == self._end:
            self.file.confirm()
        self._position += len(part)
        return part
