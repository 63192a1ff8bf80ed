"""A service with a store, for ``store_oracle.py``. It answers one line of JSON on each
connection."""

import json
import logging
import os
import random
import signal
import socketserver
import threading
from contextlib import suppress

from peer import Store
from tracker_raft import NotFound, OutcomeUnknown, P2PError, Removed, TrackerNode

SIZES = 10, 50_000, 1_500_000


def bytes_of(text):
    chance = random.Random(text)
    return f"{text}\n".encode() + chance.randbytes(chance.choice(SIZES))


def answer(store, do, name="", text=""):
    match do:
        case "put":
            store.put(name, iter([bytes_of(text)]), keep=2, deadline_s=5)
        case "read":
            with suppress(NotFound):
                text = (data := store.read(name, deadline_s=5)).partition(b"\n")[0].decode()
                return text if data == bytes_of(text) else "wrong bytes"
        case "wait":
            store.wait_for_copies(deadline_s=2)
        case "status":
            return store.status().to_dict()
        case "contents":
            names = [one.name for one in store.client.files()]
            return [str(one.content) for name in names for one in store.client.versions(name)]
    return None


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        if not (line := self.rfile.readline()):
            return
        try:
            reply = "ok", answer(self.server.store, *json.loads(line))
        except OutcomeUnknown as error:
            reply = "unknown", str(error)
        except P2PError as error:
            reply = "failed", str(error)
        self.wfile.write(json.dumps(reply).encode())


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(name)s %(message)s")
    with (
        TrackerNode.from_environment() as node,
        Store(node, "files", name="files", reserve=0) as store,
        Server(("127.0.0.1", int(os.environ["P2P_PORT_WEB"])), Handler) as server,
    ):
        server.store = store
        signal.signal(signal.SIGTERM, lambda *_: node.stop())
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            node.wait_stopped()
        except Removed:
            store.drain()
