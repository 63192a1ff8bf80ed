"""The one wait for a rollout, on a virtual clock with scripted answers of the trackers."""

from __future__ import annotations

import re
from copy import replace
from types import SimpleNamespace

import pytest

from tracker_raft import BadRequest, ClientConfig, FailureCode, NoLeader, NoTracker, RolloutFailed
from tracker_raft.fleet.client.calls.placements import PlacementCalls
from tracker_raft.fleet.client.old_failures import ADMITTED_S, FREED_S, RETRIED_S
from tracker_raft.fleet.client.results import Rollout, RolloutHost, SwitchFailure
from tracker_raft.fleet.client.rollout_wait import Wait
from tracker_raft.fleet.client.waiting import OUTAGE_S, Waiter
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.records import FileRecord

FILE = FileRecord("m", 7, bytes(32), 10, 100, 1 << 20)
HAS = RolloutHost("p", "a", RolloutState.HAS, 100)
SWITCHING = RolloutHost("q", "b", RolloutState.FETCHING, 100, switch=SwitchState.SWITCHING)
BROKEN = RolloutHost(
    "r", "c", RolloutState.FAILED, 100, 0, "bad\x1b[2J", switch=SwitchState.FAILED, previous=5
)
HALT = SwitchFailure("r", "c", BROKEN.message, 5)


def rollout(*hosts, name="m@stable", **more):
    return Rollout(name, FILE, hosts, **more)


class Scripted(PlacementCalls):
    """Gives the answers for each name in order, and repeats the last."""

    config = ClientConfig()

    def __init__(self, *answers, **of_others):
        self.answers = {"m@stable": [*answers], **of_others}
        self.now_s = 0.0
        self._clock = lambda: self.now_s
        self._requester = SimpleNamespace(pause=self._pause, has_reached=False)

    def _pause(self, seconds):
        self.now_s += seconds

    def rollout(self, name, *, deadline_s=None):
        answers = self.answers[name]
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer


def failure(client, name="m@stable", **how):
    with pytest.raises(RolloutFailed) as caught:
        client.wait_for_rollout(name, **how)
    return caught.value


def test_it_ends_when_the_last_command_has_succeeded_and_outlasts_a_leader():
    going, seen = rollout(HAS, SWITCHING), []
    client = Scripted(NoLeader("none"), going, NoTracker("none"), NoLeader("none"), rollout(HAS))
    assert client.wait_for_rollout("m@stable", progress=seen.append) == rollout(HAS)
    assert set(seen) == {going}


def test_a_halt_before_the_wait_ends_it_at_once_with_the_next_steps():
    """Broken: it waits a minute for another attempt, which no host makes."""
    found = rollout(SWITCHING, BROKEN, halted=HALT)
    client = Scripted(found)
    error = failure(client)
    assert (client.now_s, error.rollout) == (0, found)
    assert str(error) == (
        "m@stable: the switch to v7 failed on c, so the rollout has halted: bad\\x1b[2J. To roll "
        "back, run 'p2p-cluster tag m@v5 stable'"
    )


@pytest.mark.parametrize(
    "found",
    [
        rollout(SWITCHING, BROKEN),
        rollout(SWITCHING, replace(BROKEN, switch=SwitchState.RETURNING)),
        rollout(HAS, halted=HALT),
    ],
    ids=["without a limit", "returning", "forgotten"],
)
def test_any_failed_switch_ends_it_at_once(found):
    client = Scripted(found)
    assert re.search("failed on c.*: bad", str(failure(client)))
    assert client.now_s == 0


@pytest.mark.parametrize(
    ("name", "previous", "advice"),
    [
        ("m", 6, "'p2p-cluster rm m@v7'"),
        ("m", 5, "push the files of v5 again"),
        ("m@v7", 0, "'p2p-cluster unplace m@v7'"),
        ("m@rc", 0, "Push a version that works"),
        ("a b@rc", 2, "'p2p-cluster tag 'a b@v2' rc'"),
    ],
)
def test_the_way_back_fits_the_placement(name, previous, advice):
    client = Scripted(**{name: [rollout(replace(BROKEN, previous=previous), name=name)]})
    assert advice in str(failure(client, name))


def test_a_halt_names_one_way_on():
    found = rollout(HAS, BROKEN, halted=HALT, at_once=1, last_good=5, undo=5)
    assert str(failure(Scripted(found))).partition("2J. ")[2] == (
        "To roll back, run 'p2p-cluster rollout m@stable --undo --version 7'"
    )


