"""A server that replaces all its workers more often than a soak lasts."""

from types import SimpleNamespace

import pytest

from peer.fleet.agent.servers import GAP_S, Server
from peer.fleet.agent.switch_commands import NO_SERVER, Terms
from peer.fleet.agent.worker import Worker


@pytest.mark.parametrize("gap_s", [0, 20])
def test_a_soak_adds_up_the_times_in_which_any_worker_has_the_version(gap_s):
    server, outcomes = Server(600.0, 0.0), []
    terms = Terms(soak_s=4.0)
    server.begin(SimpleNamespace(version=1, content=b"1"), 0.0, terms, is_return=False)
    for number in range(1, 5):
        now_s = number * (1 + gap_s)
        worker = Worker(str(number), "m@stable", str(number), lambda: None, is_bare=True)
        server.admit(worker, now_s)
        server.report(worker, worker.order.number, "", now_s)
        outcomes.append(server.outcome(now_s + 1))
        server.lose(worker, now_s + 1, has_closed=True)
    assert outcomes.index("") == 3


@pytest.mark.parametrize("has_successor", [True, False])
def test_a_shell_command_proves_nothing_in_the_gap_between_two_workers(has_successor):
    server = Server(600.0, 0.0, has_shell=lambda: True)
    old, new = (Worker(name, "m@stable", name, lambda: None, is_bare=True) for name in "12")
    server.admit(old, 0.0)
    server.lose(old, 1.0, has_closed=True)
    server.begin(SimpleNamespace(version=1, content=b"1"), 1.1, Terms(), is_return=False)
    assert server.outcome(1.1) == 1.0 + GAP_S
    if has_successor:
        server.admit(new, 1.2)
        server.lose(new, 1.3, has_closed=False)
    assert server.outcome(1.0 + GAP_S) == (
        "process 2 has died in load()" if has_successor else NO_SERVER
    )


@pytest.mark.parametrize(("program", "ends_s"), [("a", 61), ("b", 119), ("script", 64)])
def test_no_program_soaks_for_another(program, ends_s):
    def started(program, now_s):
        server.admit(
            new := Worker(f"{program}{now_s}", "m", "1", lambda: None, program=program), now_s
        )
        return new

    server = Server(600.0, 0.0)
    a, b = started("a", 0), started("b", 0)
    server.begin(SimpleNamespace(version=1, content=b"1"), 0, Terms(soak_s=60), is_return=False)
    server.report(a, a.order.number, "", 1)
    server.lose(b, 1, has_closed=True)
    late = started(program, 58)
    server.report(late, late.order.number, "", 59)
    assert server.outcome(59) == ends_s
