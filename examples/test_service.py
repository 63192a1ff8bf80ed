"""Kill the instances of a service that embeds its trackers: pytest test_service.py."""

import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path

import pytest
from service import Instance

from tracker_raft import TrackerClient, new_secret
from tracker_raft.testing import History, Register, assert_linearizable

SERVICE = Path(__file__).with_name("service.py")
IDS = ["a", "b", "c"]
Config = dict[str, dict[str, str]]


@pytest.fixture
def config(
    make_tracker_cluster: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Config]:
    """Free addresses, a new secret and an empty directory. Your own settings are hidden."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SERVICE_SECRET", new_secret())
    with ExitStack() as held:

        def free_address() -> str:
            holder = held.enter_context(socket.socket())
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            holder.bind(("127.0.0.1", 0))
            return f"127.0.0.1:{holder.getsockname()[1]}"

        yield {use: {me: free_address() for me in IDS} for use in ("listen", "members", "web")}


def wait_for[T](condition: Callable[[], T | None], what: str) -> T:
    until = time.monotonic() + 60
    while not (result := condition()):
        assert time.monotonic() < until, f"not within a minute: {what}"
        time.sleep(0.05)
    return result


class Service:
    """The instances, each in a process of its own."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        Path("config.json").write_text(json.dumps(config))

    def start(self, *ids: str) -> None:
        for me in ids:
            own = {"P2P_STATE_DIR": str(Path.cwd() / me / "state"), "TMPDIR": str(Path.cwd())}
            command = [sys.executable, str(SERVICE), me, "config.json"]
            self.processes[me] = subprocess.Popen(command, env=os.environ | own)
        wait_for(lambda: all(self.ask(me, "GET", "/")[0] == 200 for me in ids), f"{ids} are ready")

    def kill(self, *ids: str) -> None:
        for me in ids:
            self.processes[me].kill()  # SIGKILL
        for me in ids:
            self.processes.pop(me).wait()

    @contextmanager
    def paused(self, me: str) -> Iterator[None]:
        self.processes[me].send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.processes[me].send_signal(signal.SIGCONT)

    def leader(self) -> str:
        endpoints = list(self.config["listen"].values())
        with TrackerClient(endpoints, identity="a/tracker/identity") as client:
            return wait_for(lambda: client.status()["leader"], "a leader")

    def ask(self, me: str, method: str, path: str, body: str | None = None) -> tuple[int, str]:
        try:
            with closing(HTTPConnection(self.config["web"][me], timeout=60)) as connection:
                connection.request(method, path, body)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except ConnectionRefusedError:  # the request was never sent
            return 503, ""
        except OSError, HTTPException:  # the instance may have acted on it
            return 500, ""


@pytest.fixture
def service(config: Config) -> Iterator[Service]:
    service = Service(config)
    try:
        service.start(*IDS)
        yield service
    finally:
        service.kill(*service.processes)


def test_no_confirmed_upload_is_lost(service: Service) -> None:
    history, done = History(), threading.Event()
    confirmed: list[str] = []

    def write(me: str) -> None:
        text = f"from {me} at {history.now()}"
        operation = history.operation(me, ("write", text))
        status, _ = service.ask(me, "PUT", "/report", text)
        if status == 200:
            operation.returned()
            confirmed.append(text)
        elif status == 500:
            operation.unknown()
        else:
            operation.did_not_happen()

    def read(me: str) -> bool:
        operation = history.operation(me, ("read",))
        status, text = service.ask(me, "GET", "/report")
        if status in (200, 404):
            operation.returned(text if status == 200 else None)
        else:
            operation.did_not_happen()
        return status == 200

    def user(me: str) -> None:
        while not done.wait(0.05):
            write(me)
            read(me)

    def wait_for_uploads() -> None:
        wanted = len(confirmed) + 5
        wait_for(lambda: len(confirmed) >= wanted, "five more uploads")

    with ThreadPoolExecutor(len(IDS)) as pool:
        users = pool.map(user, IDS)
        try:
            for _ in range(3):
                wait_for_uploads()
                leader = service.leader()
                with history.fault(f"kill {leader}"):
                    service.kill(leader)
                    wait_for_uploads()  # the other two go on
                    service.start(leader)
            leader = service.leader()
            with history.fault(f"pause {leader}"), service.paused(leader):
                wait_for_uploads()
            wait_for_uploads()
        finally:
            done.set()
        list(users)  # raises their errors

    service.kill(*IDS)
    service.start(*IDS)
    wait_for(lambda: all(map(read, IDS)), "each instance has the report")
    assert_linearizable(history, Register())


def test_an_upload_outlives_its_instance(config: Config) -> None:
    with ExitStack() as running:

        def start(me: str) -> Instance:
            secret = os.environ["SERVICE_SECRET"]
            instance = Instance(me, config["listen"][me], config["members"], secret)
            return running.enter_context(closing(instance))

        instances = [start(me) for me in IDS]
        for one in instances:
            one.node.wait_ready()
        leader = wait_for(lambda: [one for one in instances if one.node.is_leader], "a leader")[0]
        other = next(one for one in instances if one is not leader)

        leader.upload("report", b"first")
        leader.close()
        assert other.download("report") == b"first"
        other.upload("report", b"second")
        assert start(leader.node.id).download("report") == b"second"
