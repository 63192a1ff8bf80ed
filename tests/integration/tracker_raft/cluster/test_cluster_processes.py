"""The processes and ports of a cluster on this machine: started, found again, ended."""

from __future__ import annotations

import errno
import itertools
import os
import random
import socket
import stat
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
from waiting import wait_until

from tracker_raft.cluster.launch import NODE_COMMAND
from tracker_raft.cluster.ports import LOOPBACK, require_free
from tracker_raft.cluster.process import Processes, child_environment
from tracker_raft.cluster.state import ProcessMark, require_directory
from tracker_raft.config import HTTP_PORT_OFFSET
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.identity import own_clusters
from tracker_raft.support.system import port_range

SLEEPS = [sys.executable, "-c", "import time; time.sleep(600)"]


def test_a_process_that_ended_is_gone_even_before_it_is_reaped(tmp_path: Path) -> None:
    """Broken: a killed node counts as running as long as its parent does not look."""
    with subprocess.Popen(SLEEPS) as process:
        mark = ProcessMark.of(process.pid)
        assert mark is not None and mark.process() is not None
        process.kill()
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        assert mark.process() is None
    assert mark.process() is None
    assert ProcessMark.of(process.pid) is None


def test_a_process_that_ignores_sigterm_is_killed_after_the_grace(tmp_path: Path) -> None:
    """Broken: ``down`` hangs, or leaves a node that does not want to stop."""
    stubborn = "import signal; signal.signal(15, signal.SIG_IGN); print(1, flush=True); input()"
    processes = Processes(tmp_path, tied=False)
    # A pipe for stdin would be the end of it; a sleeping interpreter stays.
    processes.spawn("n1", [sys.executable, "-c", stubborn.replace("input()", "signal.pause()")])
    while not processes.log_path("n1").read_text():
        assert processes.find("n1") is not None
    processes.terminate(["n1"], 0.1)
    assert processes.find("n1") is None
    assert processes.exit_status("n1") == -9
    processes.close()


def test_a_command_that_is_not_there_is_a_clear_error(tmp_path: Path) -> None:
    """Broken: a missing program ends in a traceback, or in a node that counts as started."""
    processes = Processes(tmp_path, tied=False)
    with pytest.raises(LocalError, match=r"n1 could not be started.*no-such-program"):
        processes.spawn("n1", ["/no-such-program"])
    assert processes.find("n1") is None


def test_chosen_ports_are_free_and_below_those_the_kernel_lends() -> None:
    """Broken: a client's outgoing connection takes a port while its node is down."""
    lowest_lent = int(port_range.KERNEL_RANGE.read_text().split()[0])
    nodes = LOOPBACK.places(5)
    ports = [address.port for node in nodes for address in (node.endpoint, node.raft)]
    assert len(set(ports)) == 10
    assert all(10_000 <= port < lowest_lent for port in ports)
    require_free(LOOPBACK, nodes)


def test_where_the_kernel_lends_nearly_everything_any_port_will_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: on a machine with a wide range for clients no cluster can be brought up."""
    wide = tmp_path / "range"
    wide.write_text("1024\t65535\n")
    monkeypatch.setattr(port_range, "KERNEL_RANGE", wide)
    assert len(LOOPBACK.places(3)) == 3


def test_given_ports_are_in_a_row() -> None:
    """Broken: a firewall opened for ``--base-port`` does not fit the nodes."""
    base = LOOPBACK.places(1)[0].endpoint.port
    (node,) = LOOPBACK.places(1, base)
    assert (node.endpoint.port, node.raft.port) == (base, base + 1)
    for wrong in (0, -1, 65531, 70000):
        with pytest.raises(BadRequest, match=f"base port {wrong}"):
            LOOPBACK.places(3, wrong)


def test_a_port_in_use_is_named() -> None:
    """Broken: the user learns that something is in use and not what."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with pytest.raises(LocalError, match=rf"port {port} on 127\.0\.0\.1 .*in use.*nothing"):
            LOOPBACK.places(1, port)


def test_a_node_whose_mark_was_cleared_away_is_found(tmp_path: Path) -> None:
    """Broken: a cleaner of old files makes a node that runs look dead, and 'down' leaves it."""
    waits = [sys.executable, "-c", "import signal; print(1, flush=True); signal.pause()"]
    words = ["--id", "n1", "--data-dir", str(tmp_path / "n1")]
    first = Processes(tmp_path, tied=False)
    first.spawn("n1", waits + words)
    try:
        # Popen returns before the kernel shows the new command line.
        wait_until(first.log_path("n1").read_text, "it runs")
        first.mark_path("n1").unlink()
        again = Processes(tmp_path, tied=False)
        found = again.find("n1")
        assert found is not None
        assert again.mark_path("n1").exists()
        assert Processes(tmp_path / "elsewhere", tied=False).find("n1") is None
        assert again.find("n2") is None
    finally:
        first.kill("n1")
        first.close()


