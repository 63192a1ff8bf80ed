"""A service that embeds a tracker and a peer, and does what a test asks of it.

A request is a line of JSON with the name of a function below and its arguments.
"""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from pathlib import Path
from socketserver import StreamRequestHandler, ThreadingTCPServer

from peer import Peer
from tracker_raft import TrackerClient, TrackerNode

CALLS = {}


def call(function):
    CALLS[function.__name__] = function
    return function


@call
def share(name, text):
    Path(name).write_text(text)
    return peer.share(name, name).record.version


@call
def fetch(name, stall_s=60):
    place = Path(tempfile.mkdtemp(), name)
    return peer.fetch(name, place, durable=True, stall_timeout_s=stall_s).path.read_text()


@call
def time_of_status(endpoint, deadline_s=60):
    with TrackerClient([endpoint], identity=node.identity, deadline_s=deadline_s) as client:
        began_s = time.monotonic()
        client.status(endpoint)
        return time.monotonic() - began_s


@call
def write(name):
    with Path(name).open("w") as file:
        file.write("mine")
        os.fsync(file.fileno())


@call
def places():
    found = Path.cwd(), Path.home(), tempfile.gettempdir(), node.identity.directory
    return [*map(str, found)]


@call
def free():
    return shutil.disk_usage(".").free


@call
def variable(name):
    return os.environ.get(name)


@call
def start_daemon():
    return subprocess.Popen(["sleep", "600"], start_new_session=True, env={}).pid


@call
def crash():
    print("out of tea")
    os._exit(7)


class Handler(StreamRequestHandler):
    def handle(self):
        if line := self.rfile.readline():
            name, *arguments = json.loads(line)
            try:
                answer = CALLS[name](*arguments)
            except Exception as error:  # noqa: BLE001 the test looks at it
                answer = f"{type(error).__name__}: {error}"
            self.wfile.write(json.dumps(answer).encode())


if __name__ == "__main__":
    ThreadingTCPServer.allow_reuse_address = ThreadingTCPServer.daemon_threads = True
    with TrackerNode.from_environment() as node, Peer(node) as peer:
        signal.signal(signal.SIGTERM, lambda *_: node.stop())
        server = ThreadingTCPServer(("127.0.0.1", int(os.environ["P2P_PORT_CALLS"])), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        while not node.wait_stopped(0.2):
            pass
