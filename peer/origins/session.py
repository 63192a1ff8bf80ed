"""HTTP requests to origins: redirects, credentials, and what each failure means.

A session holds no credentials. Each request brings its own, and they go to the server of its URL
only. So callers with different rights can share one session and its connections.
"""

from __future__ import annotations

import http.client
import re
import ssl
import string
import threading
from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import contextmanager, suppress
from email.utils import parsedate_to_datetime
from typing import Final
from urllib.parse import quote, urljoin, urlsplit

import urllib3
from urllib3 import BaseHTTPResponse as Reply

from peer.origins.connections import NotPublic, new_pools, proxy_for
from peer.origins.files import (
    CHUNK_BYTES,
    CORRECT_URL,
    TIMEOUT_S,
    WITH_ACCESS,
    Interrupted,
    OriginError,
    OriginRefused,
    TooSlow,
    how_to_allow,
    without_queries,
)
from peer.origins.replies import HASH_HEADERS
from peer.origins.waking import make_wakeable, reading
from tracker_raft.support.net.paced_http import Trickle, make_paced
from tracker_raft.support.system import real_time as time
from tracker_raft.versions import SOFTWARE

QUICK_S: Final = 0.25
"""If a whole chunk arrives within this time, the next one is read in a single call."""
REDIRECTS_MAX: Final = 10
DRAIN_BYTES_MAX: Final = 16 * 1024
"""An unread rest of a reply up to this size is read, to keep the connection."""
_LATER: Final = {408, 425, 429, *range(500, 600)} - {501, 505, 506, 508, 510, 511}
"""The statuses that may pass. An unknown 5xx, such as a CDN's 522, counts as 500 (RFC 9110, 15)."""
_PORTS: Final = {"http": 80, "https": 443}
_BROKEN: Final = (OSError, http.client.HTTPException, urllib3.exceptions.HTTPError)


class NotAllowed(OriginError):
    """A guarded request leads to an address that is not public. A repeat helps only once the
    setting ``origins`` lists it."""


class ForTarget(dict[str, str]):
    """Headers that are sent only after a redirect to another server."""


class Login(dict[str, str]):
    """Credentials that may end. ``ask`` gives the present ones."""

    def __init__(self, ask: Callable[[], Mapping[str, str]]) -> None:
        super().__init__(ask())
        self._ask = ask

    def renew(self) -> bool:
        """Ask for the credentials again, and return whether they have changed."""
        before = dict(self)
        self.update(self._ask())
        return self != before


class Session:
    """An HTTP client with pooled connections, until :meth:`close`. With ``guarded``, it connects to
    public addresses only, even after a redirect. Any thread may use it."""

    def __init__(self, *, guarded: bool) -> None:
        self._guarded = guarded
        self._lock = threading.Lock()
        self._pools: dict[str, urllib3.PoolManager] = {}
        """The connection pools, by the proxy that they go through."""

    @contextmanager
    def request(
        self,
        url: str,
        headers: Mapping[str, str] | None = None,
        *,
        credentials: Mapping[str, str] | None = None,
        method: str = "GET",
        body: bytes | None = None,
        accept: Container[int] = (),
    ) -> Iterator[Reply]:
        """Send a request, follow its redirects, and yield the reply with its body unread
        (:func:`chunks_of`). The reply's ``url`` is the final one, and its headers include a hash
        that a redirect has stated. A :class:`Login` that is refused is renewed once.

        ``credentials`` are headers that follow a redirect only while it stays on the same server.
        ``accept`` has statuses to return besides 200, 203 and 206, and such a redirect is not
        followed.

        Raises :class:`Interrupted` if a later attempt may work, and otherwise :class:`OriginError`,
        or :class:`OriginRefused` for a status. No error has credentials or the target of a
        redirect.
        """
        plain = {"User-Agent": f"p2p-cluster/{SOFTWARE}", "Accept-Encoding": "identity"}
        at, stated, may_renew = url, dict[str, str](), True
        for _ in range(REDIRECTS_MAX + 1):
            is_withheld = isinstance(headers, ForTarget) and is_same_server(url, at)
            sent = {**plain, **({} if is_withheld else headers or {}), **(credentials or {})}
            with _failures(url):
                reply = self._send(method, at, sent, body)
            try:
                said = reply.headers
                stated = {name: said[name] for name in HASH_HEADERS if name in said} | stated
                if reply.status in (200, 203, 206) or reply.status in accept:
                    reply.url = at
                    said.update(stated)
                    yield reply
                    return
                if reply.status in (401, 403) and may_renew and isinstance(credentials, Login):
                    may_renew = False
                    if credentials.renew():
                        continue
                if not (location := reply.get_redirect_location()):
                    refusal = _refusal(url, reply)
                    if isinstance(refusal, OriginRefused):
                        refusal.is_redirected = not is_same_server(url, at)
                    raise refusal
            finally:
                _finish(reply)
            with _failures(url):
                before, at = at, _redirected(url, at, location)
                if not is_same_server(before, at):
                    credentials = None
        raise OriginError(
            f"{url} redirects more than {REDIRECTS_MAX} times; not read. {CORRECT_URL}"
        )

    def close(self) -> None:
        """Close the idle connections."""
        with self._lock:
            for pools in self._pools.values():
                for key in pools.pools.keys():  # noqa: SIM118  # it cannot be iterated itself
                    pools.pools[key].close()
            self._pools.clear()

    def _send(self, method: str, url: str, headers: dict[str, str], body: bytes | None) -> Reply:
        proxy = proxy_for(url)
        with self._lock:
            if proxy not in self._pools:
                new = new_pools(proxy, guarded=self._guarded)
                self._pools[proxy] = make_wakeable(make_paced(new))
            pools = self._pools[proxy]
        return pools.urlopen(
            method,
            url,
            headers=headers,
            body=body,
            timeout=TIMEOUT_S,
            redirect=False,
            retries=False,
            preload_content=False,
            decode_content=False,
        )


