"""A version that does not load replaces nothing, and stops its rollout."""

import asyncio
import os
import subprocess
import sys
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest
import services
from services import Program, logged
from waiting import LIMIT_S, wait_until

import peer

pytestmark = pytest.mark.tracker_cluster(nodes=1, fresh=True)
WORKER = [sys.executable, services.__file__]


@pytest.mark.full
@pytest.mark.parametrize("exists", [False, True])
def test_the_old_version_stays_across_a_failure_and_a_restart(publisher, tmp_path, caplog, exists):
    dest, program, restarted = tmp_path / "d", Program(), Program()
    if exists:
        dest.mkdir()
    with publisher.share("one"), peer.follow("m", dest, load=program.load) as versions:
        next(versions)
        publisher.share("broken")
        logged(caplog, "v2 did not load, so v1 stays in use: ValueError")
        assert program.text == (dest / "weights").read_text() == "one"
    with peer.follow("m", dest, load=restarted.load) as versions:
        assert next(versions).version == 1
        publisher.share("three")
        assert next(versions).version == 3
    assert restarted.tried == ["broken", "one", "three"]
    assert (dest / "weights").read_text() == "three"


@pytest.mark.full
def test_a_program_without_any_version_tries_again(publisher, monkeypatch, caplog):
    monkeypatch.setattr("peer.fleet.following.loading.RELOAD_S", 0.01)
    program = Program("one")
    with publisher.share("one"), peer.follow("m", load=program.load) as versions:
        wait_until(lambda: len(program.tried) > 2, "it has tried again")
        program.refused.clear()
        assert next(versions).version == 1
    assert caplog.text.count("did not load") == 1


@pytest.mark.full
def test_a_hanging_load_is_reported_and_lets_the_program_end(publisher, monkeypatch, caplog):
    for limit in ("SLOW_S", "CLOSE_S"):
        monkeypatch.setattr(f"peer.fleet.following.load_call.{limit}", 0.01)
    released = threading.Event()
    with publisher.share("one"), peer.follow("m", load=lambda fetched: released.wait()):
        logged(caplog, "v1 is still in load()")
    released.set()


@pytest.mark.full
def test_workers_share_their_files_and_old_versions_leave(publisher):
    with peer.follow("m", load=str) as one, peer.follow("m", load=str) as other:
        for number in range(8):
            publisher.share(str(number))
            assert (path := next(one).path) == next(other).path
    assert len([*path.parents[1].rglob("weights")]) == 2


@pytest.mark.full
def test_the_files_of_a_worker_that_stays_behind_are_not_removed(publisher):
    def start(program):
        return peer.follow("m", load=program.load)

    behind = Program("two", "three", "four")
    publisher.share("one")
    with start(behind) as slow, start(Program()) as fast:
        assert next(slow).path == next(fast).path
        for text in ("two", "three", "four"):
            publisher.share(text)
            next(fast)
        assert behind.text == "one"


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_the_shelf_of_another_user_blocks_no_follower(publisher, tmp_path):
    for text in ("one", "two"):
        with publisher.share(text), peer.follow("m", tmp_path / "d", load=str) as versions:
            assert next(versions).path.stat().st_uid == 0
        assert (tmp_path / "d/weights").read_text() == text
        subprocess.run(["chown", "-R", "54321", tmp_path / ".d.versions"], check=True)


@pytest.mark.full
def test_an_async_load_runs_in_the_programs_loop_and_ends_with_it(publisher):
    async def main():
        async def load(fetched):
            loops.put_nowait(asyncio.get_running_loop())
            await asyncio.Event().wait()

        loops = asyncio.Queue()
        async with peer.follow("m", load=load):
            assert await loops.get() is asyncio.get_running_loop()

    publisher.share("one")
    asyncio.run(main())


@pytest.mark.full
def test_a_version_that_kills_the_program_is_skipped_at_last(publisher):
    def start():
        return subprocess.run(WORKER, input="", capture_output=True, text=True)

    publisher.share("one")
    assert start().stdout == "1\n"
    publisher.share("poison")
    runs = [start() for _ in range(4)]
    assert [one.returncode for one in runs] == [9, 9, 0, 0]
    assert runs[-1].stdout == "1\n"
    assert "has ended 2 times" in runs[-1].stderr