def test_a_host_that_retries_ends_the_wait_only_when_the_others_are_done():
    sick, done = replace(BROKEN, retries=True, down=True), replace(HAS, peer="q", host="b")
    client = Scripted(rollout(HAS, SWITCHING, sick), rollout(HAS, done, sick))
    error = failure(client)
    assert error.rollout.hosts == (HAS, done, sick)
    for part in "v7 runs on 2 of 3 hosts", "c: bad", "retries by itself", "--skip c":
        assert part in str(error)
    assert str(failure(Scripted(rollout(sick)))).endswith("m@stable --retry --wait'")


@pytest.mark.parametrize(
    "other",
    [
        replace(BROKEN, skipped=True),
        replace(SWITCHING, skipped=True),
        replace(BROKEN, state=RolloutState.GONE, retries=True),
        replace(BROKEN, state=RolloutState.GONE),
    ],
)
def test_a_skipped_or_gone_host_does_not_count(other):
    assert Scripted(rollout(HAS, other)).wait_for_rollout("m@stable", deadline_s=9).is_complete
    assert "all hosts are" in str(failure(Scripted(rollout(other))))


@pytest.mark.parametrize(
    ("state", "ends_s"), [(RolloutState.GONE, 0), (RolloutState.FAILED, RETRIED_S)]
)
def test_a_blocked_rollout_ends_it_once_the_host_has_had_its_attempt(state, ends_s):
    down = RolloutHost("r", "c", state, message="no room", down=True)
    queued = RolloutHost("q", "b", RolloutState.WAITING, 100, switch=SwitchState.QUEUED)
    client = Scripted(rollout(queued, down, blocked=SwitchFailure("r", "c", "no room")))
    error = str(failure(client, deadline_s=900))
    assert "blocked: c is down (no room)" in error and "--skip c" in error
    assert client.now_s == pytest.approx(ends_s, abs=0.5)


def test_a_refused_signer_ends_it_while_others_move_unless_it_was_just_admitted():
    refusing = RolloutHost("r", "c", RolloutState.FAILED, message="Untrusted signer: admit it")
    client = Scripted(rollout(SWITCHING, refusing))
    assert "c: Untrusted signer: admit it" in str(failure(client, deadline_s=900))
    assert client.now_s == pytest.approx(ADMITTED_S, abs=0.5)
    assert Scripted(rollout(refusing), rollout(HAS)).wait_for_rollout("m@stable").is_complete


def test_the_error_quotes_the_message_of_each_failed_host():
    messages = {"a": "no room", "b": "no peer", "c": "no room"}
    hosts = [RolloutHost(one, one, RolloutState.FAILED, message=messages[one]) for one in messages]
    error = failure(Scripted(rollout(SWITCHING), rollout(*hosts)))
    assert "3 of 3 hosts failed: a, c (no room); b (no peer)" in str(error)


def test_a_missing_mirror_is_not_left_to_a_retry():
    host = RolloutHost("a", "a", RolloutState.FAILED, code="no_mirror")
    assert "Restart these agents" in str(failure(Scripted(rollout(SWITCHING), rollout(host))))


@pytest.mark.parametrize(
    ("state", "fields", "causes"),
    [
        (
            "failed",
            {"message": "no room in the GPU", "switch": SwitchState.FAILED},
            "switch_failed",
        ),
        ("gone", {"switch": SwitchState.FAILED}, "switch_failed"),
        ("failed", {"message": "no room", "switch": SwitchState.QUEUED}, "no_room"),
        ("failed", {"message": "this agent has no mirror"}, "other"),
        ("failed", {"message": "no room", "code": "of_a_later_release"}, "other"),
        ("fetching", {"message": "another reader had no room"}, ""),
    ],
)
def test_a_failure_without_a_known_code_has_a_cause_too(state, fields, causes):
    host = RolloutHost("a", "a", RolloutState(state), **fields)
    assert [*filter(host.has_failed_with, FailureCode)] == causes.split()


def test_another_version_is_no_success():
    assert str(failure(Scripted(rollout(HAS)), version=6)) == "m@stable: it refers to v7, not to v6"


def test_the_time_limit_names_who_still_switches():
    client = Scripted(rollout(HAS, SWITCHING))
    assert "after 9 s (switching: b). The rollout goes on" in str(failure(client, deadline_s=9))
    assert client.now_s == pytest.approx(9)


def test_a_wait_says_once_how_long_it_outlasts_an_outage(caplog):
    failure(Scripted(NoLeader("none")))
    assert caplog.text.count("waiting up to") == caplog.text.count("up to 300 s more") == 1


def test_room_that_was_made_just_before_the_wait_gets_time_to_appear():
    full = [
        rollout(RolloutHost("p", "a", RolloutState.FAILED, 0, 0, f"no room (attempt {number})"))
        for number in range(99)
    ]
    assert Scripted(*full[:2], rollout(HAS)).wait_for_rollout("m@stable") == rollout(HAS)
    client = Scripted(*full)
    assert "'p2p-cluster unplace NAME'" in str(failure(client))
    assert client.now_s == pytest.approx(FREED_S, abs=1)


