"""An idle client pings rarely, and a fleet in an outage dials rarely."""

import random

import pytest

from tracker_raft.client.transport import connections, interruption
from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.client.transport.liveness import PingTimer
from tracker_raft.client.transport.outages import reporting_outages
from tracker_raft.client.transport.pacing import FORGOTTEN_S, Pacing
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.transport.timeouts import TimeoutPolicy
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import Busy, NoLeader, NoTracker
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.operation_list import BY_NAME
from tracker_raft.protocol.swarm import Leave, Peers, Renew
from tracker_raft.protocol.trackers import Status

TRACKERS = [Address("127.0.0.1", port) for port in (1, 2, 3)]


def test_each_answered_ping_doubles_the_next_silence():
    timer, heard_s, pings = PingTimer(0.0, 0.5), 0.0, []
    for _ in range(4):
        pings.append(heard_s := timer.ping_at_s(heard_s))
        timer.pinged(heard_s)
    assert pings == [0.5, 1.5, 3.5, 7.5]


def test_heartbeats_spare_a_steady_poll_its_pings():
    timer = PingTimer(0.0, 5.0, is_steady=True)
    assert timer.ping_at_s(None) == 5
    for heard_s in range(0, 200, 20):
        assert timer.ping_at_s(heard_s) > heard_s + 20
    assert timer.dead_at_s(200, timer.ping_at_s(200)) == pytest.approx(226)


def test_the_ping_of_another_request_does_not_shorten_the_wait():
    assert PingTimer(10.0, 1.0).dead_at_s(heard_s=2.0, pinged_s=9.0) == 12


def test_an_agent_s_own_operations_are_background_calls_wherever_it_makes_them():
    assert Call(BY_NAME["held_copies"]("a"), Deadline(5)).is_background
    assert not Call(Lookup("a"), Deadline(5)).is_background


def test_the_pause_grows_with_the_outage_and_ends_with_it():
    pacing, pauses = Pacing(random.Random(1)), []
    for now_s in range(100):
        pacing.round_failed(now_s)
        pauses.append(pacing.pause_s(now_s))
    assert pauses[0] == 0 and pauses[1] < 0.5
    assert 2.5 <= min(pauses[20:]) < 3 and 7 < max(pauses) <= 7.5
    assert pacing.pause_s(100 + FORGOTTEN_S) == 0
    pacing.dial_failed(TRACKERS[0], "refused", 99)
    assert [pacing.held(one, 100) for one in TRACKERS] == ["refused", "", ""]
    pacing.served()
    assert (pacing.pause_s(100), pacing.held(TRACKERS[0], 100)) == (0, "")


@pytest.mark.parametrize(("unreached", "mean_s"), [(False, 25), (True, 5)])
def test_a_large_fleet_dials_less_often_unless_the_host_may_be_cut_off(unreached, mean_s):
    pacing, pauses = Pacing(random.Random(1)), []
    pacing.note_fleet(10_000)
    for now_s in range(200):
        pacing.round_failed(now_s)
        pacing.dial_failed(TRACKERS[0], "refused", now_s, unreached=unreached)
        pauses.append(pacing.pause_s(now_s))
    assert mean_s / 2 <= min(pauses[20:]) < mean_s < max(pauses) <= 1.5 * mean_s


def test_in_an_outage_loops_dial_rarely_and_a_user_dials_at_once(monkeypatch):
    now_s, dials = 0.0, []

    def sleep(seconds, _):
        nonlocal now_s
        now_s += seconds

    def refuse(*_):
        dials.append(now_s)
        raise ConnectionLost("refused the connection")

    def call(seconds):
        with pytest.raises(NoTracker, match="refused the connection"):
            requester.call(Status(), Deadline(seconds, lambda: now_s))

    monkeypatch.setattr(interruption, "sleep", sleep)
    monkeypatch.setattr(connections, "dial", refuse)
    requester = Requester(TRACKERS, ClientConfig(), random.Random(1), lambda: now_s)
    with reporting_outages():
        while now_s < 130:
            call(0.5)
    assert 30 <= sum(at_s > 30 for at_s in dials) <= 70  # three trackers, 20 rounds
    begun_s = now_s
    call(0.1)
    assert begun_s in dials


