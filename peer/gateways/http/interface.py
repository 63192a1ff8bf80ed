"""The HTTP interface through which the programs of this host use the agent.

===============================  =================================================================
path                             answers with
===============================  =================================================================
``/agent``                       the release, peer id, process, address, trackers and store
``/contents``                    what is in the store, and what is being fetched
``/fetch/REFERENCE``             server-sent events until the content is in the store
``/stored/REFERENCE[/PATH]``     where a file of the store is and the hashes of its pieces, for
                                 programs that can read it there
``/content/REFERENCE[/PATH]``    the bytes of a file, also while they arrive; the files of a
                                 directory
===============================  =================================================================

A reference is a name, ``NAME@TAG``, ``NAME@vN`` or a content id. Names are looked up with the
rights of the agent. A program that looked up a name itself asks for the content id. A name that is
bound to an origin is read there.
"""

from __future__ import annotations

import asyncio
import json
import mimetypes
import os
from collections.abc import AsyncGenerator, Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeVar

from peer.content.manifest import Manifest
from peer.fleet.agent.bound import BoundNames, BoundRead
from peer.fleet.agent.fetches import Fetches
from peer.fleet.agent_socket import events
from peer.fleet.store.store import ContentStore
from peer.gateways.access import Access
from peer.gateways.http.bound import BoundFiles
from peer.gateways.http.responses import BYTES, Responder, Unread, held_back, refusal, unmet
from peer.gateways.reader import AgentReader
from peer.gateways.references import meanings
from peer.origins.fetching import Read
from peer.peer import Peer
from peer.reading.index import listing_of
from peer.tasks import Scope, result_of
from peer.transfer.download.request import Resolved
from tracker_raft.errors import BadRequest, Forbidden, NotFound, P2PError, Unavailable, Unsupported
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.messages import EVENTS, JSON, Request, Response, said
from tracker_raft.support.http.streams import event
from tracker_raft.versions import SOFTWARE

T = TypeVar("T")

REPORT_S: Final = 0.2
"""The seconds between two progress events of a fetch."""


