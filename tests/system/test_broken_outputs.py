"""Commands whose standard output and standard error fail, or are not read."""

from __future__ import annotations

import json
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from ports import free_port
from waiting import LIMIT_S, bytes_at, wait_until

from tracker_raft import Cluster

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has a full device"),
]

PROGRAM = """
import logging, os, pathlib, resource, signal, sys, threading, warnings
import click
from tracker_raft.cli.common import Guarded, emit_json
from tracker_raft.support.output import log_format
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system import entry, outputs
from tracker_raft.support.system.stopping import stopped_by_signals

@click.group(cls=Guarded)
def main(): pass

def work():
    echo("status")
    logging.warning("log")
    warnings.warn("warning")
    raise ValueError("traceback")

def wait():
    try:
        pathlib.Path("worked").touch()
        while True: threading.Event().wait(0.05)
    except KeyboardInterrupt:
        pass

@main.command()
def service():
    log_format.set_up("info", "text", "n1")
    resource.setrlimit(resource.RLIMIT_FSIZE, (10, 10))
    with stopped_by_signals():
        (thread := threading.Thread(target=work)).start()
        thread.join()
        wait()
        echo("stopping")

@main.command()
@click.argument("end")
def events(end):
    outputs.serve(as_json=True)
    with stopped_by_signals():
        for number in range(3): emit_json(number)
        wait() if end == "never" else pathlib.Path("worked").touch()

@main.command()
def short():
    echo("progress", err=True)
    pathlib.Path("worked").touch()
    echo("result")

@main.command()
def crash():
    outputs.serve()
    for number in range(2000): echo(number, err=number % 2 == 0)
    warnings.filterwarnings("ignore", ".*use of fork")
    if not (child := os.fork()): sys.exit()
    os.waitpid(child, 0)
    raise ValueError("last words")

@main.command()
def recovers():
    log_format.set_up("info", "json", "n1")
    log = os.dup(2)
    os.dup2(os.open("/dev/full", os.O_WRONLY), 2)
    logging.warning("lost")
    while not outputs.dropped_lines(): threading.Event().wait(0.01)
    os.dup2(log, 2)
    from tracker_raft.support.http.exposition import render
    pathlib.Path("metrics").write_bytes(render((), None))

from tracker_raft.support.system import spool
spool.STALLED_S = float(os.environ.get("STALLED_S", spool.STALLED_S))
entry.run(lambda: main, "program")
"""
LIBRARY = """
import logging
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import spool
spool.STALLED_S = 0.05
always_heard(logging.getLogger("tracker_raft.some")).warning("of the library")
assert not logging.getLogger().handlers
"""
KINDS = "unread", "non-blocking", "gone", "full", "too large", "hung up"


def full_pipe() -> tuple[int, int]:
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    with suppress(BlockingIOError):
        while True:
            os.write(writing, bytes(4096))
    return reading, writing


@contextmanager
def broken(kind: str, directory: Path) -> Iterator[int]:
    """A descriptor that takes no output."""
    with ExitStack() as ends:
        if kind in ("full", "too large"):
            fd = os.open("/dev/full" if kind == "full" else directory / "log", os.O_CREAT | 1)
        else:
            other, fd = pty.openpty() if kind == "hung up" else full_pipe()
            os.set_blocking(fd, kind != "non-blocking")
            os.close(other) if kind in ("gone", "hung up") else ends.callback(os.close, other)
        ends.callback(os.close, fd)
        yield fd


@contextmanager
def running(directory: Path, *words: object, **streams: int) -> Iterator[subprocess.Popen[bytes]]:
    command = [sys.executable, *map(str, words)]
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture
def soon_stalled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STALLED_S", "0.05")


@pytest.mark.parametrize("kind", KINDS)
def test_a_service_works_and_stops_without_its_log(kind, tmp_path, soon_stalled) -> None:
    with (
        broken(kind, tmp_path) as fd,
        running(tmp_path, "-c", PROGRAM, "service", stdout=fd, stderr=fd) as process,
    ):
        wait_until((tmp_path / "worked").exists, "the work is done")
        process.terminate()
        assert process.wait(LIMIT_S) == 0


@pytest.mark.parametrize("kind", ["unread", "gone"])
def test_a_result_arrives_without_a_log(kind, tmp_path, soon_stalled) -> None:
    with (
        broken(kind, tmp_path) as fd,
        running(tmp_path, "-c", PROGRAM, "short", stdout=subprocess.PIPE, stderr=fd) as process,
    ):
        assert (process.communicate(timeout=LIMIT_S)[0], process.returncode) == (b"result\n", 0)


@pytest.mark.parametrize("words", [["short"], ["events", "never"]], ids=" ".join)
def test_a_lost_result_fails_the_command(words, tmp_path) -> None:
    with (
        broken("full", tmp_path) as fd,
        running(tmp_path, "-c", PROGRAM, *words, stdout=fd, stderr=subprocess.PIPE) as process,
    ):
        errors = process.communicate(timeout=LIMIT_S)[1]
        assert process.returncode == 1
        assert errors.endswith(b"error: standard output: No space left on device\n")


