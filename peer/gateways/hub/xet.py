"""Serves clients whose cache remembers Xet hashes from the Hub. They ask for no plain file.

Such a client gets a token and the address of a storage service, asks that which *xorbs* make up a
file, and reads them. Here a xorb is a range of the mirror's own copy, in uncompressed chunks::

    /p2p-xet/TICKET/v1/reconstructions/HASH
    /p2p-xet/TICKET/xorbs/HASH/START-END

Clients send no token for a xorb, so a random ticket stands for the revision and the caller's token.
"""

from __future__ import annotations

import hashlib
import re
import secrets
import threading
import time
from typing import Any, Final

from peer.gateways.http.responses import OpenedFile, Responder
from peer.gateways.hub.listing import HubFile, HubRefusal, Revision
from peer.gateways.hub.replies import as_json, own_address
from peer.gateways.hub.upstream import Hub
from peer.gateways.pull_through.opening import Opener
from tracker_raft.config import MIB
from tracker_raft.errors import BadRequest
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.http.messages import Part, Request, Response, part_of

PREFIX: Final = "/p2p-xet/"
CURE: Final = "set HF_HUB_DISABLE_XET=1 beside HF_ENDPOINT"
CHUNK_BYTES: Final = 128 * 1024
"""The size of a Xet chunk, which is the largest that clients accept."""
HEADER_BYTES: Final = 8
XORB_BYTES: Final = 32 * MIB
TICKETS_MAX: Final = 256
TOKEN_S: Final = 900
"""The lifetime of a Xet token. Clients then ask for a new one, which protects their ticket from
eviction."""
_TARGET: Final = re.compile(
    r"([\w-]+)/(?:v1/reconstructions/([0-9a-f]{64})|xorbs/([0-9a-f]{64})/(\d{1,18})-(\d{1,18}))",
    re.ASCII,
)


class _Ticket:
    def __init__(self, revision: Revision, paths: dict[str, str]) -> None:
        self.id, self.revision = secrets.token_urlsafe(24), revision
        self.paths = paths
        """The path of each file of the revision, by its Xet hash."""


class XetService:
    """Imitates the Hub's Xet storage service, using the mirror's own copies. Any thread may use it.
    The methods raise :class:`HubRefusal`, and the errors of :class:`Hub`."""

    def __init__(self, hub: Hub, opener: Opener, responder: Responder) -> None:
        self._hub, self._opener, self._responder = hub, opener, responder
        self._lock = threading.Lock()
        self._tickets: dict[tuple[str, str, str], _Ticket] = {}
        """The issued tickets by repository, commit and token, with the least recently requested
        first."""

    def token(self, request: Request, revision: Revision) -> Response:
        key = str(revision.repo), revision.commit, revision.authorization
        if (ticket := self._tickets.get(key)) is None:
            rows = self._hub.tree(revision).below("", recursive=True) or ()
            paths = {str(row["xetHash"]): row["path"] for row in rows if row.get("xetHash")}
            if not paths:
                raise HubRefusal(f"the mirror knows no Xet hashes of {revision.repo}; {CURE}", 404)
            # The Hub refuses a caller who is not entitled here, where clients show the reason.
            self._hub.file(revision, next(iter(paths.values())))
            ticket = _Ticket(revision, paths)
        with self._lock:
            ticket = put_newest(self._tickets, key, self._tickets.get(key, ticket), TICKETS_MAX)
        address, until = f"{own_address(request)}{PREFIX}{ticket.id}", int(time.time()) + TOKEN_S
        headers = (
            ("X-Xet-Cas-Url", address),
            ("X-Xet-Access-Token", ticket.id),
            ("X-Xet-Token-Expiration", str(until)),
        )
        return as_json({"casUrl": address, "accessToken": ticket.id, "exp": until}, headers)

    def answer(self, request: Request) -> Response:
        """Answer a Xet request, whose path begins with :data:`PREFIX`, with a file's layout or a
        range of its bytes."""
        if (asked := _TARGET.fullmatch(request.path.removeprefix(PREFIX))) is None:
            # After 404 for version 2 of the protocol, clients use version 1.
            raise HubRefusal(f"the mirror has no such part of Xet; {CURE}", 404)
        with self._lock:
            tickets = [*self._tickets.values()]
        ticket = next((one for one in tickets if secrets.compare_digest(one.id, asked[1])), None)
        xet_hash = asked[2] or asked[3]
        if ticket is None or xet_hash not in ticket.paths:
            raise HubRefusal(f"the mirror does not know this Xet file; try again, or {CURE}", 404)
        file = self._hub.file(ticket.revision, ticket.paths[xet_hash], sends=not asked[2])
        if asked[2]:
            xorbs = f"{own_address(request)}{PREFIX}{ticket.id}/xorbs/{xet_hash}"
            try:
                start, end = part_of(request.range, file.size) or (0, file.size)
            except BadRequest as error:
                raise HubRefusal(error.message, 416) from None
            return as_json(_reconstruction(file, start, end, xorbs))
        return self._xorb(request, ticket.revision, file, int(asked[4]), int(asked[5]))

    def _xorb(
        self, request: Request, revision: Revision, file: HubFile, start: int, end: int
    ) -> Response:
        size = _packed_bytes(end - start)
        if not start < end <= file.size or part_of(request.range, size) not in (None, (0, size)):
            raise HubRefusal(f"the mirror sends only whole xorbs; {CURE}", 416)
        body, _ = self._opener.open(self._hub.blob(revision, file), start, end, resumes=False)
        tag = f'"{_xorb_hash(file, start, end)}"'
        return self._responder.file(request, _Xorb(body, start, end), tag=tag)


