"""What the programs of this host can ask the agent, over HTTP.

===============================  =================================================================
path                             answers with
===============================  =================================================================
``/agent``                       the release, peer id, process and store of this agent
``/contents``                    what is in the store, and what is being fetched
``/fetch/REFERENCE``             server-sent events until the content is in the store
``/stored/REFERENCE[/PATH]``     where a file of the store is and the hashes of its pieces, for
                                 programs that can read it there
``/content/REFERENCE[/PATH]``    the bytes of a file, also while they arrive; the files of a
                                 directory
===============================  =================================================================

A reference is a name, ``NAME@TAG``, ``NAME@vN`` or a content id. Names are looked up with the
rights of the agent. A program that looked up a name itself asks for the content id.
"""

from __future__ import annotations

import asyncio
import json
import mimetypes
import os
from collections.abc import AsyncGenerator, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

from peer.agent.fetches import ContentFetch, Fetches
from peer.agent.files import ContentFile, OpenedFile, SingleFile, StoredFiles
from peer.agent.references import divisions
from peer.agent_client import events
from peer.announce.trackers import FileRegistry
from peer.content.manifest import Manifest
from peer.content_store import ContentStore
from peer.download.arriving import file_number
from peer.node import Peer
from tracker_raft.errors import BadRequest, Forbidden, NotFound, P2PError, Refused
from tracker_raft.http.conditions import Outcome, evaluate
from tracker_raft.http.connection import HttpConnection
from tracker_raft.http.messages import (
    EVENTS,
    JSON,
    Request,
    Response,
    part_of,
    said,
)
from tracker_raft.http.streams import event
from tracker_raft.net.local_users import is_own_user
from tracker_raft.protocol.commands import parse_content_hex
from tracker_raft.versions import SOFTWARE

T = TypeVar("T")

REPORT_S: Final = 0.2
"""Between two events of a fetch."""
READERS_MAX: Final = 256
"""Threads that read files, or wait for their pieces."""
PART_BYTES: Final = 256 * 1024
OWN_SITES: Final = ("", "none", "same-origin")
"""What a browser says if no page of others has caused a request."""
_STATUS: Final = ((NotFound, 404), (Forbidden, 403), (BadRequest, 400), (Refused, 409))