def chunks_of(url: str, reply: Reply) -> Iterator[bytes]:
    """Yield the body of a reply as it arrives. Raises :class:`Interrupted` if it breaks off or
    trickles.

    TLS delivers 16 KiB at a time, and each chunk passes many functions. So while a body arrives
    quickly, it comes in whole chunks. None crosses a multiple of :data:`CHUNK_BYTES`, so no
    complete piece waits for bytes of the next one.
    """
    left, is_quick, since_s = CHUNK_BYTES, False, time.monotonic()
    with _failures(url):
        while True:
            with reading(reply):
                chunk = reply.read(left) if is_quick else reply.read1(left)
            if not chunk:
                return
            if not (left := left - len(chunk)):
                now_s = time.monotonic()
                left, is_quick, since_s = CHUNK_BYTES, now_s - since_s < QUICK_S, now_s
            yield chunk


def is_same_server(url: str, other: str) -> bool:
    """Return whether credentials for ``url`` may go to ``other``: the same scheme, host and port,
    or the same host with the usual step from HTTP to HTTPS."""
    try:
        one, two = urllib3.util.parse_url(url), urllib3.util.parse_url(other)  # as it connects
    except ValueError:
        return False
    ports = [(part.scheme, part.port or _PORTS.get(part.scheme or "")) for part in (one, two)]
    return one.host == two.host and (ports[0] == ports[1] or ports == [*_PORTS.items()])


def retry_after_s(headers: Mapping[str, str]) -> float | None:
    """Return the pause that a refusal's headers ask for, or None. Times are compared with the date
    of the reply, not with the clock of this machine."""
    text = headers.get("Retry-After", "").strip()
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", text):
        return float(text)
    # Several quotas, each with the remaining requests and the whole seconds until it is renewed.
    quotas = [
        dict(re.findall(r";\s*([rt])=([0-9]+)", one))
        for one in headers.get("RateLimit", "").split(",")
    ]
    spent = [float(one["t"]) + 1 for one in quotas if one.get("r") == "0" and "t" in one]
    with suppress(TypeError, ValueError, OverflowError):
        now_s = parsedate_to_datetime(headers.get("Date", "")).timestamp()
        if text:
            return max(parsedate_to_datetime(text).timestamp() - now_s, 0.0)
        if headers.get("X-RateLimit-Remaining") == "0":
            reset_s = int(headers.get("X-RateLimit-Reset", ""))  # a time, or seconds until then
            spent.append(max(reset_s - now_s if reset_s > now_s / 2 else reset_s, 0) + 1)
    return max(spent, default=None)


def _redirected(url: str, at: str, location: str) -> str:
    target = urljoin(at, quote(location, string.punctuation, encoding="latin-1"))
    before, after = urlsplit(at).scheme, urlsplit(target).scheme
    if after not in ("https", before):
        raise OriginError(
            f"{url} redirects from {before}:// to {after}://; not read. If you trust that "
            f"address, publish the name with it as its origin"
        )
    return target


def _finish(reply: Reply) -> None:
    left = reply.length_remaining
    if left is not None and left <= DRAIN_BYTES_MAX:
        with suppress(OSError), reading(reply):
            reply.drain_conn()
    reply.close()
    reply.release_conn()


def _refusal(url: str, reply: Reply) -> OriginRefused | Interrupted:
    text, wait_s = f"{url} answers {reply.status} {reply.reason}", retry_after_s(reply.headers)
    if reply.status in _LATER or (reply.status == 403 and wait_s is not None):  # as GitHub limits
        later = Interrupted(text, retry_after_s=wait_s)
        later.status = reply.status
        return later
    if code := reply.headers.get("X-Error-Code"):
        text += f" ({code})"
    if reply.status in (401, 403):
        text += f". {WITH_ACCESS}"
    elif reply.status == 404:
        text += f". {CORRECT_URL}"
    return OriginRefused(text, reply.status, reply.headers)


@contextmanager
def _failures(url: str) -> Iterator[None]:
    """Translate the errors of an HTTP connection into :class:`OriginError` or
    :class:`Interrupted`."""
    try:
        yield
    except NotPublic:
        raise NotAllowed(
            f"{url} leads to an address that is not public, and is not among the allowed origins; "
            f"nothing was read. {how_to_allow(url)}"
        ) from None
    except (*_BROKEN, ValueError) as error:
        cause: BaseException = error
        while deeper := next((one for one in cause.args if isinstance(one, Exception)), None):
            cause = deeper
        text = f"{url}: {without_queries(str(cause)) or type(cause).__name__}"
        if isinstance(cause, ssl.SSLCertVerificationError):
            hint = "For a private authority, set CURL_CA_BUNDLE or SSL_CERT_FILE to its certificate"
            raise OriginError(f"{text}. {hint}") from None
        if isinstance(error, ValueError):  # its text would repeat a token or a signed URL
            raise OriginError(
                f"{url}: a URL, redirect or credential is malformed. Check the URL, and look for "
                f"a line break in your token"
            ) from None
        if re.search("Tunnel connection failed: 40[1357]", text):
            raise OriginRefused(
                f"{text}; the proxy denies it. Check the user and password in https_proxy, or "
                f"list the host in no_proxy"
            ) from None
        is_slow = isinstance(cause, Trickle | TimeoutError | urllib3.exceptions.ReadTimeoutError)
        raise (TooSlow if is_slow else Interrupted)(text) from None
