"""If a test here fails, a host spends more CPU time on each new name. The tests count its work."""

from collections import Counter
from concurrent.futures import Future

import pytest
from fleet.core_host import Host
from in_memory import tmp_path as tmp_path
from virtual_runner import VirtualRunner

from peer.fleet.agent import copy_reports, reconciler
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.plan import Action, Task
from peer.fleet.store import inventory
from peer.tasks import Loop
from peer.tasks.path_watch import PathWatch

NAMES = 8


def counted(monkeypatch, owner, method, key=lambda *_: "calls"):
    counts, real = Counter(), getattr(owner, method)
    monkeypatch.setattr(owner, method, lambda *args: counts.update([key(*args)]) or real(*args))
    return counts


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


@pytest.mark.full
def test_names_that_come_together_repeat_little(host, monkeypatch):
    tasks = counted(monkeypatch, VirtualRunner, "once", lambda _, name, work: name)
    retained = counted(monkeypatch, PlacedPaths, "retain")
    inventory._decode_small.cache_clear()
    for number in range(NAMES):
        host.place(f"m{number}", f"file{number}")
    host.disk.calls.clear()
    with host.core.serving.arriving(bytes(32)):  # a virtual runner ends each fetch before the next
        host.wait(3)
    calls = Counter(call.op for call in host.disk.calls)
    assert {host.state(f"m{number}")[0] for number in range(NAMES)} == {"has"}
    assert tasks["agent-serve"] == 0
    assert retained["calls"] == 1
    assert inventory._decode_small.cache_info().misses == NAMES
    assert calls["create"] <= 7 * NAMES + 1
    assert calls["stat"] <= 180 * NAMES


def test_gains_do_not_wake_the_loop_that_gathers_them(host, monkeypatch):
    steps = counted(monkeypatch, Loop, "run_once", lambda loop: loop.name)
    host.place("m", "one")
    host.wait(15)
    [loop] = (one for one in host.runner.loops if one.name == "agent-copies")
    copies, wakeups = loop._step.__self__, host.core.wakeups
    copies.offer({}, (), frozenset(), expects_more=True)
    host.runner.advance(2 * copy_reports.GAP_S)
    steps.clear()
    for _ in range(4):
        wakeups.gains.set()
        host.runner.advance(2 * copy_reports.GAP_S)
    assert steps["agent-copies"] == 0
    wakeups.copies.set()
    host.runner.advance(2 * copy_reports.GAP_S)
    assert steps["agent-copies"] == 1


@pytest.mark.full
def test_watches_are_renewed_only_after_a_series_of_changes(host, monkeypatch):
    def change():
        host.paths.on_change()
        host.store._catalog._tell()
        host.wait(1)

    for _ in range(6):
        change()
    covers = counted(monkeypatch, PathWatch, "cover", lambda watch, *_: watch)
    for _ in range(10):
        change()
    assert not covers
    host.wait(6)
    assert len(covers) == 2


@pytest.mark.parametrize("is_fetching", [False, True])
def test_a_finished_switch_shares_its_pass_only_with_a_running_fetch(host, is_fetching):
    [loop] = (one for one in host.runner.loops if one.name == "agent-reconciler")
    running, fetch = loop._step.__self__, Future()
    running._begun[Task(Action.FETCH, b"a")] = reconciler._Begun(fetch, 0.0, fetch=object())
    if not is_fetching:
        fetch.set_result(None)
    running._ended(Task(Action.SWITCH, b"b"), None)
    assert loop.due_s == host.runner.now_s() + is_fetching * reconciler.SHARING_S
    running._ended(Task(Action.PREPARE, b"b"), None)
    assert loop.due_s == host.runner.now_s()
