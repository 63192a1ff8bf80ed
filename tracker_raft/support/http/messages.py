"""Requests and responses, without their encoding. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qs, unquote

from tracker_raft.errors import BadRequest

if TYPE_CHECKING:
    from tracker_raft.support.http.streams import EventStream

TEXT: Final = "text/plain; charset=utf-8"
JSON: Final = "application/json"
HTML: Final = "text/html; charset=utf-8"
EVENTS: Final = "text/event-stream"

Part = bytes | memoryview

SAFE: Final = (
    ("Cache-Control", "no-store"),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
)
"""Headers of every response: nothing is stored, and pages of others cannot read it."""
_POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; connect-src 'self'"
)


@dataclass(frozen=True, slots=True)
class Request:
    """One decoded HTTP request."""

    path: str
    query: Mapping[str, list[str]] = field(default_factory=dict, repr=False)
    host: str = ""
    """The name or address that the client used for this server, without the port."""
    origin: str = ""
    """The server whose page asks, as a browser reports it: ``http://HOST:PORT``."""
    site: str = ""
    """The header ``Sec-Fetch-Site``, in which a browser says whether a page of another site sends
    the request."""
    range: str = ""
    """The part of the document that is wanted; see :func:`part_of`."""
    method: str = "GET"
    target: str = field(default="", repr=False)
    """The path and the query as they were sent, still percent-encoded."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The request's headers by lower-case name. Repeated ones are joined with commas. They may hold
    a token."""
    body: bytes = field(default=b"", repr=False)
    source: str = ""
    """The client's address, for :func:`tracker_raft.support.net.local_users.is_own_user`."""

    @classmethod
    def parse(
        cls, target: str, host: str, origin: str = "", *, site: str = "", range: str = ""
    ) -> Request:
        """Parse a request target, and the headers ``Host``, ``Origin``, ``Sec-Fetch-Site`` and
        ``Range``. Raises :class:`BadRequest`."""
        target = target.removeprefix(f"http://{host}")  # the absolute form, as Amazon's CRT sends
        path, _, query = target.partition("?")
        if not path.startswith("/"):
            raise BadRequest("expected a path that begins with /")
        try:
            found = parse_qs(query, keep_blank_values=True, max_num_fields=32)
        except ValueError:
            raise BadRequest("more than 32 fields in the query") from None
        return cls(unquote(path), found, host_of(host), origin, site, range, target=target)


def _nothing() -> None: ...


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response. With ``stream``, the body continues with that stream's events and never
    ends. With ``parts``, it continues with those as they are made, and ``length`` is their size if
    that is known."""

    status: int
    body: bytes = field(default=b"", repr=False)
    kind: str = TEXT
    headers: tuple[tuple[str, str], ...] = field(default=(), repr=False)
    stream: EventStream | None = None
    parts: AsyncGenerator[Part] | None = None
    length: int | None = None
    end: Callable[[], object] = _nothing
    """A function that is called once the response was sent, or could not be."""
    connects: tuple[str, ...] = ()
    """The other servers, as ``http://HOST:PORT``, that the Content-Security-Policy lets this page
    connect to."""

    def all_headers(self) -> list[tuple[str, str]]:
        """Return the response's own headers together with those that are always sent."""
        policy = " ".join((_POLICY, *self.connects))
        headers = [("Content-Type", self.kind), *SAFE, ("Content-Security-Policy", policy)]
        if self.status == 304:  # these headers would replace those that the client has stored
            del headers[0]
        elif self.parts is None and self.stream is None:
            headers.append(("Content-Length", str(len(self.body))))
        elif self.length is not None:
            headers.append(("Content-Length", str(self.length)))
        return [*headers, *self.headers]


def said(status: int, text: str, **headers: str) -> Response:
    """Return a response whose body is one line of plain text."""
    named = tuple((name.replace("_", "-"), value) for name, value in headers.items())
    return Response(status, text.encode("utf-8", "replace") + b"\n", headers=named)


_RANGE: Final = re.compile(r"bytes=([0-9]{0,40})-([0-9]{0,40})", re.IGNORECASE)


def part_of(wanted: str, size: int) -> tuple[int, int] | None:
    """The start and the end of the part that a ``Range`` header names; None: all of it, also if it
    names several parts. Raises :class:`BadRequest` if the document has no such part."""
    found = _RANGE.fullmatch(wanted.strip())
    if found is None or not any(found.groups()):
        return None
    first, last = found.groups()
    start = int(first) if first else max(size - int(last), 0)
    end = min(int(last) + 1, size) if first and last else size
    if start >= end:
        raise BadRequest(f"it has {size} bytes, and none of {wanted[:80]!a}")
    return start, end


def host_of(header: str) -> str:
    """The host of a ``Host`` header, without port and brackets."""
    if header.startswith("["):
        return header[1:].partition("]")[0].lower()
    return header.partition(":")[0].lower().removesuffix(".")


def is_own_host(host: str, names: Collection[str]) -> bool:
    """Whether a browser may have used ``host`` for this server and not for another one.

    A page of a stranger can let its own name lead to an address of this machine, and the browser
    would then show it what is served here (DNS rebinding). An address cannot be used so, nor
    ``localhost``, nor one of ``names``, which this server is known by.
    """
    if host == "localhost" or host.endswith(".localhost") or host in names:
        return True
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