def test_an_outage_ends_a_wait_only_at_a_limit():
    client = Scripted(rollout(SWITCHING), NoTracker("none"))
    assert "have not answered" in str(failure(client))
    assert client.now_s == pytest.approx(OUTAGE_S, abs=1)
    client = Scripted(NoLeader("none"))
    assert failure(client, deadline_s=2 * OUTAGE_S).rollout is None
    assert client.now_s == pytest.approx(2 * OUTAGE_S)


@pytest.mark.parametrize(("has_reached", "deadline_s"), [(False, 60), (True, None)])
def test_a_late_first_answer_delays_a_wait(has_reached, deadline_s):
    client = Scripted(NoTracker("silent"), NoTracker("silent"), rollout(HAS))
    client._requester.has_reached = has_reached
    assert client.wait_for_rollout("m@stable", deadline_s=deadline_s).is_complete


def test_a_wrong_address_or_argument_fails_at_once():
    with pytest.raises(NoTracker):
        Scripted(NoTracker("none"), rollout(HAS)).wait_for_rollout("m@stable")
    for wrong in {"version": 0}, {"version": "v7"}, {"deadline_s": 0}:
        with pytest.raises(BadRequest):
            Scripted(rollout(HAS)).wait_for_rollout("m@stable", **wrong)


def test_a_slow_rollout_does_not_hide_the_failure_of_another():
    client = Scripted(rollout(SWITCHING), m=[rollout(one, name="m") for one in (SWITCHING, BROKEN)])
    with pytest.raises(RolloutFailed, match=r"^m: the switch to v7 failed"):
        Waiter(client, ["m@stable", "m"], None).run()


@pytest.mark.parametrize(("deadline_s", "is_blamed"), [(2, False), (10, True)])
def test_a_late_wait_blames_the_trackers_only_after_a_long_silence(deadline_s, is_blamed):
    error = failure(Scripted(rollout(SWITCHING), NoTracker("late")), deadline_s=deadline_s)
    assert ("the trackers do not answer" in str(error)) is is_blamed


FETCHING = RolloutHost("s", "sick", RolloutState.FETCHING)
QUEUED = replace(SWITCHING, state=RolloutState.WAITING, switch=SwitchState.QUEUED)
LIVES = {
    "dies in each fetch": [{"state": RolloutState.WAITING}, {"percent": 3, "rate_bytes_s": 9}],
    "dies at once": [{"state": RolloutState.WAITING}],
    "outlasts its lease": [{}, {"state": RolloutState.GONE, "restarting": True, "start_id": 0}],
    "heads the queue": [{}, {"switch": SwitchState.QUEUED, "percent": 100}],
    "keeps its turn": [{"switch": SwitchState.SWITCHING, "percent": 100}],
}


def restarts(count, life=({},)):
    return [replace(FETCHING, **{"start_id": n + 1, **at}) for n in range(count + 1) for at in life]


@pytest.mark.parametrize("other", [HAS, QUEUED])
@pytest.mark.parametrize("life", LIVES)
def test_an_agent_in_a_crash_loop_ends_the_wait_with_its_name(life, other):
    client = Scripted(*(rollout(other, one) for one in restarts(3, LIVES[life])))
    error = failure(client, deadline_s=60)
    assert error.reason == "blocked" and "on sick keeps restarting" in error.rollout.obstacle


@pytest.mark.parametrize(
    "answers",
    [
        [rollout(one) for one in restarts(2) for _ in range(500)],
        [rollout(replace(one, percent=one.start_id)) for one in restarts(9)],
        [*(rollout(SWITCHING, one) for one in restarts(9)), *[rollout(restarts(9)[-1])] * 9],
        [rollout(*restarts(0)), NoLeader("none"), rollout(FETCHING)] * 9,
    ],
    ids=["two restarts", "progress", "another host loads", "outages"],
)
def test_restarts_that_hold_nothing_up_end_no_wait(answers):
    assert Scripted(*answers, rollout(HAS)).wait_for_rollout("m@stable").is_complete


@pytest.mark.parametrize("switch", [SwitchState.QUEUED, SwitchState.SWITCHING])
def test_an_old_failure_to_fetch_ends_no_wait_while_its_host_takes_a_turn(switch):
    host = RolloutHost("a", "a", RolloutState.FAILED, message="no room", switch=switch)
    wait = Wait(found := Rollout("m", FILE, (host,)), 0)
    assert not wait.obstacle
    wait.update(found, RETRIED_S)
    assert wait.obstacle
