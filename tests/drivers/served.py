"""Runs a small HTTP server for the time of a test."""

import threading
from contextlib import contextmanager
from http.server import HTTPServer


@contextmanager
def served(handler):
    """Yield a server on a free port of loopback, which answers in another thread."""
    with HTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