class _Xorb(OpenedFile):
    """A response body in Xet's format: the bytes of ``body`` from ``start`` to ``end``, with a
    header before each chunk."""

    def __init__(self, body: OpenedFile, start: int, end: int) -> None:
        self.size, self._body, self._start, self._end = _packed_bytes(end - start), body, start, end

    def read(self, position: int, count: int) -> Part:
        number, inside = divmod(position, HEADER_BYTES + CHUNK_BYTES)
        first = self._start + number * CHUNK_BYTES
        length = min(CHUNK_BYTES, self._end - first)
        if inside < HEADER_BYTES:  # version 0 and the packed length, scheme 0 and the plain one
            return ((b"\0" + length.to_bytes(3, "little")) * 2)[inside : inside + count]
        inside -= HEADER_BYTES
        return self._body.read(first + inside, min(count, length - inside))

    def confirm(self) -> None:
        self._body.confirm()

    def leave(self, complete: bool) -> None:
        self._body.leave(complete)

    def close(self) -> None:
        self._body.close()


def _reconstruction(file: HubFile, start: int, end: int, xorbs: str) -> dict[str, Any]:
    terms, places = [], {}
    for first in range(start, end, XORB_BYTES):
        last = min(first + XORB_BYTES, end)
        name, chunks = _xorb_hash(file, first, last), {"start": 0, "end": _chunks(last - first)}
        terms.append({"hash": name, "unpacked_length": last - first, "range": chunks})
        packed = {"start": 0, "end": _packed_bytes(last - first) - 1}
        places[name] = [{"range": chunks, "url": f"{xorbs}/{first}-{last}", "url_range": packed}]
    return {"offset_into_first_range": 0, "terms": terms, "fetch_info": places}


def _xorb_hash(file: HubFile, start: int, end: int) -> str:
    """Return the id of the xorb (Xet's block of chunks) for a range of ``file``. Clients may cache
    chunks by this id, so it differs for different bytes."""
    return hashlib.sha256(f"{file.digest.hex()} {start} {end}".encode()).hexdigest()


def _chunks(count: int) -> int:
    return -(-count // CHUNK_BYTES)


def _packed_bytes(count: int) -> int:
    return count + HEADER_BYTES * _chunks(count)
