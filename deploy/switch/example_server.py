#!/usr/bin/env python3
"""The model server of docs/fleet/serving.md. POST reloads the file that the first argument names,
and GET answers with its text. The text "nan" stands for weights that load but do not work. A second
argument is the address to listen on, instead of loopback."""

from __future__ import annotations

import signal
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

FILE = Path(sys.argv[1])
HOST = sys.argv[2] if len(sys.argv) > 2 else "127.0.0.1"


class Handler(BaseHTTPRequestHandler):
    model = FILE.read_bytes() if FILE.exists() else None

    def do_GET(self) -> None:
        if Handler.model in (None, b"nan\n"):
            self.reply(HTTPStatus.INTERNAL_SERVER_ERROR, b"no working model\n")
        else:
            self.reply(HTTPStatus.OK, Handler.model or b"")

    def do_POST(self) -> None:
        try:
            Handler.model = FILE.read_bytes()
        except OSError as error:
            self.reply(HTTPStatus.BAD_REQUEST, f"{error}\n".encode())
        else:
            self.reply(HTTPStatus.OK, b"loaded\n")

    def reply(self, status: HTTPStatus, text: bytes) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text)


# As process 1 of a container, a program gets only the signals that it handles.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
HTTPServer((HOST, 8000), Handler).serve_forever()
