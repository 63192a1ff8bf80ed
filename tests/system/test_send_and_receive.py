"""The commands ``send`` and ``receive`` between two hosts, with default settings."""

import json
import os
import random
import signal
import subprocess
import sys
from contextlib import ExitStack, closing

import pytest
from cables import bridge, plug_in
from needs import needs_namespaces
from waiting import LIMIT_S, wait_until

from bench.year.calendar import library as libfaketime
from tracker_raft.testing.namespaces import Namespace

pytestmark = [pytest.mark.full, needs_namespaces]
LARGE = random.Random(0).randbytes(8 << 20)


class Host:
    def __init__(self, top, space, ends):
        self.top, self.space, self._ends = top, space, ends
        self.variables = {"HOME": str(top / "home")}
        for name in ("home", "desk"):
            (top / name).mkdir(parents=True)

    def start(self, *words):
        kept = {k: v for k, v in os.environ.items() if not k.startswith(("P2P_", "XDG_"))}
        process = subprocess.Popen(
            [*self.space.enter, sys.executable, "-m", "peer", *words],
            cwd=self.top / "desk",
            env=kept | self.variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self._ends.enter_context(process)
        self._ends.callback(process.kill)
        return process

    def run(self, *words):
        return ended(self.start(*words))


def ended(process):
    out, err = process.communicate(timeout=LIMIT_S)
    return process.returncode, out, err


@pytest.fixture
def hosts(own_machine):
    with ExitStack() as ends:
        hub, made = ends.enter_context(bridge()), []
        for name, address in ("ann", "10.9.0.1"), ("bob", "10.9.0.2"):
            plug_in(space := ends.enter_context(closing(Namespace())), address, hub)
            made.append(Host(own_machine / name, space, ends))
        (own_machine / "ann/desk/photos").mkdir()
        (own_machine / "ann/desk/photos/large").write_bytes(LARGE)
        yield made
    assert not [*own_machine.glob("*/home/*")]
    wait_until(lambda: not [*(own_machine / "tmp").iterdir()], "no temporary files")


def test_the_printed_line_works_and_resumes_after_a_kill(hosts):
    ann, bob = hosts
    sender = ann.start("send", "photos")
    program, *line = sender.stdout.readline().split()
    assert (program, line[0]) == ("p2p-cluster", "receive")
    for command in "get", "join":
        status, _, err = bob.run(command, line[1])
        assert (status, "'p2p-cluster receive'" in err, line[1][-20:] in err) == (2, True, False)

    slow = bob.start(*line, "--down", "300k", "--json")
    while json.loads(slow.stdout.readline()).get("bytes_done", 0) < 1 << 20:
        pass
    slow.kill()
    slow.wait()
    assert sender.poll() is None
    status, out, _ = bob.run(*line)
    assert (status, "of it was here" in out) == (0, True)
    assert [one.name for one in (bob.top / "desk").iterdir()] == ["photos"]
    assert (bob.top / "desk/photos/large").read_bytes() == LARGE
    status, out, err = ended(sender)
    assert (status, out) == (0, "")
    assert "ports 7600 and 7601 of 10.9.0.1" in err


@pytest.mark.skipif(not libfaketime(), reason="needs libfaketime")
def test_a_wrong_clock_is_named_and_costs_no_place(hosts):
    ann, bob = hosts
    sender = ann.start("send", "photos")
    _, *line = sender.stdout.readline().split()
    bob.variables |= {"LD_PRELOAD": str(libfaketime()), "FAKETIME": "-2h"}
    bob.variables |= {"FAKETIME_DONT_FAKE_MONOTONIC": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
    status, _, err = bob.run(*line)
    assert (status, "the sender's clock is" in err, "ahead" in err) == (1, True, True)
    del bob.variables["LD_PRELOAD"]
    assert (bob.run(*line)[0], ended(sender)[0]) == (0, 0)


def test_without_a_route_both_ends_fail_and_say_why(hosts):
    ann, bob = hosts
    sender = ann.start("send", "photos", "--json")
    token = json.loads(sender.stdout.readline())["token"]
    bob.space.ip("link set eth0 down")
    status, _, err = bob.run("receive", token)
    assert (status, "no relay" in err, "7600 and 7601 of 10.9.0.1" in err) == (1, True, True)
    assert not [*(bob.top / "desk").iterdir()]
    sender.send_signal(signal.SIGTERM)
    status, _, err = ended(sender)
    assert (status, "0 of 1 had received everything" in err) == (130, True)