def test_what_is_made_is_the_owners_alone_whatever_the_umask(tmp_path: Path) -> None:
    """Broken: logs, with the addresses of clients, are everybody's to read; or to write."""
    before = os.umask(0)
    try:
        require_directory(tmp_path / "a" / "b")
        processes = Processes(tmp_path / "a" / "b", tied=False)
        processes.log_path("n1").write_text("of a release before")
        processes.spawn("n1", ["true"])
        processes.wait_gone("n1", 10)
        processes.close()
    finally:
        os.umask(before)
    for path in (tmp_path / "a", tmp_path / "a" / "b", *(tmp_path / "a" / "b").iterdir()):
        assert not stat.S_IMODE(path.stat().st_mode) & 0o077, path
    text = (tmp_path / "a" / "b" / "n1.log").read_text()
    assert text.startswith("of a release before"), "kept"


def test_a_child_imports_nothing_from_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a file that was fetched into the working directory is run by 'up'."""
    trap, proof = tmp_path / "here", tmp_path / "proof"
    trap.mkdir()
    for module in ("click", "queue", "tracker_raft"):
        (trap / f"{module}.py").write_text(f"open({str(proof)!r}, 'w').close()")
    monkeypatch.chdir(trap)
    monkeypatch.setenv("PYTHONPATH", f"{os.pathsep}../mine")
    processes = Processes(tmp_path, tied=False)
    processes.spawn("n1", [*NODE_COMMAND, "--help"])
    assert processes.wait_gone("n1", 30)
    assert processes.exit_status("n1") == 0
    assert "Run one tracker" in processes.log_path("n1").read_text()
    assert not proof.exists()
    places = child_environment()["PYTHONPATH"].split(os.pathsep)
    assert str(trap / "../mine") in places, "it means what it means here"
    assert "" not in places
    processes.close()


@pytest.fixture
def bystander() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["sleep", "60"]) as process:
        yield process
        process.kill()


def test_a_process_that_is_no_node_is_nobodys_whatever_a_mark_says(
    tmp_path: Path, bystander: subprocess.Popen[bytes]
) -> None:
    """Broken: a file that somebody wrote ends any process of the user who believes it."""
    mark = ProcessMark.of(bystander.pid)
    assert mark is not None
    processes = Processes(tmp_path, tied=False)
    mark.save(processes.mark_path("n1"))
    assert processes.find("n1") is None
    processes.kill("n1")
    assert bystander.poll() is None


def test_parallel_test_runs_choose_ports_apart(monkeypatch):
    """Other runs on this machine hold shares too, so the locks are those of a pretended one."""
    bound = set()

    class Lock(ExitStack):
        def bind(self, address):
            if address in bound:
                raise OSError(errno.EADDRINUSE, "in use")
            bound.add(address)
            self.callback(bound.remove, address)

    monkeypatch.setattr(port_range, "socket", SimpleNamespace(socket=Lock))
    monkeypatch.setattr(port_range, "_usual", lambda: range(10_000, 32_768))
    with ExitStack() as runs:
        shares = [runs.enter_context(port_range.share()) for _ in range(port_range.SHARES)]
        assert runs.enter_context(port_range.share()) == "10000-32767"
        edges = [tuple(map(int, share.split("-"))) for share in shares]
        for (_, last), (_, lock), (first, _) in zip(edges, sorted(bound), edges[1:], strict=False):
            assert last + HTTP_PORT_OFFSET < lock < first
    with port_range.share() as again:
        assert again == shares[0]


@pytest.mark.parametrize("text", ["12000", "13000-12000", "0-99", "1-70000", "low-high"])
def test_a_wrong_range_of_ports_is_explained(monkeypatch, text):
    monkeypatch.setenv("P2P_PORTS", text)
    with pytest.raises(BadRequest, match=r"P2P_PORTS is .*as in 12000-12999"):
        LOOPBACK.places(1)


def test_the_ports_of_a_stopped_cluster_are_chosen_last(monkeypatch, tmp_path):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setattr(own_clusters, "TEMPORARY", tmp_path)
    (stopped,) = LOOPBACK.places(1)
    own_clusters.remember(stopped.endpoint, tmp_path)

    def chosen(draws):
        monkeypatch.setattr(random.SystemRandom, "randint", lambda *_: next(draws))
        (place,) = LOOPBACK.places(1)
        return {place.endpoint.port, place.raft.port}

    kept = stopped.endpoint.port
    assert kept not in chosen(itertools.count(kept))
    assert kept in chosen(itertools.cycle([kept, stopped.raft.port]))


def test_a_new_start_reaps_the_process_before(tmp_path):
    processes = Processes(tmp_path, tied=False)
    processes.spawn("n1", SLEEPS)
    before = processes.find("n1")
    before.kill()
    os.waitid(os.P_PID, before.pid, os.WEXITED | os.WNOWAIT)
    processes.spawn("n1", SLEEPS)
    processes.kill("n1")
    processes.close()
    with pytest.raises(ChildProcessError):
        os.waitpid(before.pid, os.WNOHANG)
