"""An HTTP server for fakes, which leaves no thread behind."""

import socket
from contextlib import suppress
from http.server import ThreadingHTTPServer


class ClosingServer(ThreadingHTTPServer):
    """Closing it ends the connections that clients keep open, and so their threads."""

    def __init__(self, handler):
        self._open = set()
        super().__init__(("127.0.0.1", 0), handler)

    def process_request(self, request, client_address):
        self._open.add(request)
        super().process_request(request, client_address)

    def close_request(self, request):
        self._open.discard(request)
        super().close_request(request)

    def server_close(self):
        for connection in self._open.copy():
            with suppress(OSError):  # it has just ended
                socket.socket.shutdown(connection, socket.SHUT_RDWR)
        super().server_close()
