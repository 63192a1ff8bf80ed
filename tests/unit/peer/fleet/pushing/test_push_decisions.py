"""When a push begins, commits or gives up, and what it advises."""

import pytest

from peer.fleet.pushing import decisions
from peer.fleet.pushing.decisions import Step, Waiting, too_few, too_small
from tracker_raft.client.trust.decision import UNTRUSTED
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.results import AgentRecord, RolloutHost
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.fleet.protocol.placements import RolloutState


def copies(state, message="", wanted=1):
    host = RolloutHost("p", "gpu", state, message=message)
    return VersionCopies(None, wanted, int(state is RolloutState.HAS), (host,), ())


def agent(limit=None, draining=False):
    return AgentRecord("p", "gpu", {}, 0, limit, AgentState.LIVE, 0.0, draining)


WAITING = copies(RolloutState.WAITING)


@pytest.mark.parametrize(
    ("failure", "cure"),
    [
        ("no room for 4 GB", decisions.MORE_ROOM),
        ("no space for /store/incoming: it has 9 bytes, 1 are free", decisions.MORE_ROOM),
        ("cannot write /store: No space left on device", decisions.MORE_ROOM),
        (f"{UNTRUSTED}: to admit it, run this", decisions.ADMIT),
        ("no peer sent anything for 60 s", decisions.REACHABLE),
        ("internal error in agent-fetch on this peer", decisions.SEE_HOSTS),
        ("Input/output error", decisions.SEE_HOSTS),
    ],
)
def test_a_failure_of_the_hosts_has_its_cure(failure, cure):
    found = copies(RolloutState.FAILED, failure)
    decision = Waiting(WAITING, 0).next(found, 1)
    assert (decision.step, decision.cure) == (Step.ABORT, cure)
    assert failure in str(decisions.not_held(found, decision, "m", "nothing was published"))


def test_a_command_prints_each_host_and_the_advice_on_lines_of_their_own():
    hosts = [RolloutHost(name, name, RolloutState.FAILED, message="no room") for name in "ab"]
    found = VersionCopies(None, 2, 0, tuple(hosts), ())
    decision = decisions.Decision(Step.ABORT, "2 hosts failed", "Free space")
    error = decisions.not_held(found, decision, "m", "nothing was published", "These stay: m@v1")
    assert error.lines == (
        "m has 0 of 2 copies: 2 hosts failed; nothing was published",
        "a: no room",
        "b: no room",
        "These stay: m@v1",
        "Free space",
    )
    assert str(error) == (
        "m has 0 of 2 copies: 2 hosts failed (a: no room; b: no room); nothing was published. "
        "These stay: m@v1. Free space"
    )


@pytest.mark.parametrize(
    ("code", "cure"),
    [
        ("no_room", decisions.MORE_ROOM),
        ("untrusted_signer", decisions.ADMIT),
        ("no_source", decisions.REACHABLE),
        ("other", decisions.SEE_HOSTS),
        ("of_a_later_release", decisions.SEE_HOSTS),
    ],
)
def test_the_code_of_a_failure_chooses_the_cure_whatever_its_message_says(code, cure):
    for message in ("", f"cannot write /data/no room/no peer/{UNTRUSTED}"):
        host = RolloutHost("p", "h", RolloutState.FAILED, message=message, code=code)
        assert decisions.cures_for([host]) == [cure]


def test_a_time_limit_advises_a_repeat_only_while_hosts_are_at_work():
    assert Waiting(WAITING, 0, 5).next(WAITING, 4).step is Step.WAIT
    assert Waiting(WAITING, 0, 5).next(WAITING, 5).cure == decisions.MORE_TIME
    old = copies(RolloutState.FAILED, "no room")
    assert Waiting(old, 0, 5).next(old, 4).step is Step.WAIT
    assert Waiting(old, 0, 5).next(old, 5).cure == decisions.MORE_ROOM


def test_changed_files_are_not_committed_although_they_are_held():
    held = copies(RolloutState.HAS)
    assert Waiting(WAITING, 0).next(held, 1).step is Step.COMMIT
    assert Waiting(WAITING, 0).next(held, 1, "a changed").step is Step.ABORT


def test_drained_and_small_hosts_do_not_count():
    assert too_few([agent(), agent(draining=True)], None, None) == ""
    assert "--undo" in too_few([agent(), agent(draining=True)], 2, None)
    assert too_small([agent(9), agent()], None, 10) == []
    assert too_small([agent(9), agent(10)], 2, 10) == [agent(9)]


def test_a_push_asks_for_its_copies_less_often_the_longer_it_waits():
    pauses_s = [decisions.poll_s(waited_s) for waited_s in (0, 1, 10, 3600)]
    assert pauses_s == [0.005, 0.05, 0.1, 0.2]


def test_more_time_is_not_advised_for_a_host_that_cannot_connect():
    stuck = copies(RolloutState.FETCHING, "the peer at h:1 has an expired certificate")
    decision = decisions.Waiting(stuck, 0.0, until_s=1.0).next(stuck, 2.0)
    assert decision.cure == decisions.CONNECT
    assert "has an expired certificate" in str(decisions.not_held(stuck, decision, "m", "nothing"))
