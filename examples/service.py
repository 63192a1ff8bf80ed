"""A service that keeps uploads on two of its instances: python service.py [HOST]

The variables of 'p2p-cluster node' configure each instance's tracker, and P2P_PORT_WEB has its port
for HTTP. It keeps the uploads in the directory 'files'. Start the instances in any order.

PUT /NAME uploads a file, and GET /NAME downloads it. GET / says whether each upload has its copies.
docs/embedding.md explains the code.
"""

import logging
import os
import shutil
import signal
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import BufferedIOBase, BytesIO

from peer import Store, StoreFull
from tracker_raft import NotFound, P2PError, Refused, Removed, TrackerNode, Unavailable

STATUSES = {Unavailable: 503, NotFound: 404, StoreFull: 507, Refused: 400, P2PError: 500}


class Handler(BaseHTTPRequestHandler):
    store: Store

    def act(self, name: str) -> BufferedIOBase:
        if self.command == "PUT":
            if not (size := self.headers.get("Content-Length", "")).isdecimal():
                raise Refused("expected a Content-Length")
            self.store.put(f"uploads/{name}", self.rfile, size=int(size))
        elif name:
            return self.store.open(f"uploads/{name}")
        else:
            self.store.wait_for_copies(deadline_s=2)
        return BytesIO()

    def answer(self) -> None:
        try:
            status, body = 200, self.act(self.path[1:])
        except P2PError as error:
            status = next(STATUSES[kind] for kind in STATUSES if isinstance(error, kind))
            body = BytesIO(str(error).encode())
        with body:
            self.send_response(status)
            self.send_header("Content-Length", str(body.seek(0, os.SEEK_END)))
            self.end_headers()
            body.seek(0)
            shutil.copyfileobj(body, self.wfile)

    do_GET = do_PUT = answer


def main(host: str = "127.0.0.1") -> None:
    with (
        TrackerNode.from_environment() as node,
        Store(node, "files", name="uploads", copies=2) as Handler.store,
        ThreadingHTTPServer((host, int(os.environ["P2P_PORT_WEB"])), Handler) as web,
    ):
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: node.stop())
        threading.Thread(target=web.serve_forever, daemon=True).start()
        try:
            node.wait_stopped()  # it raises if the tracker has failed
        except Removed:
            Handler.store.drain()
        finally:
            web.shutdown()


if __name__ == "__main__":
    logging.basicConfig()
    try:
        main(*sys.argv[1:])
    except P2PError as error:
        sys.exit(f"error: {error}")
