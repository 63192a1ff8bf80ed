"""An HTTP server with one file and the habits of real ones. It counts what it sends."""

from __future__ import annotations

import hashlib
import ssl
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Self


class OriginServer:
    """From its creation until :meth:`close`. Set the fields before or while it serves."""

    def __init__(self, data: bytes, tls: ssl.SSLContext | None = None) -> None:
        self.data = data
        self.ranges = True
        self.with_length = True
        self.version: Callable[[], dict[str, str]] = lambda: {"ETag": self.etag}
        """The headers that show which version is sent."""
        self.sent = 0
        """Bytes of the file, without those of requests for a single byte."""
        self.requests: list[dict[str, str]] = []
        """The headers of each, with the path."""
        self.answer_first: Callable[[Handler, int], bool] = lambda handler, number: False
        """May answer a request itself; gets its number and returns whether it has."""
        self.cut_after: int | None = None
        """Each connection ends after this many bytes."""
        self._lock = threading.Lock()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._scheme = "http" if tls is None else "https"
        if tls is not None:
            self._server.socket = tls.wrap_socket(self._server.socket, server_side=True)
        self._server.daemon_threads = False
        self._server.origin = self  # type: ignore[attr-defined]
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))
        self._thread.start()

    @property
    def url(self) -> str:
        return f"{self._scheme}://127.0.0.1:{self._server.server_port}/file.bin"

    @property
    def etag(self) -> str:
        return f'"{hashlib.md5(self.data).hexdigest()}"'

    def began(self, request: dict[str, str]) -> int:
        with self._lock:
            self.requests.append(request)
            return len(self.requests)

    def count(self, size: int) -> None:
        with self._lock:
            self.sent += size

    def close(self) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()


class Handler(BaseHTTPRequestHandler):
    """One connection."""

    def do_GET(self) -> None:  # the name that the base class calls
        origin: OriginServer = self.server.origin  # type: ignore[attr-defined]
        number = origin.began({"path": self.path, **dict(self.headers.items())})
        if origin.answer_first(self, number):
            return
        data, headers = origin.data, origin.version()
        start, end, status = 0, len(data), 200
        if origin.ranges and (wanted := self.headers.get("Range")):
            first, last = wanted.removeprefix("bytes=").split("-")
            start, end, status = int(first), min(int(last) + 1, len(data)), 206
        if start >= len(data) and status == 206:
            self.reply(416, {"Content-Range": f"bytes */{len(data)}"})
            return
        if status == 206:
            headers["Content-Range"] = f"bytes {start}-{end - 1}/{len(data)}"
        if origin.with_length:
            headers["Content-Length"] = str(end - start)
        self.reply(status, headers)
        if end - start > 1:
            self._send(origin, data[start:end])
        else:
            self.wfile.write(data[start:end])

    def _send(self, origin: OriginServer, data: bytes) -> None:
        for at in range(0, len(data), 16_384):
            part = data[at : at + 16_384]
            if origin.cut_after is not None and at >= origin.cut_after:
                return
            origin.count(len(part))  # first: a test looks as soon as its client has the bytes
            try:
                self.wfile.write(part)
            except OSError:
                origin.count(-len(part))
                return  # the client has what it wants

    def reply(self, status: int, headers: dict[str, str]) -> None:
        """Status and headers."""
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def log_message(self, format: str, *args: Any) -> None:
        """Quiet."""
