"""What ``doctor`` says of a cluster, for good and bad facts."""

from __future__ import annotations

from collections.abc import Callable
from copy import replace
from typing import Any

import pytest

from tracker_raft.admin.doctor.cluster_checks import ClusterFacts, check_cluster
from tracker_raft.admin.doctor.diagnosis import Diagnosis, Severity
from tracker_raft.cluster.state import NodePlace
from tracker_raft.cluster.status import NodeReport, judged, to_json, with_all_members
from tracker_raft.config import Address
from tracker_raft.versions import NEWEST, SOFTWARE

NOW_S = 1_800_000_000.0  # 2027-01-15
NODES = ("n1", "n2", "n3")


def report(node: str, host: str = "10.0.0", **changes: Any) -> NodeReport:
    """A healthy tracker; n1 leads."""
    endpoint, raft = (Address(f"{host}.{node[1:]}", port) for port in (7000, 7001))
    said = {
        "node": node,
        "role": "leader" if node == "n1" else "follower",
        "leader": "n1",
        "term": 3,
        "applied": 9,
        "links": [other for other in NODES if other != node],
        "refused": {},
        "leader_changes": {"total": 1, "recent": 0, "flapping": False, "reasons": {}},
        "software": SOFTWARE,
        "cluster_version": NEWEST,
        "certificate_ends": "2027-02-01T00:00:00+00:00",
        "authorities": {"ends": "2036-01-01T00:00:00+00:00"},
        "backup_made_s": int(NOW_S) - 600,
    }
    return NodeReport(NodePlace(node, endpoint, raft), 7, said={**said, **changes})


def facts(change: Callable[[str], dict[str, Any]] = lambda node: {}) -> ClusterFacts:
    return ClusterFacts(
        reports=tuple(report(node, **change(node)) for node in NODES),
        silent={},
        clocks_s=dict.fromkeys(NODES, 0.2),
        closed={},
        certificate_left_s=86_400.0,
        now_s=NOW_S,
    )


def without(node: str, problem: str, *, links: bool) -> ClusterFacts:
    """``node`` does not answer here. ``links``: it runs, and the leader knows."""
    linked = [other for other in NODES if links or other != node]
    all_facts = facts(lambda one: {"links": linked})
    reports = [
        replace(one, said=None, pid=None, problem=problem) if one.node == node else one
        for one in all_facts.reports
    ]
    return replace(all_facts, reports=tuple(reports), silent={f"10.0.0.{node[1:]}:7000": problem})


def complaints(given: ClusterFacts) -> list[Diagnosis]:
    return [one for one in check_cluster(given) if one.severity is not Severity.OK]


def test_a_good_cluster_has_no_complaint() -> None:
    """Broken: operators learn to ignore what this command says."""
    assert complaints(facts()) == []
    checks = [one.check for one in check_cluster(facts())]
    assert checks == [
        *("members", "leader", "links", "addresses", "clock", "versions", "certificates"),
        "backup",
    ]


def on_one(**changes: Any) -> ClusterFacts:
    """A fault of n2 alone."""
    return facts(lambda node: changes if node == "n2" else {})


def on_all(**changes: Any) -> ClusterFacts:
    return facts(lambda node: changes)