ENDS_DURING_A_LOAD = """
import os, threading, peer
def load(fetched):
    print(fetched.version, flush=True)
    if fetched.version == 2:
        may_end.set()
        threading.Event().wait()
may_end, versions = threading.Event(), peer.follow("m@stable", load=load)
threading.Thread(target=lambda: (next(versions), may_end.set())).start()
may_end.wait()
os._exit(0)
"""


@pytest.mark.extended
def test_a_program_that_ends_normally_during_a_load_tries_that_version_again(publisher):
    def start():
        words = [sys.executable, "-c", ENDS_DURING_A_LOAD]
        return subprocess.run(words, capture_output=True, text=True).stdout

    publisher.share("one")
    assert start() == "1\n"
    publisher.share("two")
    assert [start() for _ in range(3)] == ["2\n"] * 3


SCRIPT = """
import peer
def load(fetched):
    assert fetched.version <= {}
with peer.follow("m@stable", load=load) as versions:
    print(next(versions).version)
"""


@pytest.mark.full
def test_each_program_has_its_own_way_back_also_after_it_has_moved(publisher, tmp_path):
    def run(name):
        return int(subprocess.check_output([sys.executable, tmp_path / name], timeout=LIMIT_S))

    for name, highest in (("old.py", 1), ("new.py", 2)):
        (tmp_path / name).write_text(SCRIPT.format(highest))
    publisher.share("one")
    assert run("old.py") == 1
    publisher.share("two")
    assert (run("new.py"), run("old.py")) == (2, 1)
    (tmp_path / "old.py").rename(tmp_path / "moved.py")
    assert run("moved.py") == 1


@pytest.mark.full
def test_a_new_deployment_has_the_way_back_and_zip_archives_keep_theirs(publisher, tmp_path):
    def run(name):
        return int(subprocess.check_output([sys.executable, tmp_path / name], timeout=LIMIT_S))

    for name, highest in (("r1/app.py", 1), ("r2/app.py", 1), ("old.pyz", 1), ("new.pyz", 2)):
        (file := tmp_path / name).parent.mkdir(exist_ok=True)
        file.write_text(SCRIPT.format(highest))
        if file.suffix == ".pyz":
            with zipfile.ZipFile(file, "w") as archive:
                archive.writestr("__main__.py", SCRIPT.format(highest))
    publisher.share("one")
    assert (run("r1/app.py"), run("old.pyz")) == (1, 1)
    publisher.share("two")
    assert (run("new.pyz"), run("old.pyz"), run("r2/app.py")) == (2, 1, 1)


LOCKED = """
import os, threading, time, peer
from peer.fleet.following import family
family.FORK_S = float(os.environ["FORK_S"])
lock, begun, forked = threading.Lock(), threading.Event(), threading.Event()
def load(fetched):
    with lock:
        begun.set()
        while not forked.is_set() and not (family.FORK_S and own.is_forking):
            time.sleep(0.01)
versions = peer.follow("m@stable", load=load)
own = versions._handover.family
with versions:
    begun.wait()
    if not os.fork():
        print(lock.locked(), bool(versions._handover.family.advice), flush=True)
        os._exit(0)
    forked.set()
    os.wait()
    next(versions)
"""


@pytest.mark.full
@pytest.mark.parametrize(("limit_s", "said"), [(600, "False False"), (0, "True True")])
def test_a_fork_waits_a_while_for_a_load_whose_lock_the_child_would_inherit(
    publisher, monkeypatch, limit_s, said
):
    publisher.share("one")
    monkeypatch.setenv("FORK_S", str(limit_s))
    assert subprocess.check_output([sys.executable, "-c", LOCKED], text=True).strip() == said


INTERRUPTED = """
import os, signal, threading, time, peer
begun = threading.Event()
def load(fetched):
    begun.set()
    while not own.is_forking:
        time.sleep(0.01)
    while signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        time.sleep(0.01)
    os.kill(os.getpid(), signal.SIGINT)
    threading.Event().wait()
signal.signal(signal.SIGINT, signal.default_int_handler)
versions = peer.follow("m@stable", load=load)
own = versions._handover.family
versions.__enter__()
begun.wait()
try:
    if not os.fork():
        os._exit(versions._handover.family.is_child)
    threading.Event().wait()
except KeyboardInterrupt:
    os._exit(10 + os.waitstatus_to_exitcode(os.wait()[1]))
"""


@pytest.mark.full
def test_an_interrupt_ends_the_wait_of_a_fork_and_is_not_lost(publisher):
    publisher.share("one")
    assert subprocess.run([sys.executable, "-c", INTERRUPTED], timeout=60).returncode == 11