@pytest.mark.parametrize(
    ("is_background", "was_served", "silence_s", "handshake_s"),
    [(False, True, 0.08, 0.32), (True, False, 1.0, 0.32), (True, True, 1.0, 2.5)],
)
def test_a_heartbeat_is_patient_but_keeps_time_for_another_tracker(
    is_background, was_served, silence_s, handshake_s
):
    policy = TimeoutPolicy(ClientConfig())
    if was_served:
        policy.note_served()
    call = Call(Renew("a"), Deadline(5, lambda: 0.0), is_background=is_background)
    timeouts = policy.timeouts(call, TRACKERS[0], 0.0, is_only=False)
    assert (timeouts.silence_s, timeouts.handshake_s) == pytest.approx((silence_s, handshake_s))
    assert 2 * timeouts.silence_s < timeouts.reply_s <= 2.5


def test_an_agent_stays_patient_with_a_tracker_that_is_behind():
    policy, (slow, other, _) = TimeoutPolicy(ClientConfig()), TRACKERS

    def times(operation, address=slow, now_s=0.0):
        call = Call(operation, Deadline(5, lambda: now_s))
        timeouts = policy.timeouts(call, address, now_s, is_only=False)
        return timeouts.attempt_s, call.deadline.left_s()

    report, lookup = BY_NAME["held_copies"]("a"), Lookup("a")
    policy.note_unanswered(Call(lookup, Deadline(5)), slow, 0.0)
    assert times(report) == (1.5, 5), "a user's call teaches nothing"
    found = []
    for _ in range(5):
        policy.note_unanswered(Call(report, Deadline(5)), slow, 0.0)
        found.append(times(report))
    assert found == [(3, 5), (6, 7.5), (12, 13.5), (24, 25.5), (24, 25.5)]
    assert times(lookup)[1] == 5, "a user's deadline stays"
    assert times(report, other) == times(report, now_s=31.0) == (1.5, 5)
    urgent = Call(report, Deadline(2, float))
    policy.timeouts(urgent, slow, 0.0, is_only=False)
    assert urgent.deadline.left_s() == 2, "a short deadline stays"
    policy.note_unanswered(Call(report, Deadline(5)), slow, 0.0, is_silent=True)
    assert times(report) == (12, 5), "a frozen tracker keeps no agent longer"
    for now_s, took_s in (20.0, 4.0), (40.0, 4.0), (60.0, 0.1):
        call = Call(report, Deadline(5))
        timeouts = policy.timeouts(call, slow, now_s, is_only=False)
        policy.note_reply(call, slow, timeouts, took_s, now_s, ok=True)
    assert [times(report, now_s=one)[0] for one in (69, 71)] == [12, 1.5], "slow replies count"


def test_only_an_agent_is_patient_when_it_asks_for_peers():
    policy = TimeoutPolicy(ClientConfig())

    def silence_s(operation):
        return policy.timeouts(
            Call(operation, Deadline(5)), TRACKERS[0], 0, is_only=False
        ).silence_s

    peers = Peers(bytes(32))
    assert silence_s(peers) == 0.08
    silence_s(BY_NAME["held_copies"]("a"))
    assert silence_s(peers) > 0.9
    assert silence_s(Lookup("a")) == 0.08


def test_only_a_background_write_waits_for_a_busy_tracker():
    policy, leave = TimeoutPolicy(ClientConfig()), Leave("p")

    def rest_s(error, **how):
        call = Call(leave, Deadline(5), session=object(), **how)
        assert policy.waits_out(call, error, 2.0) == bool(call.rest_s)
        return call.rest_s

    assert rest_s(Busy("full"), is_background=True) == 5
    assert rest_s(Busy("full")) == rest_s(NoLeader("none"), is_background=True) == 0