FLAPPING = {"total": 9, "recent": 5, "flapping": True, "reasons": {"silent": 5}}
CASES = {
    "down": (without("n2", "refused", links=False), "members", "problem", "n2 is down (refused)"),
    "firewall": (
        *(without("n2", "timed out", links=True), "addresses", "problem"),
        "n2 runs, but this machine cannot reach it at 10.0.0.2:7000: timed out",
    ),
    "disk full": (on_one(disk_full=True), "members", "problem", "n2 has a full disk"),
    "flapping": (on_all(leader_changes=FLAPPING), "leader", "warning", "5 times in 15 minutes"),
    "no link": (  # n3 lacks it too, and knows no reason
        facts(
            lambda node: {
                "links": [other for other in NODES if {node, other} != {"n2", "n3"}],
                "refused": {"n3": "timed out"} if node == "n2" else {},
            }
        ),
        *("links", "problem"),
        "n2 is not connected to n3: timed out",
    ),
    "closed port": (
        *(replace(facts(), closed={"n3": "10.0.0.3:7001: timed out"}), "addresses", "problem"),
        "this machine cannot reach the Raft port of n3: 10.0.0.3:7001: timed out",
    ),
    "old address": (
        *(replace(facts(), silent={"10.0.0.9:7000": "refused"}), "addresses", "warning"),
        "10.0.0.9:7000",
    ),
    "clock": (
        *(replace(facts(), clocks_s={"n1": 0, "n2": -30.0}), "clock", "warning"),
        "the clock of n2 is 30s behind that of this machine",
    ),
    "wrong day": (replace(facts(), clocks_s={"n2": 86_400.0}), "clock", "problem", "1d ahead"),
    "half upgraded": (on_one(software="0.1.0"), "versions", "warning", "n2 runs 0.1.0"),
    "other release": (on_all(software="9.0"), "versions", "warning", f"this command is {SOFTWARE}"),
    "old version": (on_all(cluster_version=1), "versions", "warning", "cluster version 1"),
    "certificate": (
        *(on_one(certificate_ends="2027-01-16T00:00:00+00:00"), "certificates", "warning"),
        "the certificate of n2 expires in 16h",
    ),
    "authority": (
        *(on_all(authorities={"ends": "2027-03-01T00:00:00+00:00"}), "certificates", "warning"),
        "rotate-ca",
    ),
    "own certificate": (
        *(replace(facts(), certificate_left_s=-5.0), "certificates", "problem"),
        "your certificate has expired",
    ),
    "no identity": (
        replace(on_all(certificate_ends=None, authorities=None), certificate_left_s=None),
        *("certificates", "warning", "anyone who reaches a port has full access"),
    ),
    "no backup": (on_all(backup_made_s=0), "backup", "warning", "no backup is on record"),
    "old backup": (on_all(backup_made_s=int(NOW_S) - 3 * 86_400), "backup", "warning", "3d ago"),
}


@pytest.mark.parametrize("name", CASES)
def test_each_fault_is_named_once_with_what_to_do(name: str) -> None:
    """Broken: a fault stays hidden, is reported as several, or leaves its reader helpless."""
    given, check, severity, words = CASES[name]
    (found,) = complaints(given)
    assert (found.check, found.severity) == (check, severity)
    assert words in str(found)
    assert found.expected and found.advice


def test_without_a_majority_there_is_no_leader() -> None:
    """Broken: the most urgent fault is not named."""
    given = without("n1", "refused", links=False)
    said = [str(one) for one in complaints(replace(given, silent={}))]
    assert [line.split(":")[0] for line in said] == ["problem  members", "problem  leader"]


def test_a_loopback_address_among_others_is_of_no_use() -> None:
    """Broken: a tracker that tells other machines to connect to themselves goes unnoticed."""
    given = facts()
    lost = report("n3", host="127.0.0")
    (found,) = complaints(replace(given, reports=(*given.reports[:2], lost)))
    assert "n3 tells others to connect to 127.0.0.3:7000" in str(found)


def test_two_trackers_are_one_too_few() -> None:
    """Broken: somebody relies on a second tracker that makes failures more likely."""
    given = facts(lambda node: {"links": ["n1", "n2"]})
    (found,) = complaints(replace(given, reports=tuple(judged(given.reports[:2]))))
    assert "two tolerate no failure" in str(found)


@pytest.mark.parametrize("stale", ["n1", "n2"])
def test_a_tracker_whose_name_is_stale_here_is_not_down(stale: str) -> None:
    """Broken: the operator restarts a healthy tracker, or searches the firewalls."""
    rows = [
        {"node": node, "endpoint": f"{node}.svc:7000", "raft": f"{node}.svc:7001", "votes": True}
        for node in NODES
    ]
    answers = [report(node, members=rows) for node in NODES if node != stale]
    reports = judged(with_all_members(answers, {Address(f"{stale}.svc", 7000): "timed out"}))
    shown = to_json(reports)
    assert shown["leader"] == "n1"
    assert "but unreachable from here" in shown["degraded"][stale]
    assert [one.condition for one in reports if one.node == stale] == ["unreachable"]
    (found,) = complaints(replace(facts(), reports=tuple(reports)))
    assert f"getent hosts {stale}.svc" in str(found) and "firewall" not in str(found)


