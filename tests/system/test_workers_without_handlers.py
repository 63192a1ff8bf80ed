"""Workers without a clean-up handler follow, and take their leave when their server ends them."""

import socket
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from importlib.util import find_spec

import pytest
from services import Publisher
from waiting import LIMIT_S, wait_until

import peer

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]
APP = """
import os, pathlib, threading, peer
from peer.following.orders import Orders
def close(self, close=Orders.close):
    close(self)
    pathlib.Path(f"left-{os.getpid()}").write_text(f"crashed: {self._family.has_crashed}")
Orders.close, loads = close, []
def load(fetched):
    loads.append((fetched.version, threading.get_native_id()))
next(peer.follow("m@stable", load=load, children=False))
def answer():
    version, thread = loads[-1]
    return b"%d %d %d" % (version, os.getpid(), thread == threading.get_native_id())
def wsgi(environment, start):
    start("200 OK", [])
    return [answer()]
async def asgi(scope, receive, send):
    assert scope["type"] == "http"
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": answer()})
"""
GUNICORN = "gunicorn --bind=fd://{} --no-control-socket --preload --timeout=0"
SERVERS = {
    "gevent": ("", f"{GUNICORN} -k gevent app:wsgi"),
    "patched": ("import gevent.monkey as m; m.patch_all()", f"{GUNICORN} -k gevent app:wsgi"),
    "uvicorn": ("", "uvicorn --fd={} app:asgi"),
}


@pytest.mark.parametrize("kind", SERVERS)
def test_a_worker_follows_and_closes(tracker_cluster, tmp_path, kind):
    def ask():
        with closing(HTTPConnection(*listener.getsockname(), timeout=LIMIT_S)) as connection:
            connection.request("GET", "/")
            return [*map(int, connection.getresponse().read().split())]

    configuration, command = SERVERS[kind]
    if not find_spec(package := command.split()[0]):
        pytest.skip(f"install {package}")
    (tmp_path / "app.py").write_text(APP)
    (tmp_path / "gunicorn.conf.py").write_text(configuration)
    with (
        peer.Peer(tracker_cluster) as host,
        socket.create_server(("127.0.0.1", 0)) as listener,
        (tmp_path / "server.log").open("wb") as log,
    ):
        (publisher := Publisher(host, tmp_path)).share("one")
        words = [sys.executable, "-m", *command.format(number := listener.fileno()).split()]
        with subprocess.Popen(words, cwd=tmp_path, stderr=log, pass_fds=[number]) as server:
            try:
                assert ask()[0] == 1
                publisher.share("two")
                wait_until(lambda: ask()[0] == 2, "the worker has v2")
                _, worker, is_greenlet = ask()
            finally:
                server.terminate()
    assert is_greenlet == ("gevent" in command)
    assert (tmp_path / f"left-{worker}").read_text() == "crashed: False"
