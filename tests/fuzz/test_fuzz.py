"""Every decoder under a short, seeded fuzz; and a tracker that is fuzzed while it serves.

The long runs are ``python -m tests.fuzz`` (see ``docs/internals/testing.md``). Here the seed
is fixed, so that a failure is the same on every machine; the input is in the message.
"""

from __future__ import annotations

import logging
import random
import re
import socket
import struct
from collections.abc import Iterator
from pathlib import Path

import msgpack
import psutil
import pytest

from tests.fuzz.campaign import Report, Run, blind, starting_corpus
from tests.fuzz.mutate import mutated
from tests.fuzz.targets import TARGETS, Target, close_replica, hello, requests
from tracker_raft import TrackerClient
from tracker_raft.cluster.local import Cluster

EXECUTIONS = 800


@pytest.fixture(autouse=True)
def _logging_comes_back() -> Iterator[None]:
    yield
    logging.disable(logging.NOTSET)


@pytest.fixture(autouse=True)
def _no_replica_stays():
    yield
    close_replica()


@pytest.mark.full
@pytest.mark.parametrize("name", sorted(TARGETS))
def test_a_decoder_refuses_in_words_or_gives_a_value(name: str) -> None:
    """Broken: some bytes make this decoder raise what nobody expects, or hang."""
    report = blind(TARGETS[name], seed=20, executions=EXECUTIONS)
    assert report.finds == {}
    assert report.accepted, "nothing was ever accepted: the target fuzzes its own mistake"


@pytest.mark.parametrize("name", sorted(TARGETS))
def test_what_the_encoders_make_is_read(name: str) -> None:
    """Broken: what lies behind the first check of this decoder is not fuzzed."""
    seeds = TARGETS[name].seeds()
    run = Run(TARGETS[name], Report(name, "", 0), None)
    for data in seeds:
        run(data)
    assert run.report.accepted * 3 >= len(seeds) and not run.report.finds


def test_an_unexpected_exception_is_a_find() -> None:
    """Broken: a fuzzer that finds nothing, whatever there is."""

    def broken(data: bytes) -> None:
        if len(data) > 3:
            raise ValueError if data[0] == 1 else ZeroDivisionError

    report = blind(Target("broken", broken, (ValueError,), lambda: [b"\1"]), seed=1, executions=500)
    assert [kind.split()[0] for kind in report.finds] == ["ZeroDivisionError"]


# -- a tracker that serves ------------------------------------------------------------------------

REQUESTS = 1500
NOT_SENT = {"transfer_leadership", "remove_node", "add_node", "snapshot"}
"""What would do something as it stands; in a changed form they are sent."""


def _frame(body: bytes) -> bytes:
    return struct.pack(">I", len(body)) + body


def _inputs(seed: int) -> Iterator[bytes]:
    rng = random.Random(seed)
    pool = [msgpack.packb({**one, "deadline_ms": 50}) for one in requests()]
    plain = {one for one in pool if msgpack.unpackb(one)["op"] in NOT_SENT}
    for _ in range(REQUESTS):
        data = mutated(rng.choice(pool), rng, pool)
        if data not in plain:
            yield data


def _drain(sock: socket.socket) -> bool:
    """Read what was answered so far; whether the connection is still there."""
    sock.setblocking(False)
    try:
        while data := sock.recv(1 << 18):
            assert b"internal" not in data
    except BlockingIOError:
        return True
    except OSError:
        return False
    finally:
        sock.setblocking(True)
    return False


def _send_all(port: int, inputs: Iterator[bytes], hello_first: bool) -> int:
    """Send each as a frame, on a new connection whenever the last one was closed; how many."""
    sent, sock = 0, None
    for data in inputs:
        if sock is None:
            sock = socket.create_connection(("127.0.0.1", port), timeout=60)
            if hello_first:
                sock.sendall(_frame(msgpack.packb({"id": 0, "op": "hello", "protocol": 1})))
        try:
            sock.sendall(_frame(data))
            sent += 1
        except OSError:
            sock = sock.close()
            continue
        if not _drain(sock):
            sock = sock.close()
    if sock is not None:
        sock.close()
    return sent


@pytest.mark.full
def test_a_tracker_under_fuzz_serves_on_and_logs_no_traceback(tmp_path: Path) -> None:
    """Broken: one of a few thousand wrong requests or hellos ends a tracker, or shows a defect."""
    with Cluster.up(1, data_dir=tmp_path / "c", secure=False) as cluster:
        pid = cluster.pid("n1")
        place = cluster.reports()[0].place
        assert _send_all(place.endpoint.port, _inputs(1), hello_first=True) > REQUESTS // 2
        strangers = starting_corpus(TARGETS[hello.__name__])
        rng = random.Random(2)
        changed = (mutated(rng.choice(strangers), rng, strangers) for _ in range(200))
        assert _send_all(place.raft.port, changed, hello_first=False) > 20
        with TrackerClient(cluster.endpoints) as client:
            published = client.publish(
                "after/all", content=b"c" * 32, size=1, manifest_bytes=1, piece_bytes=16384
            )
            assert client.lookup("after/all").content == published.file.content
        assert cluster.pid("n1") == pid and pid is not None and psutil.pid_exists(pid)
        log = cluster.log_path("n1").read_text()
        found = [line for line in log.splitlines() if re.search(r"Traceback|\bERROR\b", line)]
        assert not found, found[:5]
