"""A send queue on a modelled link, one test for each rule of :mod:`peer.transfer.upload.uplink`.

If a test here fails, a slow seeder sends to everybody at once and late, or a fast one idles.
"""

import pytest

from peer.transfer.upload.send_queue import FORGET_S, SendQueue
from peer.transfer.upload.uplink import SENDING_MAX, SENDING_MIN

RUN = 512 * 1024
MB = 1e6


class Link:
    """Sixteen receivers ask again and again. Runs share the uplink equally."""

    def __init__(self):
        self.queue, self.now_s = SendQueue(), 0.0

    def serve(self, runs, uplink_bytes_s, receiver_bytes_s=lambda receiver: float("inf")):
        """The number of runs under way at the end of each run, and the rate of all of them."""
        queue, left, counts, began_s = self.queue, {}, [], self.now_s
        step_s = RUN / uplink_bytes_s / 4

        def ask(receiver):
            if queue.ask(receiver, self.now_s, owner=str(receiver), size=RUN):
                left[receiver] = RUN

        for receiver in range(16):
            ask(receiver)
        while len(counts) < runs:
            self.now_s += step_s
            fair_bytes_s = uplink_bytes_s / len(left)
            for receiver in list(left):
                left[receiver] -= min(fair_bytes_s, receiver_bytes_s(receiver)) * step_s
                if left[receiver] <= 0:
                    counts.append(len(left))
                    del left[receiver]
                    queue.sent(receiver, RUN, self.now_s)
                    queue.leave(receiver)
                    ask(receiver)
            while (receiver := queue.next(self.now_s)) is not None:
                ask(receiver)
        for receiver in range(16):
            queue.leave(receiver)
        return counts, runs * RUN / (self.now_s - began_s)


def test_one_at_first():
    queue = SendQueue()
    assert [queue.ask(name, 0.0, owner=name, size=RUN) for name in "ab"] == [True, False]


def test_short_runs_do_not_keep_it_at_one():
    queue = SendQueue()
    for _ in range(SENDING_MAX):
        assert queue.ask("a", 0.0, size=1000)
        queue.sent("a", 1000, 0.001)
        queue.leave("a")
    assert sum(queue.ask(name, 0.001, owner=name) for name in "abcdef") == SENDING_MAX


@pytest.mark.parametrize(("uplink_mb_s", "most"), [(0.6, 4), (1.2, 3), (2.5, 2)])
def test_few_on_a_slow_uplink(uplink_mb_s, most):
    """On the slower ones the first run is late, so it is not measured quite alone."""
    counts, bytes_s = Link().serve(100, uplink_mb_s * MB)
    assert max(counts[20:]) <= most
    assert bytes_s > 0.85 * uplink_mb_s * MB


def test_more_on_a_fast_uplink():
    counts, _ = Link().serve(100, 100 * MB)
    assert max(counts) == SENDING_MAX


def test_more_to_slow_receivers():
    counts, _ = Link().serve(80, 40 * MB, lambda receiver: 0.5 * MB)
    assert counts[-20:].count(16) > 0


def test_a_late_run_makes_room():
    """The first two receivers have stopped reading."""
    _, bytes_s = Link().serve(100, 2 * MB, lambda receiver: 0 if receiver < 2 else float("inf"))
    assert bytes_s > 0.4 * 2 * MB  # the model gives their half of the link to nobody


def test_an_idle_seeder_measures_anew():
    link = Link()
    link.serve(20, 100 * MB)
    link.now_s += FORGET_S + 1
    counts, _ = link.serve(50, 1.2 * MB)
    assert max(counts[20:]) <= SENDING_MIN + 1