FORKING = """
import os, threading, peer
def load(fetched):
    if fetched.version == 2 and not (helper := os.fork()):  # it must not load in its turn
        os._exit(len(threading.enumerate()) - 1)
    assert fetched.version == 1 or os.waitpid(helper, 0)[1] == 0
    os.write(1, f"{os.getpid() == parent} {fetched.version}\\n".encode())
parent = os.getpid()
with peer.follow("m@stable", load=load) as versions:
    next(versions)
    child = os.fork()
    print("forked", flush=True) if child else None
    next(versions)
    child and os.waitpid(child, 0)
"""


@pytest.mark.full
def test_a_forked_child_goes_on_following_and_a_helper_of_load_does_not(publisher):
    publisher.share("one")
    with subprocess.Popen([sys.executable, "-c", FORKING], stdout=subprocess.PIPE) as program:
        assert [program.stdout.readline() for _ in range(2)] == [b"True 1\n", b"forked\n"]
        publisher.share("two")
        assert sorted(program.stdout) == [b"False 2\n", b"True 2\n"]


@pytest.mark.full
@pytest.mark.tracker_cluster(agents=1)
class TestUnderAnAgent:
    @pytest.fixture
    def start(self, publisher, tracker_cluster, monkeypatch):
        def start(load):
            next(versions := running.enter_context(peer.follow("m@stable", load=load)))
            wait_until(lambda: client.rollout("m@stable").release.proven, "a server has it")
            return versions

        monkeypatch.setenv("P2P_AGENT", tracker_cluster.agents.socket("a1"))
        client = publisher.host.client
        client.place("m@stable", at_once=1, ahead=True)
        assert not publisher.release("one").warning
        with ExitStack() as running:
            yield start

    def test_all_workers_succeed_or_all_return(self, publisher, start):
        easy, picky = Program(), Program("two")

        def load_last(fetched):
            wait_until(lambda: easy.fetched.version == fetched.version, "the other has it")
            picky.load(fetched)

        start(easy.load)
        start(load_last)
        with pytest.raises(peer.NotRolledOut, match="ValueError: cannot use two"):
            publisher.release("two")
        assert (easy.tried, picky.tried) == (["one", "two", "one"], ["one", "two"])
        assert not publisher.release("three").warning
        assert easy.text == picky.text == "three"

    def test_a_worker_that_dies_has_failed(self, publisher, start):
        start((other := Program()).load)
        run = partial(subprocess.Popen, WORKER, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        with run() as worker, ThreadPoolExecutor() as pool:
            assert worker.stdout.readline() == b"1\n"
            pushing = pool.submit(publisher.release, "poison")
            worker.wait()
            wait_until(lambda: publisher.host.client.rollout("m@stable").halted, "it halts")
            with run() as again:
                assert again.stdout.readline() == b"1\n"
                said = str(pushing.exception())
                assert f"process {worker.pid} (" in said and "has died in load" in said
                assert pushing.exception().is_restored
        assert other.text == "one"

    def test_a_release_waits_for_the_successor_of_a_worker_that_closes(self, publisher, start):
        def load(fetched):
            if fetched.version == 2:
                versions.close()
                closed.set()

        versions, closed, successor = start(load), threading.Event(), Program()
        with ThreadPoolExecutor() as pool:
            pushing = pool.submit(publisher.release, "broken")
            closed.wait()
            with peer.follow("m@stable", load=successor.load):
                assert pushing.exception().is_restored
        assert successor.tried == ["one", "broken"]

    def test_a_switch_survives_the_death_of_the_agent(self, publisher, start, tracker_cluster):
        def load(fetched):
            if fetched.version == 2:
                loading.set()
                restarted.wait()
            program.load(fetched)

        program, loading, restarted = Program(), threading.Event(), threading.Event()
        start(load)
        with ThreadPoolExecutor() as pool:
            pushing = pool.submit(publisher.release, "broken")
            loading.wait()
            tracker_cluster.agents.kill("a1")
            tracker_cluster.agents.start("a1")
            restarted.set()
            assert pushing.exception().is_restored
        assert program.text == "one"
        publisher.release("three")
        assert program.text == "three"

    def test_a_worker_goes_on_when_the_placement_ends(self, publisher, start):
        versions = start((program := Program()).load)
        publisher.host.client.unplace("m@stable")
        publisher.share("two")
        assert next(versions).version == 2
        assert program.tried == ["one", "two"]
