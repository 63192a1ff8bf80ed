"""What an agent does and says while nothing happens, on a virtual clock."""

import math
import random
from collections import Counter
from types import SimpleNamespace

import pytest
from fleet.core_host import Host
from in_memory import tmp_path as tmp_path

from peer.fleet.agent import copy_reports, stalls
from peer.fleet.agent.servers import Server
from peer.fleet.agent.switch_commands import Terms
from peer.fleet.agent.worker import Worker
from peer.tasks import Loop
from tracker_raft.fleet.protocol.copies import ReportCopies


@pytest.fixture
def host(tmp_path):
    host = Host(tmp_path)
    host.place("m", "one")
    host.wait(15)
    assert host.state("m")[0] == "has"
    return host


def rooms_said(host):
    return [one.room_bytes for one in host.trackers.operations if isinstance(one, ReportCopies)]


def test_the_loops_that_wait_for_events_take_no_step(host, monkeypatch):
    steps, run_once = Counter(), Loop.run_once
    monkeypatch.setattr(Loop, "run_once", lambda loop: steps.update([loop.name]) or run_once(loop))
    host.wait(60)
    assert (steps["agent-reconciler"], steps["agent-serving"]) == (0, 0)
    assert 0 < steps["agent-stalls"] <= 60 / stalls.IDLE_S
    assert 0 < steps["agent-copies"] <= 60 / copy_reports.ROOM_S


def test_a_release_takes_one_report_of_copies(host):
    before = len(rooms_said(host))
    host.place("m", "two")
    host.wait(30)
    assert (host.state("m")[0], len(rooms_said(host)) - before) == ("has", 1)


def test_drifting_room_is_not_reported_but_more_room_and_a_full_disk_are(host, monkeypatch):
    monkeypatch.setattr(copy_reports, "SHRUNK_S", 100.0)
    said, free = rooms_said(host), host.disk.free

    def with_free(part, seconds=10):
        host.disk.free = int(part * free)
        host.wait(seconds)
        return [round(one / said[-1], 1) for one in rooms_said(host)[len(said) :]]

    for part in (0.9, 0.6, 1.0, 0.7, 1.03, 0.8):
        assert with_free(part, 20) == []
    assert with_free(1.5) == [1.5]
    assert with_free(0.1) == [1.5]
    assert with_free(0.1, 100) == [1.5, 0.1]
    assert with_free(0.2) == [1.5, 0.1, 0.2]


@pytest.mark.parametrize("seed", range(40))
def test_time_changes_what_a_server_shows_only_at_its_deadlines(seed):
    rng, now_s, server = random.Random(seed), 0.0, Server(45.0, 0.0)
    server.running = record = SimpleNamespace(version=1, content=b"1")
    is_switching = False
    for number in range(60):
        known = rng.choice([*server.workers.values(), None])
        if rng.random() < 0.15:
            if is_switching := not is_switching:
                server.begin(record, now_s, Terms(), is_return=False)
            else:
                server.end(now_s, has_succeeded=server.outcome(now_s) == "")
        elif known is None:
            parent = rng.choice(["", *(one.process for one in server.workers.values())])
            new = Worker(str(number), "m", str(number), int, parent, True, rng.choice("aab"))
            new.serves = bool(parent)
            server.admit(new, now_s)
        elif rng.random() < 0.4:
            server.report(known, known.order.number, rng.choice(["", "", "no"]), now_s)
        else:
            server.lose(known, now_s, has_closed=rng.random() < 0.2)
        shown, due_s = None, now_s
        for _ in range(rng.choice([1, 1, 5, 90])):
            before, shown = shown, (server.mark(now_s), server.sight(record, now_s))
            assert now_s >= due_s or shown == before
            due_s = min((one for one in server.deadlines_s() if one > now_s), default=math.inf)
            now_s += 1
