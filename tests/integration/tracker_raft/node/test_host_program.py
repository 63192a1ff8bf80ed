"""What an embedded tracker does to the program around it. Each test runs a program of its own."""

import subprocess
import sys

import pytest
from ports import free_port

pytestmark = [pytest.mark.full, pytest.mark.cold]

START = """
import sys
from tracker_raft import TrackerNode
from tracker_raft.testing import placeholder

def make():
    ports = dict(zip(["listen", "raft_listen", "http"], sys.argv[1:]))
    return TrackerNode(data_dir="n1", secure=True, **ports)
"""


@pytest.fixture
def run(tmp_path):
    def run(program, before=""):
        ports = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        command = [sys.executable, "-W", "error", "-W", "ignore:This process", "-c"]
        command += [before + START + program, *ports]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    return run


def test_the_process_stays_as_it_was(run):
    program = """
import asyncio, gc, logging, os, resource, signal, socket

def state():
    return (
        [signal.getsignal(one) for one in signal.Signals], signal.set_wakeup_fd(-1),
        gc.get_threshold(), gc.get_freeze_count(), sys.getswitchinterval(),
        resource.getrlimit(resource.RLIMIT_NOFILE), logging.root.handlers[:], logging.root.level,
        asyncio.get_running_loop().get_exception_handler(), {**os.environ},
    )

async def main():
    before = state()
    async with make() as node:
        await node.await_ready(60)
        assert state() == before
        print(node.client.status()["clients_max"] < 256)

resource.setrlimit(resource.RLIMIT_NOFILE, (512, 1024))
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
    systemd.bind("notify")
    os.environ["NOTIFY_SOCKET"] = "notify"
    asyncio.run(main())
    try:
        print(systemd.recv(100, socket.MSG_DONTWAIT))
    except BlockingIOError:
        pass
"""
    assert run(program) == "True\n"


def test_a_forked_child_keeps_neither_ports_nor_lock_and_stops_nothing(run):
    program = """
import os, signal
with make() as node:
    node.wait_ready(60)
    node.client.status()
    if (child := os.fork()) == 0:
        node.client.publish("from the child", **placeholder("a"))
        sys.exit(node.is_leader)  # this leaves the block
    assert os.waitpid(child, 0)[1] == 0 and node.is_leader
    forked, tell = os.pipe()
    if (child := os.fork()) == 0:
        os.write(tell, b"x")
        signal.pause()
    os.read(forked, 1)
try:
    with make() as node:
        print(node.client.lookup("from the child", deadline_s=60).version)
finally:
    os.kill(child, signal.SIGKILL)
"""
    assert run(program) == "1\n"


def test_it_works_on_after_the_main_thread_has_returned_and_closes_at_exit(run):
    program = """
import atexit, threading, urllib.request

def later():
    threading.main_thread().join()
    node.start().wait_ready(60)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(f"http://{sys.argv[3]}/livez", timeout=60) as page:
        print(page.status)

node = make()
threading.Thread(target=later).start()
"""
    before = "import atexit; atexit.register(lambda: print(node.wait_stopped(0)))\n"
    assert run(program, before) == "200\nTrue\n"


def test_a_signal_handler_may_close_it_during_a_join_and_during_a_close(run):
    program = """
import signal
from unittest.mock import patch
from tracker_raft.node import joining

def signalled(function):
    return lambda *given: signal.raise_signal(signal.SIGTERM) or function(*given)

signal.signal(signal.SIGTERM, lambda *_: node.close())
node = TrackerNode(data_dir="n2", listen=sys.argv[1], join=sys.argv[2])
joining.PATIENCE_S = 1e6
with patch.object(joining, "_ask", signalled(joining._ask)):
    try:
        node.start()
    except Exception as error:
        print(error)
with make() as node:
    node._thread.join = signalled(node._thread.join)
"""
    assert run(program) == "tracker n1 was stopped during its start\n"


def test_a_frozen_clock_of_the_program_does_not_reach_it(run):
    program = """
import freezegun, time
now_ms = time.time() * 1000
with freezegun.freeze_time("2090-01-01"), make() as node:
    node.wait_ready(60)
    node.client.publish("a", **placeholder("a"))
    off_ms = abs(node.client.status()["clock_ms"] - now_ms)
    print(off_ms < 3600_000, node.identity.expires.year < 2090)
"""
    assert run(program) == "True True\n"


def test_under_gevent_it_names_the_cure(run):
    program = """
try:
    make().start()
except Exception as error:
    print(error)
"""
    before = "import gevent.monkey; gevent.monkey.patch_all()\n"
    assert "Run it as a separate process" in run(program, before)
