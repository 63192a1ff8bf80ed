"""Operators are warned before something fails, and only then."""

from __future__ import annotations

from typing import Any

import pytest

from tracker_raft.admin.monitoring.warnings import find
from tracker_raft.fleet.monitoring.summary import missing_copies

DAY_MS = 86_400_000
MEMBER = {
    "node": "n2",
    "refused": None,
    "disk_full": False,
    "free_bytes": 80_000_000_000,
    "sync_ms": 2,
    "late_ms": 30,
}
STATS = {
    "node": "n1",
    "time_ms": 0,
    "leader_changes": {"flapping": False, "recent": 1},
    "certificate_ends": "1970-01-30T00:00:00+00:00",
    "failures": {},
}
SILENT = {**dict.fromkeys(MEMBER), "node": "n3"}


def found(member: dict[str, Any] | None = None, **changed: Any) -> list[str]:
    members = [{**MEMBER, **(member or {})}, SILENT]
    return [f"{one.severity}: {one.text}" for one in find({**STATS, **changed, "members": members})]


def test_a_healthy_cluster_has_none() -> None:
    """Broken: nobody reads warnings that are always there."""
    assert found() == []


@pytest.mark.parametrize(
    ("member", "warns"),
    [
        (
            {"refused": "wrong cluster"},
            "problem: The connection with n2 was refused: wrong cluster",
        ),
        (
            {"disk_full": True, "free_bytes": 0},
            "problem: The disk of n2 is full, so it accepts no writes",
        ),
        ({"free_bytes": 1_500_000_000}, "warning: The disk of n2 has 1.5 GB left"),
        ({"free_bytes": 0}, "warning: The disk of n2 has 0 bytes left"),
        ({"sync_ms": 700}, "warning: The disk of n2 takes 700 ms to sync"),
        ({"late_ms": 1500}, "warning: n2 is overloaded: its event loop lags by up to 1500 ms"),
    ],
)
def test_of_a_tracker(member: dict[str, Any], warns: str) -> None:
    """Broken: a disk fills, and the first sign is that nothing can be published."""
    assert found(member) == [warns]


@pytest.mark.parametrize(
    ("changed", "warns"),
    [
        (
            {"leader_changes": {"flapping": True, "recent": 5}},
            "problem: The leader changed 5 times in 15 minutes",
        ),
        (
            {"time_ms": 26 * DAY_MS},
            "problem: The certificate of n1 expires in 3 days and was not renewed; see its log",
        ),
        (
            {"time_ms": 30 * DAY_MS},
            "problem: The certificate of n1 has expired and was not renewed; see its log",
        ),
        ({"failures": {"a": 2, "b": 1}}, "warning: n1 had 3 internal errors; see its log"),
        ({"certificate_ends": None}, None),
    ],
)
def test_of_the_cluster(changed: dict[str, Any], warns: str | None) -> None:
    """Broken: the certificate of a tracker runs out unseen."""
    assert found(**changed) == ([warns] if warns else [])


def test_missing_copies_are_named_and_counted() -> None:
    """Broken: the headline is green while a release hangs on one disk, or yellow in any rollout."""
    pushed = {"missing": 7, "versions": [{"name": "a", "version": 3, "wanted": 2, "held": 1}]}
    moving = {"name": "b@stable", "version": 2, "copies": 3, "stored": 1}
    moving |= {"failed": 0, "unassigned": 0}
    stuck, same = {**moving, "unassigned": 2}, {**moving, "name": "a", "version": 3, "failed": 1}
    assert missing_copies({"missing": 0, "versions": []}, [moving]) == (0, [])
    count, warnings = missing_copies(pushed, [moving, stuck, same])
    assert count == 8
    assert [one.text for one in warnings] == ["a@v3 has 1 of 2 copies", "b@v2 has 1 of 3 copies"]
