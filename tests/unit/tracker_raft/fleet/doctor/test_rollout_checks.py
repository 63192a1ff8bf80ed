"""Which rollouts ``doctor`` reads. ``client/test_one_verdict.py`` tests what it says of them."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace

from tracker_raft.errors import Unavailable
from tracker_raft.fleet.client.results import Rollout, RolloutHost
from tracker_raft.fleet.doctor.rollouts import (
    HOSTS_MAX,
    check_rollouts,
    choose_references,
    diagnose_rollouts,
)
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.records import FileRecord

FILE = FileRecord("a b;c", 3, bytes(32), 10, 100, 1 << 20)


def test_the_finding_names_the_host_and_its_advice_can_be_pasted_into_a_shell() -> None:
    host = RolloutHost("p", "gpu1", RolloutState.FAILED, 100, 0, "mismatch", SwitchState.FAILED)
    (found,) = diagnose_rollouts([Rollout("a b;c", FILE, (host,), at_once=1, last_good=2, undo=2)])
    assert found.found == "a b;c v3 (failed): the switch to v3 failed on gpu1: mismatch"
    assert "p2p-cluster rollout 'a b;c' --undo" in found.advice


def test_a_large_fleet_does_not_displace_a_failure() -> None:
    sizes = Counter(a=HOSTS_MAX, b=1, z=HOSTS_MAX)
    assert choose_references(["z"], sizes) == (["z", "a"], ["b"])


def test_trackers_that_do_not_answer_are_a_warning() -> None:
    def switches() -> None:
        raise Unavailable("no")

    found = check_rollouts(SimpleNamespace(switches=switches))
    assert [one.severity for one in found] == ["warning"]
