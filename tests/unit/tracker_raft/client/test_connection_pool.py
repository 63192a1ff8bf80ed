"""The pool keeps connections for reuse, and more of them while its client is busy."""

import math
import socket
from contextlib import ExitStack

import pytest

from tracker_raft.client.transport import connection
from tracker_raft.config import Address, ClientConfig

TRACKER = Address("127.0.0.1", 7000)


@pytest.fixture
def pool(monkeypatch):
    with ExitStack() as ends:

        def dial(*arguments):
            near, _far = map(ends.enter_context, socket.socketpair())
            return near, 0.0

        monkeypatch.setattr(connection, "dial", dial)
        made = connection.ConnectionPool(ClientConfig(idle_connections_max=2), print)
        ends.callback(made.close)
        yield made


@pytest.mark.parametrize(
    ("still_running", "surplus_s", "kept"), [(1, math.inf, 5), (1, 0, 2), (0, math.inf, 2)]
)
def test_only_a_busy_client_keeps_more_than_the_limit_and_only_briefly(
    pool, monkeypatch, still_running, surplus_s, kept
):
    monkeypatch.setattr(connection, "SURPLUS_S", surplus_s)
    opened = [pool.connect(TRACKER, None) for _ in range(5 + still_running)]
    for one in opened[:5]:
        pool.give_back(one)
    assert len([*iter(lambda: pool.take(TRACKER), None)]) == kept


def test_the_connections_to_a_tracker_that_has_left_are_closed(pool):
    pool.give_back(old := pool.connect(TRACKER, None))
    old.idle_since_s -= connection.UNUSED_S + 1
    pool.give_back(pool.connect(type(TRACKER)("127.0.0.2", 1), None))
    assert pool.take(TRACKER) is None
