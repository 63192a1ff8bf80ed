"""Handshakes that go on at the same moment share many turns of the event loop."""

from manual_loop import Loop

from tracker_raft.support.net.handshake_time import HandshakeTime


def test_a_burst_of_handshakes_is_spread_over_turns_in_its_order():
    loop, done = Loop(), []
    time = HandshakeTime(loop)

    def step(number):
        loop.now_s += 0.0015
        done.append(number)

    assert [time.run(lambda n=n: step(n)) for n in range(8)] == [True] * 3 + [False] * 5
    counts = []
    while loop.iterate():
        counts.append(len(done))
    assert (counts, done) == ([6, 8, 8], [*range(8)])
    assert time.run(lambda: step(8))