class Interface:
    """Answers the HTTP requests that local programs send to the agent. Its coroutines run in the
    event loops of the HTTP ports. Its threads end with ``scope``."""

    def __init__(
        self,
        peer: Peer,
        store: ContentStore,
        fetches: Fetches,
        bound: BoundNames,
        reader: AgentReader,
        scope: Scope,
    ) -> None:
        self._peer = peer
        self._store = store
        self._fetches = fetches
        self._trackers = peer.client
        self._bound = bound
        self._reader, self._bound_files = reader, BoundFiles(bound, reader, scope.cancel)
        self.responder = Responder(scope)
        self.answer = self.responder.handler(self._answer)
        """The request handler for the agent's socket. It checks no rights, because only this user
        can open that socket."""

    async def answer_web(self, request: Request, connection: HttpConnection) -> Response:
        """Answer a request on the TCP port, which all users and web pages of this host can reach.
        Pass it to :attr:`answer` only if a program of the agent's user sent it."""
        access = Access(hosts=(request.host,))  # the port has checked that name
        try:
            access.check(request)
        except Forbidden as error:
            return refusal(error)
        if not access.is_owner(request):
            cure = "run yours as that user, or read through the agent's --s3 with --s3-names"
            return said(403, f"this is only for programs of the user who runs the agent; {cure}")
        return await self.answer(request, connection)

    def _answer(self, request: Request) -> Response:
        """Route a request by its path, and return the response. This runs in a thread, because the
        store reads the disk and a look-up asks the trackers."""
        if request.method == "POST":
            return said(405, "only GET and HEAD are served; nothing was done", Allow="GET, HEAD")
        _, page, *rest = request.path.split("/", 2)
        match page, *rest:
            case ["agent"]:
                return _json(self._about())
            case ["contents"]:
                return _json(self._contents())
            case ["fetch", reference]:
                return self._fetch(reference, request)
            case ["stored", reference]:
                found, path = self._find(reference, request)
                return held_back(_json(self._stored_file(found.content, path)), found)
            case ["content", reference]:
                return self._content(reference, request)
        return said(404, "nothing is here; try /contents, or /content/NAME")

    # -- about the agent --------------------------------------------------------------------------

    def _about(self) -> dict[str, Any]:
        address = self._peer.address
        return {
            "interface": events.INTERFACE,
            "release": SOFTWARE,
            "peer": self._peer.id,
            "pid": os.getpid(),
            "address": None if address is None else str(address),
            "trackers": [str(one) for one in self._trackers.endpoints],
            "store": str(self._store.directory),
            "store_bytes": self._store.used_bytes(),
            "store_free_bytes": self._store.disk.free_bytes(self._store.directory),
            "store_limit_bytes": self._store.limit_bytes,
            "store_reserve_bytes": self._store.reserve_bytes(),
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
        kept = self._bound.kept
        if parse_content_hex(reference) is None:  # it may mean other files in another cluster
            self._check_cluster(request.query.get("trackers", [""])[0].split(","))
        try:
            found = self._look_up(reference, request)
        except NotFound:
            if (draft := self._draft_of(reference)) is None:
                found = self._look_up(reference, request)  # it may be published by now
            elif content := self._bound.content_of(reference, draft):
                found = Resolved(reference, content, None)
            else:
                read = self._bound.join_since(reference, kept)
                return self._fetch(reference, request) if read is None else self._fetch_bound(read)
        return held_back(self._fetch_content(found.content, reference, request), found)

    def _fetch_content(self, content: bytes, reference: str, request: Request) -> Response:
        if self._store.find(content) is not None:
            done = {"event": events.DONE, "content": content.hex(), **self._place()}
            return Response(200, _event(done), EVENTS)
        self._check_cluster(request.query.get("trackers", [""])[0].split(","))
        name = request.query.get("name", [reference])[0]
        fetch = self._fetches.join(content, "" if parse_content_hex(name) else name)
        leave = partial(self._fetches.leave, fetch)
        parts = self._events(
            fetch.done, lambda: events.of_progress(fetch.moment, fetch.silent_s), events.of_fetched
        )
        return Response(200, kind=EVENTS, parts=parts, end=leave)

    def _fetch_bound(self, read: BoundRead) -> Response:
        def last(result: Read | None) -> dict[str, Any]:
            if result is None:
                changed = Unavailable(f"{read.name} has changed meanwhile; ask again")
                return events.of_failure(changed)
            return events.of_fetched(result.fetched)

        parts = self._events(read.done, lambda: events.of_progress(read.progress()), last)
        return Response(200, kind=EVENTS, parts=parts, end=partial(self._bound.leave, read))

    def _draft_of(self, name: str) -> bytes | None:
        """Return the id of the draft manifest that lists the files at the origin of ``name``. It is
        empty until a peer has listed them, and None if ``name`` has no origin."""
        if "@" not in name:
            with suppress(NotFound, BadRequest, Unsupported):
                return OriginClient(self._trackers).origin(name).origin.draft
        return None

    def _look_up(self, name: str, request: Request) -> Resolved:
        """Resolve a name or content id to a version. Like any fetch of this user, this checks
        signatures and may raise :class:`~tracker_raft.errors.NotTrusted`."""
        if (content := parse_content_hex(name)) is not None:
            return Resolved(name, content, None)
        return self._reader.look_up(name, fresh=_is_fresh(request))

    def _place(self) -> dict[str, str]:
        return {"store": str(self._store.directory)}

    def _check_cluster(self, trackers: Sequence[str]) -> None:
        """Raise :class:`NotFound` if the caller's ``trackers`` belong to another cluster, because
        this agent would ask its own trackers in vain."""
        own = {str(one) for one in self._trackers.endpoints}
        if any(trackers) and own and own.isdisjoint(trackers):
            raise NotFound("this agent belongs to another cluster")

    async def _events(
        self,
        done: Future[T],
        progress: Callable[[], dict[str, Any]],
        last: Callable[[T], dict[str, Any]],
    ) -> AsyncGenerator[bytes]:
        ended, loop = asyncio.Event(), asyncio.get_running_loop()

        def wake(_: object) -> None:
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(ended.set)

        done.add_done_callback(wake)
        while not ended.is_set():
            yield _event(progress())
            with suppress(TimeoutError):
                await asyncio.wait_for(ended.wait(), REPORT_S)
        error = done.exception()
        if isinstance(error, P2PError):
            yield _event(events.of_failure(error))
        else:
            result = last(done.result())
            result.pop("path", None)  # of the fetch; its files have moved into the store
            yield _event({**result, **self._place()})

    # -- files ------------------------------------------------------------------------------------

    def _stored_file(self, content: bytes, path: str) -> dict[str, Any]:
        if (found := self._reader.stored(content, path)) is None:
            raise NotFound("this version is not in the store")
        source, file = found
        return {
            "file": source.path,
            "size": source.size,
            "executable": file.entry.executable,
            "piece_bytes": file.piece_bytes,
            "hashes": file.entry.hashes.hex(),
        }

    def _content(self, reference: str, request: Request) -> Response:
        found = None
        try:
            return self._resolved(*(found := self._find(reference, request)), request)
        except NotFound:
            if found and found[0].is_local:
                raise  # only a tracker knows origins
            for name, path in meanings(reference).items():
                if parse_content_hex(name) or (found and name == found[0].asked):
                    break  # the longest name is meant, and that is published
                if (response := self._at_origin(name, path, request)) is not None:
                    return response
            now = self._find(reference, request)
            if found and found[0].content == now[0].content:
                raise
        return self._resolved(*now, request)  # it was published meanwhile

    def _resolved(self, found: Resolved, path: str, request: Request) -> Response:
        response = held_back(self._published(found.content, path, request), found)
        if found.age_s is None:
            return response
        return replace(response, headers=(*response.headers, ("Age", f"{found.age_s:.0f}")))

    def _published(self, content: bytes, path: str, request: Request) -> Response:
        tag, reader = f'"{content.hex()}"', self._reader
        if (response := unmet(request, tag)) is not None:
            if path:
                reader.index(content).file(path)  # 404 comes first
            return response
        is_here = reader.is_here(content)
        takes = request.query.get("takes", [""])[0]  # "file" or "ranges": nothing else is fetched
        if not is_here and takes:
            self._check_cluster(request.query.get("trackers", [""])[0].split(","))
        elif not is_here and "here" in request.query:  # the caller would rather fetch a part itself
            raise NotFound("this version is not on this host")
        index = reader.index(content)
        if not path and not index.is_file:
            if not is_here and reader.has_all_files(content):  # storing it costs nothing
                self._store_now(content)
            return _listed(index.manifest, tag)
        size = index.file(path).size
        if (
            takes
            and not is_here
            and size
            > self._store.disk.free_bytes(self._store.directory) - self._store.reserve_bytes()
        ):
            raise NotFound("the store's disk has no room for this file")  # the caller fetches it
        is_head = request.method == "HEAD"
        file = (
            Unread(size)
            if is_head
            else reader.open(content, path, keep=index.is_file and not takes, eager=takes == "file")
        )
        return self.responder.file(request, file, tag=tag, kind=_kind_of(path))

    def _store_now(self, content: bytes) -> None:
        fetch = self._fetches.join(content)
        try:
            result_of(fetch.done, fetch.cancel)
        finally:
            self._fetches.leave(fetch)

    def _at_origin(self, name: str, path: str, request: Request) -> Response | None:
        """Respond with a file or listing of a name that is bound to an origin. Return None if the
        name is not bound, or is published by now."""
        while True:
            kept = self._bound.kept
            response = self._read_or_arriving(name, path, request, kept)
            if response is not None or kept == self._bound.kept:  # else it may be in the store now
                return response

    def _read_or_arriving(
        self, name: str, path: str, request: Request, kept: int
    ) -> Response | None:
        if (draft := self._draft_of(name)) is None:
            return None
        if (content := self._bound.content_of(name, draft)) is not None:
            return self._published(content, path, request)
        if not path and (directory := self._bound_files.directory(name, kept)) is not None:
            return _listed(directory)
        if (opened := self._bound_files.open(name, path, kept)) is None:
            return None
        file, draft = opened
        return self.responder.file(request, file, tag=f'"{draft.hex()}"', kind=_kind_of(path))

    def _find(self, reference: str, request: Request) -> tuple[Resolved, str]:
        """Resolve ``reference`` to a version and a path inside it, or raise :class:`NotFound`."""
        return self._reader.resolve(reference, fresh=_is_fresh(request))


def _is_fresh(request: Request) -> bool:
    """Return whether the request says ``no-cache``: the client wants the trackers' current version,
    or else an error."""
    return "no-cache" in request.headers.get("cache-control", "").lower()


def _listed(manifest: Manifest, tag: str = "") -> Response:
    return Response(200, listing_of(manifest), JSON, (("ETag", tag),) if tag else ())


def _json(value: Any) -> Response:
    return Response(200, json.dumps(value).encode(), JSON)


def _event(value: dict[str, Any]) -> bytes:
    return event(json.dumps(value, default=_text).encode())


def _text(value: Any) -> str:
    return value.hex() if isinstance(value, bytes) else str(value)


def _kind_of(path: str) -> str:
    """Return the content type for a file. It is never that of a web page, which a browser would run
    as if the agent had made it."""
    kind = mimetypes.guess_type(path)[0] or ""
    plain = kind.startswith(("image/", "audio/", "video/")) and "svg" not in kind
    return kind if plain or kind == JSON else BYTES
