"""A call to the disk hangs. The virtual clock runs on inside that call."""

import os
from contextlib import contextmanager

import pytest
from fleet.core_host import Host
from in_memory import tmp_path as tmp_path

from peer.fleet.agent.heartbeat import LEASE_S
from peer.fleet.agent.stalls import BUSY_BYTES, HANG_S

DISK_FREE = "agent-stalls", "agent-heartbeat"


@pytest.fixture
def host(tmp_path):
    host = Host(tmp_path)
    host.place("old", "old")
    host.wait(2)
    return host


@contextmanager
def only(host, runs):
    """The other loops are held up during the block."""
    held = [loop for loop in host.runner.loops if not runs(loop.name)]
    host.runner.loops = [loop for loop in host.runner.loops if loop not in held]
    yield
    host.runner.loops += held


def hang(monkeypatch, call, meanwhile):
    """The next ``os.CALL`` runs ``meanwhile`` first. The list gets its result."""
    real, results = getattr(os, call), []

    def hanging(*args, **named):
        monkeypatch.setattr(os, call, real)
        results.append(meanwhile())
        return real(*args, **named)

    monkeypatch.setattr(os, call, hanging)
    return results


def states(host, *names):
    return [host.state(name)[0] for name in names]


@pytest.mark.parametrize("call", ["replace", "mkdir", "link", "symlink"])
def test_a_disk_that_holds_up_all_loops_is_reported_until_it_answers(host, monkeypatch, call):
    def meanwhile():
        with only(host, DISK_FREE.__contains__):
            host.wait(10)
            host.place("later", "later")
            host.wait(int(HANG_S) - 11)
            early = states(host, "a", "later")
            host.wait(int(LEASE_S - HANG_S))
            return early, states(host, "old", "a", "later"), host.trackers.rollout("a").hosts[0]

    results = hang(monkeypatch, call, meanwhile)
    content = host.place("a", "a")
    host.wait(6)
    ((early, late, said),) = results
    assert "failed" not in early
    assert late == ["has", "failed", "failed"]
    assert said.message.startswith("the disk has not answered for 45 s: ")
    assert said.code == "disk_hangs"
    assert states(host, "old", "a", "later") == ["has"] * 3
    host.trackers.unplace("a")
    host.wait(2)
    host.store.remove(content)
    host.sources.clear()
    host.trackers.place("a")
    host.wait(2)
    assert host.state("a") == ("failed", "nobody has it")


def test_a_slow_call_fails_nothing_while_the_disk_writes(host, monkeypatch):
    def meanwhile():
        with only(host, DISK_FREE.__contains__):
            seen = set()
            for _ in range(3 * int(HANG_S)):
                host.disk.written_bytes += BUSY_BYTES
                host.wait(1)
                seen.update(states(host, "a"))
            host.wait(int(LEASE_S))
            return seen, states(host, "a")

    results = hang(monkeypatch, "link", meanwhile)
    host.place("a", "a")
    host.wait(2)
    ((seen, late),) = results
    assert "failed" not in seen
    assert late == ["failed"]


@pytest.mark.full
def test_a_call_that_hangs_for_one_name_fails_no_other(host, monkeypatch):
    def meanwhile():
        with only(host, lambda name: name != "agent-paths"):  # it waits for the same path
            host.wait(int(LEASE_S))
            host.place("b", "b")
            seen = set()
            for _ in range(5):
                host.wait(1)
                seen.update(states(host, "b"))
            return seen, states(host, "a", "b")

    results = hang(monkeypatch, "link", meanwhile)
    host.place("a", "a")
    host.wait(2)
    ((seen, late),) = results
    assert "failed" not in seen
    assert late == ["failed", "has"]


@pytest.mark.full
def test_a_download_that_hangs_outside_the_seam_is_reported(host, monkeypatch):
    def probed():
        host.wait(int(HANG_S) + 5)
        return host.state("a")[0], host.runner.now_s()

    def fetch(*args):
        monkeypatch.undo()
        began_s, results = host.runner.now_s(), hang(monkeypatch, "utime", probed)
        host.wait(15)
        seen.extend((state, at_s - began_s < LEASE_S) for state, at_s in results)
        return host.fetch(*args)

    seen = []
    monkeypatch.setattr(host, "fetch", fetch)
    host.place("a", "a")
    host.wait(6)
    assert seen == [("failed", True)]
    assert host.state("a")[0] == "has"
