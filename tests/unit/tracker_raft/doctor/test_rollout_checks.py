"""``doctor`` names the host and the reason of a failed switch."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

from tracker_raft.client.results import Switches, SwitchFailure
from tracker_raft.doctor.rollouts import check_rollouts, judge_rollouts
from tracker_raft.errors import Unavailable, UnknownOperation, Unsupported

RUNNING = Switches("m@stable", 3, 1, 2, 1, 0, False, None)
FAILED = replace(RUNNING, failed=2, failure=SwitchFailure("p", "gpu1", "shape mismatch", 2))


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
    (found,) = judge_rollouts(rollouts)
    assert str(found).startswith(says)


def test_the_advice_can_be_pasted_into_a_shell() -> None:
    (found,) = judge_rollouts([replace(FAILED, name="a b;c")])
    assert found.advice.endswith("p2p-cluster rollout 'a b;c' --retry")


@pytest.mark.parametrize(
    ("error", "severities"), [(Unsupported, []), (UnknownOperation, []), (Unavailable, ["warning"])]
)
def test_older_trackers_are_no_finding(error: type[Exception], severities: list[str]) -> None:
    def switches() -> None:
        raise error("no")

    found = check_rollouts(SimpleNamespace(switches=switches))
    assert [one.severity for one in found] == severities
