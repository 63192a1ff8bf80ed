"""A server that replaces all its workers more often than they would settle."""

from types import SimpleNamespace

from peer.agent.servers import NEWCOMERS_MAX, SETTLE_S, Server, Worker


def test_a_switch_ends_although_no_worker_lives_for_a_second():
    server = Server("m@stable", 600.0, 0.0, is_retired=False)
    server.begin(SimpleNamespace(version=1, content=b"1"), 0.0, is_return=False)
    outcomes = []
    for number in range(1, NEWCOMERS_MAX + 4):
        now_s = number * 0.6 * SETTLE_S
        worker = Worker(str(number), "m@stable", str(number), lambda: None, is_bare=True)
        server.admit(worker, now_s)
        server.report(worker, worker.order.number, "", now_s)
        outcomes.append(server.outcome(now_s))
        server.lose(worker, now_s, has_closed=True)
    assert "" not in outcomes[:NEWCOMERS_MAX]
    assert outcomes[-1] == ""
