"""gunicorn and uvicorn run as another user, take part in rollouts, and fail no request."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPConnection
from importlib.util import find_spec
from pathlib import Path

import pytest
from other_user import as_user
from services import Publisher
from waiting import LIMIT_S, wait_until

import peer
from tracker_raft.testing import ChaosCluster

pytestmark = [
    pytest.mark.full,
    pytest.mark.seconds(30),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can start another user's server"),
]
USER, GROUP = 54321, 54322
COMMAND = Path(sys.executable).with_name("p2p-cluster")
GUNICORN = ["gunicorn", "--workers=2", "--bind=fd://{}", "--no-control-socket", "web_server:wsgi()"]
SERVERS = {
    "recycled": [*GUNICORN, "--max-requests=15"],
    "preloaded": [*GUNICORN, "--preload", "--max-requests=15"],
    "uvicorn": ["uvicorn", "--workers=2", "--fd={}", "web_server:asgi"],
}


class Site:
    """One agent, and a user in its server group who has joined as a reader."""

    def __init__(self, ends, tmp_path):
        self.top = top = Path(ends.enter_context(tempfile.TemporaryDirectory(dir="/tmp")))
        top.chmod(0o755)
        self._ends, self._logs = ends, tmp_path
        cluster = ends.enter_context(ChaosCluster.up(1))
        ends.enter_context(cluster.as_default())
        self.own = os.environ | {"P2P_AGENT": str(top / "run/agent.sock")}
        places = f"--store={top / 'store'}", f"--paths={top / 'paths'}"
        self.start([COMMAND, "agent", *places, f"--server-group={GROUP}"], "agent", env=self.own)
        self.publisher = Publisher(ends.enter_context(peer.Peer(agent=False)), tmp_path)
        self.client = self.publisher.host.client
        wait_until(lambda: [*self.client.agents()], "the agent is there")
        self.client.place("m@stable", at_once=1, ahead=True)
        self.publisher.release("one")
        (home := top / "home").mkdir()
        shutil.copy(Path(__file__).parents[2] / "drivers/fleet/web_server.py", home)
        os.chown(home, USER, USER)
        environment = {"HOME": str(home), "P2P_AGENT": str(top / "paths/@agent.sock")}
        self.at_home = {"env": environment | {"PATH": os.environ["PATH"]}, "cwd": home}
        line = subprocess.check_output([COMMAND, "invite", "--as", "reader"], text=True).strip()
        subprocess.run(
            as_user([COMMAND, "join", "--name", "web", line], USER), check=True, **self.at_home
        )

    def start(self, words, name, **how):
        with (self._logs / f"{name}.log").open("wb") as log:
            process = subprocess.Popen(words, stdout=log, stderr=log, **how)
        self._ends.enter_context(process)
        self._ends.callback(process.terminate)
        return process

    def serve(self, words, name="server", groups=(GROUP,)):
        """Start a server, and return it with the function that asks it."""

        def ask():
            connection = HTTPConnection(*address, timeout=LIMIT_S)
            try:
                connection.request("GET", "/")
                return connection.getresponse().read().decode().split()
            finally:
                connection.close()

        if not find_spec(words[0]):
            pytest.skip(f"install {words[0]}")
        with socket.create_server(("127.0.0.1", 0)) as listener:
            address, number = listener.getsockname(), listener.fileno()
            command = [sys.executable, "-m", *(one.format(number) for one in words)]
            command = as_user(command, USER, groups)
            return self.start(command, name, pass_fds=[number], **self.at_home), ask


@pytest.fixture
def site(tmp_path, own_machine):
    with ExitStack() as ends:
        yield Site(ends, tmp_path)


@contextmanager
def requests(ask):
    """Ask all the time, and yield the answers. An error counts as one."""

    def run():
        while not stop.wait(0.02):
            try:
                answers.append(ask())
            except OSError as error:
                answers.append([repr(error), ""])

    answers, stop = [], threading.Event()
    (thread := threading.Thread(target=run)).start()
    try:
        yield answers
    finally:
        stop.set()
        thread.join()


@pytest.mark.parametrize("kind", SERVERS)
def test_no_request_fails_while_a_broken_version_is_released(site, kind):
    server, ask = site.serve(SERVERS[kind])
    with requests(ask) as answers:
        wait_until(lambda: len({pid for _, pid in answers}) > 1, "two workers have answered")
        wait_until(lambda: site.client.rollout("m@stable").release.proven, "the server has v1")
        if kind != "uvicorn":
            server.send_signal(signal.SIGHUP)
        with pytest.raises(peer.NotRolledOut, match="cannot use broken") as failed:
            site.publisher.release("broken")
        assert failed.value.is_restored and len(failed.value.lines) == 3
    assert {text for text, _ in answers} == {"one"}
    assert not site.publisher.release("three").warning
    if kind == "uvicorn":  # a worker that gunicorn has just started may have the version before
        assert {ask()[0] for _ in range(20)} == {"three"}
    wait_until(lambda: {ask()[0] for _ in range(20)} == {"three"}, "all workers have it")


def test_a_version_that_kills_only_preloaded_workers_fails(site, tmp_path):
    _, ask = site.serve(SERVERS["preloaded"][:-1])
    with requests(ask) as answers:
        wait_until(lambda: len({pid for _, pid in answers}) > 1, "two workers have answered")
        wait_until(lambda: site.client.rollout("m@stable").release.proven, "the server has v1")
        with suppress(peer.NotRolledOut):  # on a slow machine, only the crash loop shows it
            site.publisher.release("fatal")
        wait_until(lambda: "for v2 failed" in (tmp_path / "agent.log").read_text(), "it has failed")


def test_a_load_that_kills_its_process_spares_the_preloading_master(site):
    server, ask = site.serve(SERVERS["preloaded"][:-1])
    assert ask()[0] == "one"
    site.publisher.release("two")
    with pytest.raises(peer.NotRolledOut, match="died in load"):
        site.publisher.release("crash")
    assert server.poll() is None and ask()[0] == "two"


def test_a_server_outside_the_group_says_so_and_loads_only_proved_versions(site, tmp_path):
    inside, _ = site.serve(GUNICORN)
    wait_until(lambda: site.client.rollout("m@stable").release.proven, "the server has v1")
    _, ask = site.serve(GUNICORN, "outside", groups=())
    assert ask()[0] == "one"
    with pytest.raises(peer.NotRolledOut):
        site.publisher.release("broken")
    site.publisher.release("three")
    wait_until(lambda: ask()[0] == "three", "it has the proved version")
    said = (tmp_path / "outside.log").read_text()
    assert "this subscriber cannot" in said and "cannot use broken" not in said

    retire = [COMMAND, "agent", "--retire", "m@stable"]
    refused = subprocess.run(retire, env=site.own, capture_output=True, text=True)
    assert (refused.returncode, "still follows" in refused.stderr) == (1, True)
    inside.terminate()
    inside.wait()
    wait_until(lambda: not subprocess.run(retire, env=site.own).returncode, "it is retired")
    assert "no server has loaded" in site.publisher.release("four").warning


def test_an_agent_that_has_lost_the_socket_of_its_servers_exits(site, tmp_path):
    (site.top / "paths/@agent.sock").unlink()
    wait_until(lambda: "has lost" in (tmp_path / "agent.log").read_text(), "it says so")


def test_the_server_group_gets_no_other_right(site):
    def status_of(method, path):
        words = ["curl", "-s", "-o/dev/null", "-w%{http_code}", f"-X{method}", "--unix-socket"]
        words += [site.top / "paths/@agent.sock", f"http://localhost{path}"]
        return subprocess.check_output(as_user(words, USER, [GROUP]), **site.at_home)

    content = site.client.lookup("m").content.hex()
    paths = "/agent", f"/fetch/{content}", f"/stored/{content}/weights"
    assert {status_of("POST", "/retire"), *(status_of("GET", one) for one in paths)} == {b"404"}
    for words in (["ls", site.top / "store"], ["touch", site.top / "paths/new"]):
        assert subprocess.run(as_user(words, USER, [GROUP]), **site.at_home).returncode
