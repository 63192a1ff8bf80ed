"""A worker that ends normally tells its agent so, and one that dies does not."""

import signal
import subprocess
import sys
from importlib.util import find_spec

import pytest
from further_cases import extended
from waiting import LIMIT_S, wait_until

import peer

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
PROGRAM = """
import concurrent.futures, multiprocessing, os, pickle, signal, sys, threading, peer
from peer.fleet.following.orders import Orders
def leaves(self, plain=Orders.leave):
    plain(self)
    if not self._family.has_crashed:
        open(f"left-{os.getpid()}", "w").close()
Orders.leave = leaves
def follow(load=lambda fetched: None):
    global versions
    open(f"follows-{os.getpid()}", "w").close()
    next(versions := peer.follow("m@stable", load=load))
def work(code):
    follow()
    exec(code)
def process(method, code):
    (child := multiprocessing.get_context(method).Process(target=work, args=[code])).start()
    return child
def run(method, code):
    (child := process(method, code)).join()
    print(child.exitcode)
def stop(method, code):
    child = process(method, f"os.close(os.open('ready', os.O_WRONLY)); {code}")
    os.close(os.open("ready", os.O_RDONLY))
    child.terminate()
    child.join()
    print(child.exitcode)
def recycle(context):
    with context.Pool(1, follow, maxtasksperchild=1) as pool:
        pool.apply(os.getpid), pool.apply(os.getpid)
        pool.close(), pool.join()
def leave(context):
    with context.Pool(1, follow) as pool:
        pool.apply(os.getpid)
def execute(method):
    context, limit = multiprocessing.get_context(method), None if method == "fork" else 1
    with concurrent.futures.ProcessPoolExecutor(1, context, max_tasks_per_child=limit) as pool:
        pool.submit(follow).result()
def serve():
    follow()
    import uvicorn
    async def app(scope, receive, send):
        await receive()
        await send({"type": "lifespan.startup.complete"})
        os.kill(os.getpid(), signal.SIGTERM)
        await receive()
        await send({"type": "lifespan.shutdown.complete"})
    uvicorn.run(app, host="127.0.0.1", port=0)
if __name__ == "__main__":
    os.mkfifo("ready")
    exec(sys.argv[1])
"""
WAIT = "threading.Event().wait()"
METHODS = "fork", "spawn", "forkserver"


@pytest.fixture
def program(publisher, tmp_path):
    """Give a function that runs code, and returns its output and whether each worker has left."""

    def run(code):
        words = [sys.executable, "program.py", code]
        with (tmp_path / "program.err").open("w") as log:
            options = {"stdout": subprocess.PIPE, "stderr": log, "timeout": LIMIT_S}
            ended = subprocess.run(words, cwd=tmp_path, text=True, **options)
        workers = (one.name.removeprefix("follows-") for one in tmp_path.glob("follows-*"))
        left = {(tmp_path / f"left-{one}").exists() for one in workers}
        return int(ended.stdout or ended.returncode), left

    (tmp_path / "program.py").write_text(PROGRAM)
    return run


@pytest.fixture
def shared(publisher):
    publisher.share("one")