def wrong(check: str, found: ClusterFacts) -> list[str]:
    return [
        str(one)
        for one in check_cluster(found)
        if one.check == check and one.severity != Severity.OK
    ]


def test_trackers_that_have_all_moved_get_the_options_that_join_them_again() -> None:
    old = [{"node": node, "raft": f"10.9.9.{node[1:]}:7001"} for node in NODES]
    moved = facts(lambda node: {"links": [], "members": old, "endpoint": f"{node}.test:7000"})
    (said,) = wrong("links", moved)
    assert "n2 from 10.9.9.2:7001 to 10.0.0.2:7001" in said and "firewall" not in said
    assert "--member n1=n1.test:7001 --member n2=n2.test:7001 --member n3=n3.test:7001" in said


def test_trackers_that_know_each_others_addresses_are_not_said_to_have_moved() -> None:
    right = [{"node": node, "raft": f"10.0.0.{node[1:]}:7001"} for node in NODES]
    said = wrong("links", facts(lambda node: {"links": [], "members": right}))
    assert len(said) == 3 and all("firewalls" in one for one in said)


def test_a_name_that_only_clients_get_is_a_warning() -> None:
    named = facts(lambda node: {"endpoint": "t2.test:7000" if node == "n2" else "10.0.0.1:7000"})
    (said,) = wrong("addresses", named)
    assert said.startswith("warning") and "--member n2=t2.test:7001" in said


def test_a_connection_that_a_clock_prevents_is_not_blamed_on_firewalls() -> None:
    why = "it has an expired certificate: compare the clocks of both machines"
    said = wrong("links", facts(lambda node: {"links": [], "refused": dict.fromkeys(NODES, why)}))
    assert said and all("Correct the wrong clock" in one for one in said)


def with_states(*states: tuple[int, str], **of_n3: Any) -> ClusterFacts:
    """Each tracker has applied an entry, and has a state hash that repeats one digit."""

    def change(node: str) -> dict[str, Any]:
        applied, digit = states[NODES.index(node)]
        return {"applied": applied, "state_hash": digit * 64, **(of_n3 if node == "n3" else {})}

    return facts(change)


@pytest.mark.parametrize(
    ("given", "suspects", "remedy"),
    [
        (with_states((9, "a"), (9, "a"), (9, "b")), ["n3"], "remove-node n3'"),
        (with_states((9, "b"), (9, "a"), (9, "a")), ["n1"], "remove-node n1'"),
        (with_states((9, "a"), (9, "a"), (9, "b"), software="0.8.0"), ["n3"], "remove-node n3'"),
        (with_states((9, "a"), (9, "b"), (9, "c")), ["n1", "n2", "n3"], "recover DIR"),
        (with_states((9, "a"), (8, "b"), (8, "c")), ["n2", "n3"], "recover DIR"),
    ],
)
def test_unequal_hashes_at_one_entry_are_a_problem(
    given: ClusterFacts, suspects: list[str], remedy: str
) -> None:
    """Broken: trackers give different answers, and both commands exit with 0."""
    (found,) = (one for one in complaints(given) if one.severity is Severity.PROBLEM)
    assert found.check == "state" and remedy in str(found)
    degraded = to_json(given.reports)["degraded"]
    assert [*degraded] == suspects
    assert all(f"{node} has " in found.found and remedy in why for node, why in degraded.items())


@pytest.mark.parametrize(
    "given",
    [
        with_states((9, "a"), (8, "b"), (7, "c")),
        with_states((9, "a"), (9, "a"), (8, "b"), software="0.8.0", cluster_version=NEWEST - 1),
        with_states((9, "a"), (9, "a"), (9, "a"), software=None, state_hash=b"\xaa" * 32),
        with_states((9, "a"), (9, "a"), (9, "b"), cluster="another"),
    ],
)
def test_hashes_that_cannot_be_compared_or_are_equal_are_no_problem(given: ClusterFacts) -> None:
    assert "state" not in [one.check for one in complaints(given)]
    assert to_json(given.reports)["degraded"] == {}
