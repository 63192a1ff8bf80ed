"""``doctor`` names the host and the reason of a failed switch."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tracker_raft.admin.doctor.rollouts import check_rollouts, judge_rollouts
from tracker_raft.client.results import Rollout, RolloutHost, Switches, SwitchFailure
from tracker_raft.errors import Unavailable, UnknownOperation, Unsupported
from tracker_raft.protocol.placements import RolloutState
from tracker_raft.protocol.turns import SwitchState

RUNNING = Switches("m@stable", 3, 1, 2, 1, 0, False, None)
FAILED = replace(RUNNING, failed=2, failure=SwitchFailure("p", "gpu1", "shape mismatch", 2))
GPU1 = RolloutHost("p", "gpu1", RolloutState.FAILED, 100, 0, "shape mismatch", SwitchState.FAILED)


def judged(rollouts, *hosts, **whole):
    rollout = Rollout("m@stable", None, hosts, **whole)
    return [*judge_rollouts(rollouts, {one.name: rollout for one in rollouts if one.failure})]


@pytest.mark.parametrize(
    ("rollouts", "says"),
    [
        ([], "ok       rollouts: none is halted"),
        (
            [RUNNING],
            "ok       rollouts: hosts are switching to m@stable v3 (1 switching, 2 queued)",
        ),
        ([FAILED], "problem  rollouts: m@stable v3 failed on gpu1 and 1 more (shape mismatch)"),
        (
            [replace(FAILED, failed=1, halted=True)],
            "problem  rollouts: m@stable v3 is halted, because the switch failed on gpu1 (shape",
        ),
    ],
)
def test_the_finding(rollouts: list[Switches], says: str) -> None:
    (found,) = judged(rollouts, GPU1, replace(GPU1, host="gpu2"))
    assert str(found).startswith(says)


def test_the_advice_can_be_pasted_into_a_shell() -> None:
    (found,) = judged([replace(FAILED, name="a b;c")], GPU1)
    assert found.advice.endswith("p2p-cluster rollout 'a b;c' --retry")


def test_a_halt_names_all_three_cures() -> None:
    (found,) = judged([replace(FAILED, halted=True)], GPU1, last_good=2, undo=2)
    assert "rollout m@stable --undo" in found.advice and "--retry or --skip gpu1" in found.advice


def test_a_blocked_rollout_is_a_problem() -> None:
    (found,) = judged([replace(FAILED, down=1, blocked=FAILED.failure)])
    assert str(found).startswith("problem  rollouts: m@stable v3 is blocked, because gpu1 is down")
    assert "rollout m@stable --skip gpu1" in found.advice


def test_a_host_that_retries_is_a_warning() -> None:
    (found,) = judged([replace(FAILED, down=1)], replace(GPU1, down=True, retries=True))
    assert str(found).startswith("warning  rollouts: m@stable v3 failed on 1 host: gpu1")


@pytest.mark.parametrize("hosts", [(), (replace(GPU1, skipped=True),)])
def test_the_failure_of_a_host_that_has_left_or_is_skipped_is_no_finding(hosts) -> None:
    assert [one.severity for one in judged([FAILED], *hosts)] == ["ok"]


@pytest.mark.parametrize(
    ("error", "severities"), [(Unsupported, []), (UnknownOperation, []), (Unavailable, ["warning"])]
)
def test_older_trackers_are_no_finding(error: type[Exception], severities: list[str]) -> None:
    def switches() -> None:
        raise error("no")

    found = check_rollouts(SimpleNamespace(switches=switches))
    assert [one.severity for one in found] == severities
