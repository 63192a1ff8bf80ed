"""Workers without a clean-up handler follow, and know whether their end is a failure."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from importlib.util import find_spec

import pytest
from services import Publisher
from waiting import LIMIT_S, bytes_at, wait_until

import peer

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]
APP = """
import os, pathlib, threading, peer
from peer.fleet.following.orders import Orders
def close(self, close=Orders.close):
    close(self)
    pathlib.Path(f"left-{os.getpid()}").write_text(f"crashed: {self._family.has_crashed}")
Orders.close, loads = close, []
def load(fetched):
    loads.append((fetched.version, threading.get_native_id()))
next(peer.follow("m@stable", load=load, children=False))
if os.path.exists("broken"):
    raise ValueError("the warm-up has failed")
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
HOOKS = """
def note(worker, text):
    with open(f"hooks-{worker.pid}", "a") as file:
        file.write(text)
def worker_abort(worker):
    note(worker, "abort ")
def worker_exit(server, worker):
    note(worker, "exit ")
"""
GUNICORN = "gunicorn --bind=fd://{} --no-control-socket --preload --timeout=0"
SERVERS = {
    "gevent": ("", f"{GUNICORN} -k gevent app:wsgi"),
    "patched": ("import gevent.monkey as m; m.patch_all()", f"{GUNICORN} -k gevent app:wsgi"),
    "sync": ("", f"{GUNICORN} app:wsgi"),
    "lazy": ("", f"{GUNICORN} app:wsgi".replace(" --preload", "")),
    "uvicorn": ("", "uvicorn --fd={} app:asgi"),
}


@contextmanager
def serving(kind, cluster, tmp_path):
    """Yield the publisher, and a function that returns the numbers of an answer."""

    def ask():
        with closing(HTTPConnection(*listener.getsockname(), timeout=LIMIT_S)) as connection:
            connection.request("GET", "/")
            return [*map(int, connection.getresponse().read().split())]

    configuration, command = SERVERS[kind]
    if not find_spec(package := command.split()[0]):
        pytest.skip(f"install {package}")
    (tmp_path / "app.py").write_text(APP)
    (tmp_path / "gunicorn.conf.py").write_text(configuration + HOOKS)
    with (
        peer.Peer(cluster) as host,
        socket.create_server(("127.0.0.1", 0)) as listener,
        (tmp_path / "server.log").open("wb") as log,
    ):
        (publisher := Publisher(host, tmp_path)).share("one")
        words = [sys.executable, "-m", *command.format(number := listener.fileno()).split()]
        with subprocess.Popen(words, cwd=tmp_path, stderr=log, pass_fds=[number]) as server:
            try:
                yield publisher, ask
            finally:
                server.terminate()


@pytest.mark.parametrize("kind", SERVERS)
def test_a_worker_follows_and_closes(tracker_cluster, tmp_path, kind):
    with serving(kind, tracker_cluster, tmp_path) as (publisher, ask):
        assert ask()[0] == 1
        publisher.share("two")
        wait_until(lambda: ask()[0] == 2, "the worker has v2")
        _, worker, is_greenlet = ask()
    assert is_greenlet == ("gevent" in SERVERS[kind][1])
    assert (tmp_path / f"left-{worker}").read_text() == "crashed: False"


@pytest.mark.parametrize("kind", ["sync", "lazy", "gevent", "patched"])
def test_a_worker_that_gunicorn_aborts_has_crashed(tracker_cluster, tmp_path, kind):
    with serving(kind, tracker_cluster, tmp_path) as (publisher, ask):
        assert ask()[0] == 1
        publisher.share("two")
        wait_until(lambda: ask()[0] == 2, "the worker follows")
        os.kill(worker := ask()[1], signal.SIGABRT)  # as the master does after --timeout
        wait_until(lambda: bytes_at(tmp_path / f"left-{worker}"), "the worker ends")
    assert (tmp_path / f"left-{worker}").read_text() == "crashed: True"
    assert (tmp_path / f"hooks-{worker}").read_text() == "abort exit "


def test_a_worker_whose_application_fails_after_its_load_has_crashed(tracker_cluster, tmp_path):
    (tmp_path / "broken").touch()
    with serving("lazy", tracker_cluster, tmp_path):
        wait_until(lambda: any(map(bytes_at, tmp_path.glob("left-*"))), "the worker ends")
    assert [one.read_text() for one in tmp_path.glob("left-*")] == ["crashed: True"]


@pytest.mark.parametrize(
    ("end", "status", "has_crashed"),
    [
        ("sys.exit('the model gives NaN')", 1, True),
        ("sys.exit()", 0, False),
        ("sys.exit(143)", 143, False),
        ("threading.Thread(target=sys.exit, args=[1]).start()", 0, False),
    ],
)
def test_a_program_that_exits_with_a_failure_has_crashed(
    tracker_cluster, tmp_path, end, status, has_crashed
):
    words = [sys.executable, "-c", f"import sys{APP}{end}"]
    with peer.Peer(tracker_cluster) as host:
        Publisher(host, tmp_path).share("one")
        assert subprocess.run(words, cwd=tmp_path, timeout=LIMIT_S).returncode == status
    assert [one.read_text() for one in tmp_path.glob("left-*")] == [f"crashed: {has_crashed}"]