@pytest.fixture
def placed(publisher, tracker_cluster, monkeypatch):
    monkeypatch.setenv("P2P_AGENT", tracker_cluster.agents.socket("a1"))
    publisher.host.client.place("m@stable", at_once=1, soak_s=0.0, ahead=True)
    publisher.release("one")


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ("recycle(multiprocessing.get_context('fork'))", 0),
        ("serve()", -signal.SIGTERM),
        *extended(
            *((f"recycle(multiprocessing.get_context({one!r}))", 0) for one in METHODS[1:]),
            *((f"execute({one!r})", 0) for one in METHODS),
            *((f"run({one!r}, 'pass')", 0) for one in METHODS),
            ("run('fork', 'signal.raise_signal(signal.SIGTERM); os._exit(1)')", -signal.SIGTERM),
            ("import billiard; recycle(billiard)", 0),
            ("import billiard; leave(billiard)", 0),
            ("os.wait() if os.fork() else work('os._exit(0)')", 0),
            ("work('pickle.loads(pickle.dumps(os._exit))(0)')", 0),
        ),
    ],
)
@pytest.mark.usefixtures("shared")
def test_a_worker_that_ends_normally_says_so(program, code, status):
    if code == "serve()" and not find_spec("uvicorn"):
        pytest.skip("install the extra 'examples'")
    assert program(code) == (status, {True})


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ("run('fork', '1 / 0')", 1),
        *extended(
            *((f"run({one!r}, '1 / 0')", 1) for one in METHODS[1:]),
            *((f"run({one!r}, 'raise SystemExit(3)')", 3) for one in METHODS),
            *((f"stop({one!r}, {WAIT!r})", -signal.SIGTERM) for one in METHODS),
            ("run('fork', 'os._exit(1)')", 1),
            ("run('fork', 'os._exit(155)')", 155),
            ("run('fork', 'signal.raise_signal(signal.SIGKILL)')", -signal.SIGKILL),
            ("run('fork', 'os.kill(os.getpid(), signal.SIGUSR1)')", -signal.SIGUSR1),
            (f"work('os.kill(os.getpid(), signal.SIGTERM); {WAIT}')", -signal.SIGTERM),
            ("follow(lambda fetched: os._exit(0))", 0),
            ("follow(); os.wait() if os.fork() else os._exit(0); os._exit(1)", 1),
        ),
    ],
)
@pytest.mark.usefixtures("shared")
def test_a_worker_that_dies_does_not_say_that_it_leaves(program, code, status):
    assert program(code) == (status, {False})


RECYCLED = """
def load(fetched):
    if fetched.version == 3:
        os._exit(1)
    if fetched.version == 2 and not os.path.exists("recycled"):
        os.mkdir("recycled")
        loading.set()
        threading.Event().wait()
def task():
    follow(load)
    loading.wait()
loading = threading.Event()
with multiprocessing.get_context("fork").Pool(1, maxtasksperchild=1) as pool:
    pool.apply_async(task), pool.apply_async(task)
    os.read(0, 1)  # a lock of sys.stdin would stop the second worker
"""


@pytest.mark.tracker_cluster(nodes=1, fresh=True, agents=1)
@pytest.mark.usefixtures("program", "placed")
def test_a_recycled_worker_fails_no_release_and_a_killed_one_does(publisher, tmp_path):
    client, words = publisher.host.client, [sys.executable, "program.py", RECYCLED]
    with subprocess.Popen(words, cwd=tmp_path, stdin=subprocess.PIPE):
        wait_until(lambda: client.rollout("m@stable").release.proven, "the pool has v1")
        assert not publisher.release("two").warning
        with pytest.raises(peer.NotRolledOut, match="died"):
            publisher.host.push(publisher.files("last"), "m", tag="stable", copies=1, wait=True)


@pytest.mark.extended
@pytest.mark.tracker_cluster(nodes=1, fresh=True, agents=1)
@pytest.mark.usefixtures("placed")
def test_a_worker_that_ends_before_its_first_order_waits_for_it(program):
    code = """
from peer.fleet.agent_socket.connection import LocalAgent
LocalAgent.report = lambda self, order, failure, *_: failure is None and print(7, flush=True)
peer.fleet.following.orders.LEAVE_S, heard, ending = 1e6, threading.Event(), threading.Event()
def late(self, *order, plain=Orders._set):
    self._answered.wait = lambda _, wait=self._answered.wait: (ending.set(), wait())
    heard.set(), ending.wait(), plain(self, *order)
Orders._set = late
threading.Thread(target=follow, daemon=True).start()
heard.wait()
os._exit(0)
"""
    assert program(code) == (7, {True})
