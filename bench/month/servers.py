"""A real HTTP server on a Unix socket, and a client that keeps asking it for its version."""

from __future__ import annotations

import signal
import socket
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Final

from bench.month.supervisor import Unit

_GUNICORN: Final = "gunicorn bench.month.app:wsgi --workers 2 --bind unix:{}"
_UVICORN: Final = "uvicorn bench.month.app:asgi --lifespan off --no-access-log --uds {}"
_RECYCLED: Final = "--max-requests 30 --max-requests-jitter 10"
KINDS: Final = {
    "gunicorn": _GUNICORN,
    "gunicorn-preload": f"{_GUNICORN} --preload",
    "gunicorn-recycled": f"{_GUNICORN} {_RECYCLED}",
    "gunicorn-preload-recycled": f"{_GUNICORN} --preload {_RECYCLED}",
    "uvicorn": _UVICORN,
    "uvicorn-workers": f"{_UVICORN} --workers 2",
}
PAUSE_S: Final = 0.2
REQUEST_S: Final = 5.0


class Server:
    def __init__(self, host: str, kind: str, environment: Mapping[str, str], stem: Path) -> None:
        self.host, self.name = host, f"{stem.name} ({kind} on {host})"
        self._socket = stem.with_suffix(".sock")
        words = [sys.executable, "-m", *(one.format(self._socket) for one in KINDS[kind].split())]
        self.unit = Unit(words, environment, stem.with_suffix(".log"), stale=self._socket)
        self._answers: list[tuple[float, int]] = []
        self._ended = threading.Event()
        self._client = threading.Thread(target=self._keep_asking, daemon=True)
        self._client.start()

    def end(self, how: signal.Signals) -> None:
        self._ended.set()
        self.unit.stop(how)
        self._client.join()

    def answers(self, since_s: float = 0.0) -> list[int]:
        """Return the versions that answered the requests begun since then, with 0 for a failure."""
        return [version for asked_s, version in self._answers if asked_s >= since_s]

    def _keep_asking(self) -> None:
        while not self._ended.wait(PAUSE_S):
            self._answers.append((time.monotonic(), self._ask()))

    def _ask(self) -> int:
        with (
            suppress(OSError, HTTPException, ValueError),
            closing(HTTPConnection("localhost")) as connection,
        ):
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(REQUEST_S)
            connection.sock.connect(str(self._socket))
            connection.request("GET", "/")
            return int(connection.getresponse().read())
        return 0
