"""A service that embeds its tracker, and takes uploads: python service.py [HOST]

The variables of 'p2p-cluster node' configure each instance's tracker, and P2P_PORT_WEB has its port
for HTTP. It keeps the uploads in the directory 'files'. Start the instances in any order.

PUT /NAME uploads a file, and GET /NAME downloads it. GET / says whether the instance has a copy of
every upload. docs/embedding.md explains the code.
"""

import logging
import os
import signal
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from peer import Fetched, Peer
from tracker_raft import (
    Conflict,
    FileRecord,
    Forbidden,
    NotFound,
    P2PError,
    Refused,
    TrackerNode,
    Unavailable,
)


class Instance:
    def __init__(self, node: TrackerNode, files: Path) -> None:
        self.files = files.absolute()
        self.kept: dict[bytes, Fetched] = {}
        self.locks: dict[bytes, threading.Lock] = {}
        self.closing = threading.Event()
        self.node = node.start()
        self.client = self.node.client
        self.peer = Peer(self.node)
        self.keeper = threading.Thread(target=self.keep_all, daemon=True)
        self.keeper.start()

    def upload(self, name: str, data: bytes) -> None:
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, "upload")
            path.write_bytes(data)
            with self.peer.share(path, f"uploads/{name}", replace=True) as shared:
                self.keep(shared.record)
        if not self.peer.wait_for_copies(shared.record, 1, poll_s=0.05, deadline_s=10):
            raise Unavailable("no other instance has fetched the upload")
        self.client.tag(shared.record, "confirmed")

    def download(self, name: str) -> bytes:
        with self.peer.open(f"uploads/{name}@confirmed", stall_timeout_s=5) as file:
            return file.read()

    def has_all(self) -> bool:
        """Whether this instance has a copy of each confirmed upload."""
        for file in self.client.files("uploads/"):
            with suppress(NotFound):
                if self.client.lookup(f"{file.name}@confirmed").content not in self.kept:
                    return False
        return True

    def keep(self, file: FileRecord) -> None:
        """Fetch a version, unless this instance serves it already."""
        path = self.files / str(file.content)
        with self.locks.setdefault(file.content, threading.Lock()):
            if file.content not in self.kept or not self.kept[file.content].is_serving:
                self.kept[file.content] = self.peer.fetch(
                    file, path, seed=True, durable=True, update=True, stall_timeout_s=5
                )

    def keep_all(self) -> None:
        """Keep the versions that exist, and then each new one."""

        def try_to_keep(file: FileRecord) -> None:
            try:
                self.keep(file)
            except P2PError as error:
                logging.warning("cannot keep %s: %s", file.versioned, error)

        with ThreadPoolExecutor(16) as pool:
            while not self.closing.wait(0.1):
                try:
                    with self.client.watch("uploads/", idle_s=30) as changes:
                        for file in self.client.files("uploads/"):
                            pool.map(try_to_keep, self.client.versions(file.name))
                        for change in changes:
                            if change.kind in ("published", "replaced", "tagged"):
                                pool.submit(try_to_keep, change.file)
                except P2PError as error:
                    logging.info("the watch starts again: %s", error)

    def close(self) -> None:
        self.closing.set()
        self.peer.close()
        try:
            self.node.close()  # also closes the client, which ends the watch
        finally:
            self.keeper.join()


class Handler(BaseHTTPRequestHandler):
    instance: Instance

    def answer(self) -> None:
        name, status, body = self.path[1:], 200, b""
        try:
            if self.command == "PUT":
                size = self.headers.get("Content-Length", "")
                data = self.rfile.read(int(size)) if size.isdecimal() else None
                if data is None or len(data) < int(size):  # the client may have gone
                    raise Refused("expected a Content-Length, and a body of that length")
                self.instance.upload(name, data)
            elif name:
                body = self.instance.download(name)
            elif not self.instance.has_all():
                raise Unavailable("some copies are missing")
        except Unavailable as error:  # no download gets this upload, and a repeat may work
            status, body = 503, str(error).encode()
        except Refused as error:  # no download gets this upload
            statuses = {NotFound: 404, Conflict: 409, Forbidden: 403, Refused: 400}
            status = next(statuses[kind] for kind in statuses if isinstance(error, kind))
            body = str(error).encode()
        except P2PError as error:  # the upload may have been confirmed
            status, body = 500, str(error).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = answer


def main(host: str = "127.0.0.1") -> None:
    with (
        closing(Instance(TrackerNode.from_environment(), Path("files"))) as instance,
        ThreadingHTTPServer((host, int(os.environ["P2P_PORT_WEB"])), Handler) as web,
    ):
        Handler.instance = instance
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: instance.node.stop())
        threading.Thread(target=web.serve_forever, daemon=True).start()
        try:
            instance.node.wait_stopped()  # it raises if the tracker has failed
        finally:
            web.shutdown()


if __name__ == "__main__":
    logging.basicConfig()
    try:
        main(*sys.argv[1:])
    except P2PError as error:
        sys.exit(f"error: {error}")
