"""A parent that lives on hides no death of the children that serve for it."""

from types import SimpleNamespace

import pytest

from peer.fleet.agent.crash_loops import CRASHES, YOUNG_S
from peer.fleet.agent.servers import Server
from peer.fleet.agent.switch_commands import Evidence, Terms
from peer.fleet.agent.worker import AWAY_S, Worker

VERSION = SimpleNamespace(version=1, content=b"1")


def started(server, process, now_s, parent=""):
    worker = Worker(process, "m", process, lambda: None, parent, program="app", serves=bool(parent))
    server.admit(worker, now_s)
    server.report(worker, worker.order.number, "", now_s)
    return worker


@pytest.fixture
def server():
    server = Server(600.0, 0.0)
    server.running = VERSION
    started(server, "master", 0.0)
    return server


def test_a_crash_loop_of_the_children_counts_although_the_parent_lasts(server):
    for now_s in range(int(YOUNG_S), int(YOUNG_S) + CRASHES):
        server.lose(started(server, str(now_s), now_s, "master"), now_s + 0.5, has_closed=False)
    started(server, "next", now_s + 1, "master")
    assert server.sight(VERSION, now_s + 1).evidence is Evidence.DOWN


def test_a_server_whose_children_die_before_they_connect_is_down_until_one_answers(server):
    server.lose(started(server, "child", 1.0, "master"), 2.0, has_closed=False)
    assert server.sight(VERSION, 2 + AWAY_S).evidence is Evidence.DOWN
    started(server, "next", 3 + AWAY_S, "master")
    assert server.sight(VERSION, 3 + AWAY_S).evidence is Evidence.SERVES


@pytest.mark.parametrize("end", ["loads", "closes", "refuses", "dies", "hangs"])
def test_a_parent_loads_no_version_on_which_its_child_has_failed(server, end):
    child, master = started(server, "child", 1.0, "master"), server.workers["master"]
    server.begin(new := SimpleNamespace(version=2, content=b"2"), 2.0, Terms(), is_return=False)
    if end in ("loads", "refuses"):
        server.report(child, child.order.number, "no" * (end == "refuses"), 3.0)
    elif end != "hangs":
        server.lose(child, 3.0, has_closed=end == "closes")
    assert master.order.record is (new if end in ("loads", "closes") else VERSION)
    assert server.outcome(10.0) != ""


def test_a_parent_waits_for_the_sibling_of_a_recycled_child_and_its_own_death_counts(server):
    first, second = (started(server, one, 1.0, "master") for one in "ab")
    server.begin(SimpleNamespace(version=2, content=b"2"), 2.0, Terms(), is_return=False)
    server.lose(first, 3.0, has_closed=True)
    master = server.workers["master"]
    assert master.order.record is VERSION
    server.lose(master, 4.0, has_closed=False)
    server.report(second, second.order.number, "", 5.0)
    assert "master (app) has died" in server.outcome(10.0)