@pytest.mark.parametrize(
    ("words", "result"), [(["short"], b"result\n"), (["events", "now"], b"0\n1\n2\n")]
)
def test_results_wait_for_a_late_reader(words, result, tmp_path, soon_stalled) -> None:
    reading, writing = full_pipe()
    with open(reading, "rb") as pipe, running(tmp_path, "-c", PROGRAM, *words, stdout=writing) as p:
        os.close(writing)
        wait_until((tmp_path / "worked").exists, "the work is done")
        assert (pipe.read().lstrip(b"\0"), p.wait(LIMIT_S)) == (result, 0)


def test_a_stopped_command_admits_that_nobody_took_its_events(tmp_path, soon_stalled) -> None:
    words = "-c", PROGRAM, "events", "never"
    with (
        broken("unread", tmp_path) as fd,
        running(tmp_path, *words, stdout=fd, stderr=subprocess.PIPE) as process,
    ):
        wait_until((tmp_path / "worked").exists, "the work goes on")
        process.terminate()
        assert process.wait(LIMIT_S) == 1


def test_a_healthy_log_has_each_line_once_in_order_and_the_last_words(tmp_path) -> None:
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with running(tmp_path, "-c", PROGRAM, "crash", **streams) as process:
        lines = process.communicate(timeout=LIMIT_S)[0].decode().splitlines()
    assert lines[:2001] == [*map(str, range(2000)), "Traceback (most recent call last):"]
    assert (lines[-1], process.returncode) == ("ValueError: last words", 1)


def test_dropped_lines_are_counted_in_the_log_and_in_a_metric(tmp_path) -> None:
    with running(tmp_path, "-c", PROGRAM, "recovers", stderr=subprocess.PIPE) as process:
        notice = json.loads(process.communicate(timeout=LIMIT_S)[1])
    assert notice["level"] == "warning" and notice["message"].startswith("1 log line was dropped")
    assert "\np2p_log_lines_dropped_total 1\n" in (tmp_path / "metrics").read_text()


def test_a_warning_of_the_library_waits_for_no_reader(tmp_path) -> None:
    with broken("unread", tmp_path) as fd, running(tmp_path, "-c", LIBRARY, stderr=fd) as process:
        assert process.wait(LIMIT_S) == 0


def test_follow_starts_with_a_log_that_is_already_full(own_machine: Path, monkeypatch) -> None:
    source, copy = own_machine / "source", own_machine / "copy"
    source.write_bytes(b"first")
    with Cluster.up(1, data_dir=own_machine / "trackers") as cluster, ExitStack() as ends:
        monkeypatch.setenv("P2P_TRACKERS", ",".join(cluster.endpoints))
        fd = ends.enter_context(broken("unread", own_machine))
        for words in ("share", source, "--name", "n"), ("follow", "n", "-o", copy):
            metrics = "--http", f"127.0.0.1:{free_port()}"  # the first line names this address
            command = running(own_machine, "-m", "peer", *words, *metrics, stdout=fd, stderr=fd)
            ends.enter_context(command)
        wait_until(lambda: bytes_at(copy) == b"first", "the first version")


def test_the_real_commands_work_on_a_full_disk(own_machine: Path) -> None:
    """Their text on standard output would fail any command that has not declared it a log."""
    source, copy, data = own_machine / "source", own_machine / "copy", own_machine / "trackers"
    source.write_bytes(b"first")
    with Cluster.up(1, data_dir=data) as cluster, ExitStack() as ends:
        fd = ends.enter_context(broken("full", own_machine))
        trackers = "--trackers", ",".join(cluster.endpoints)

        def start(*words: object) -> subprocess.Popen[bytes]:
            command = running(own_machine, "-m", "peer", *words, *trackers, stdout=fd, stderr=fd)
            return ends.enter_context(command)

        share = start("share", source, "--name", "n", "--watch")
        follow = start("follow", "n", "-o", copy)
        wait_until(lambda: bytes_at(copy) == b"first", "the first version")
        source.write_bytes(b"second")
        wait_until(lambda: bytes_at(copy) == b"second", "the second version")
        closed = ["sh", "-c", '"$@" >&-', "sh", sys.executable, "-m", "peer", "get", "n", "-o", "-"]
        done = subprocess.run([*closed, *trackers], capture_output=True, timeout=LIMIT_S)
        assert done.returncode == 1 and b"standard output is closed" in done.stderr
        for process in share, follow:
            process.send_signal(signal.SIGTERM)
        assert [process.wait(LIMIT_S) for process in (share, follow)] == [0, 0]

        # These end by themselves, so their output is a result.
        for words, variables in (
            (("follow", "n", "-o", copy, "--offline"), {}),
            (("follow", "n", "-o", copy), {"P2P_OFFLINE": "1"}),
            (("share", source, "--name", "other", "--copies", 1), {}),
        ):
            command = [sys.executable, "-m", "peer", *map(str, words), *trackers]
            options = {"stdout": fd, "stderr": subprocess.PIPE, "env": os.environ | variables}
            done = subprocess.run(command, timeout=LIMIT_S, **options)
            assert done.returncode == 1 and b"No space left on device" in done.stderr