class Interface:
    """Answers requests. All methods are for the event loops of HTTP ports."""

    def __init__(
        self, peer: Peer, store: ContentStore, fetches: Fetches, trackers: FileRegistry
    ) -> None:
        self._peer = peer
        self._store = store
        self._stored = StoredFiles(store)
        self._fetches = fetches
        self._trackers = trackers
        self._readers = ThreadPoolExecutor(READERS_MAX, thread_name_prefix="agent-read")

    def removed(self, content: bytes) -> None:
        """A content is no longer in the store. Any thread."""
        self._stored.forget(content)

    def close(self) -> None:
        """After the ports and all fetches have ended."""
        self._readers.shutdown()

    async def answer_web(self, request: Request, connection: HttpConnection) -> Response:
        """As :meth:`answer`, at a port that all users and all web pages of this host reach."""
        if not is_own_user(connection.place.source):
            return said(403, "this is only for programs of the user who runs the agent")
        if request.site not in OWN_SITES:
            return said(403, "a page of another site asks for this; open the address itself")
        return await self.answer(request, connection)

    async def answer(self, request: Request, connection: HttpConnection) -> Response:
        """For a socket that only this user can open."""
        _, page, *rest = request.path.split("/", 2)
        try:
            match page, *rest:
                case ["agent"]:
                    return _json(await self._run(self._about))
                case ["contents"]:
                    return _json(await self._run(self._contents))
                case ["fetch", reference]:
                    return await self._run(partial(self._fetch, reference, request))
                case ["stored", reference]:
                    return _json(await self._run(partial(self._stored_file, reference)))
                case ["content", reference]:
                    return await self._run(partial(self._content, reference, request))
        except P2PError as error:
            found = (status for kind, status in _STATUS if isinstance(error, kind))
            return said(next(found, 503), error.message)
        return said(404, "nothing is here; try /contents, or /content/NAME")

    async def _run(self, work: Callable[[], T]) -> T:
        """In a thread, because the store reads the disk and a look-up asks the trackers."""
        return await asyncio.get_running_loop().run_in_executor(self._readers, work)

    # -- about the agent --------------------------------------------------------------------------

    def _about(self) -> dict[str, Any]:
        return {
            "interface": events.INTERFACE,
            "release": SOFTWARE,
            "peer": self._peer.id,
            "pid": os.getpid(),
            "store": str(self._store.directory),
            "store_bytes": self._store.used_bytes(),
            "store_limit_bytes": self._store.limit_bytes,
        }

    def _contents(self) -> list[dict[str, Any]]:
        stored = [
            {
                "content": one.content.hex(),
                "names": one.names,
                "size": one.size,
                "state": "stored",
                "placed": one.placed,
                "pinned": one.pinned,
                "verified_s": one.verified_s,
            }
            for one in self._store.contents()
        ]
        arriving = [
            {
                "content": one.content.hex(),
                "names": [one.name] if one.name else [],
                "size": one.moment.bytes_total,
                "state": "fetching",
                "bytes_done": one.moment.bytes_done,
                "rate_bytes_s": round(one.moment.rate_bytes_s),
            }
            for one in self._fetches.running()
        ]
        return [*arriving, *stored]

    # -- fetching ---------------------------------------------------------------------------------

    def _fetch(self, reference: str, request: Request) -> Response:
        content = parse_content_hex(reference) or self._look_up(reference)
        if self._store.find(content) is not None:
            done = {"event": events.DONE, "content": content.hex(), **self._place()}
            return Response(200, _event(done), EVENTS)
        self._check_cluster(request.query.get("trackers", [""])[0].split(","))
        name = request.query.get("name", [reference])[0]
        fetch = self._fetches.join(content, "" if parse_content_hex(name) else name)
        leave = partial(self._fetches.leave, fetch)
        return Response(200, kind=EVENTS, parts=self._events(fetch), end=leave)

    def _look_up(self, name: str) -> bytes:
        """Raises also :class:`~tracker_raft.errors.NotTrusted`, as for any fetch of this user."""
        return self._peer.verified(self._trackers.lookup(name), name).content

    def _place(self) -> dict[str, str]:
        return {"store": str(self._store.directory)}

    def _check_cluster(self, trackers: Sequence[str]) -> None:
        """Raises :class:`NotFound` for a program that uses another cluster: this agent would ask
        its own trackers, in vain."""
        own = {str(one) for one in getattr(self._trackers, "endpoints", ())}
        if any(trackers) and own and own.isdisjoint(trackers):
            raise NotFound("this agent belongs to another cluster")

    async def _events(self, fetch: ContentFetch) -> AsyncGenerator[bytes, None]:
        ended, loop = asyncio.Event(), asyncio.get_running_loop()

        def wake(_: object) -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(ended.set)

        fetch.done.add_done_callback(wake)
        while not ended.is_set():
            yield _event(events.of_progress(fetch.moment))
            with suppress(TimeoutError):
                await asyncio.wait_for(ended.wait(), REPORT_S)
        error = fetch.done.exception()
        if isinstance(error, P2PError):
            yield _event(events.of_failure(error))
        else:
            done = events.of_fetched(fetch.done.result())
            del done["path"]  # of the fetch; its files have moved into the store
            yield _event({**done, **self._place()})

    # -- files ------------------------------------------------------------------------------------

    def _stored_file(self, reference: str) -> dict[str, Any]:
        content, path = self._find(reference)
        if (found := self._stored.open(content, path)) is None:
            raise NotFound("it is not in the store")
        fd, source, file = found
        os.close(fd)
        return {
            "file": source.path,
            "size": source.size,
            "executable": file.entry.executable,
            "piece_bytes": file.piece_bytes,
            "hashes": file.entry.hashes.hex(),
        }

    def _content(self, reference: str, request: Request) -> Response:
        content, path = self._find(reference)
        tag = f'"{content.hex()}"'
        outcome = evaluate(request.conditions, tag)
        if outcome in (Outcome.FAILED, Outcome.NOT_MODIFIED):
            if path and not self._stored.has_file(content, path):
                file_number(self._list_files(content), path)  # 404 comes first
            if outcome is Outcome.FAILED:
                return said(412, "it has another ETag than If-Match names", ETag=tag)
            return Response(304, headers=(("ETag", tag),))
        try:
            file = self._open(content, path, only_here="here" in request.query)
        except NotFound:
            if path:
                raise
            return replace(_json(_listed(self._list_files(content))), headers=(("ETag", tag),))
        try:
            part = part_of(request.range, file.size) if outcome is Outcome.PROCEED else None
        except BadRequest as error:
            file.close()
            return said(416, error.message, Content_Range=f"bytes */{file.size}")
        start, end = part or (0, file.size)
        headers = [("Accept-Ranges", "bytes"), ("ETag", tag)]
        if part is not None:
            headers.append(("Content-Range", f"bytes {start}-{end - 1}/{file.size}"))
        return Response(
            200 if part is None else 206,
            kind=_kind_of(path),
            headers=tuple(headers),
            parts=self._parts(file, start, end),
            length=end - start,
            end=partial(self._release, file),
        )

    def _release(self, file: OpenedFile) -> None:
        """Its reader has gone. All threads may be waiting for pieces, so they are freed first."""
        if isinstance(file, ContentFile):
            file.leave()
        self._readers.submit(file.close)

    def _open(self, content: bytes, path: str, *, only_here: bool) -> OpenedFile:
        """``only_here``: the caller would rather fetch a single file by itself."""
        if not path or self._fetches.is_running(content) or self._stored.has(content):
            return ContentFile(self._stored, self._fetches, content, path)
        if only_here:
            raise NotFound("the content is not here")
        return SingleFile(self._peer, content, path)

    def _list_files(self, content: bytes) -> Manifest:
        stored = self._store.find(content)
        return self._peer.list_files(content.hex()) if stored is None else stored.manifest

    def _find(self, reference: str) -> tuple[bytes, str]:
        """The content and the file that are meant. Raises :class:`NotFound`."""
        for name, path in divisions(reference):
            if (content := parse_content_hex(name)) is not None:
                return content, path
            with suppress(NotFound, BadRequest):
                return self._look_up(name), path
        raise NotFound(f"nothing is published as {reference[:200]!a}, nor as a part of it")

    async def _parts(self, file: OpenedFile, start: int, end: int) -> AsyncGenerator[bytes, None]:
        while start < end:
            part = await self._run(partial(file.read, start, min(PART_BYTES, end - start)))
            if not part:
                return  # the length tells that it is not all
            start += len(part)
            yield part


def _listed(manifest: Manifest) -> list[dict[str, Any]]:
    return [{"path": file.path, "size": file.size} for file in manifest.files]


def _json(value: Any) -> Response:
    return Response(200, json.dumps(value).encode(), JSON)


def _event(value: dict[str, Any]) -> bytes:
    return event(json.dumps(value, default=_text).encode())


def _text(value: Any) -> str:
    return value.hex() if isinstance(value, bytes) else str(value)


def _kind_of(path: str) -> str:
    """What a file is. Never a page: it would run in a browser as if the agent had made it."""
    kind = mimetypes.guess_type(path)[0] or ""
    plain = kind.startswith(("image/", "audio/", "video/")) and "svg" not in kind
    return kind if plain or kind == JSON else "application/octet-stream"
