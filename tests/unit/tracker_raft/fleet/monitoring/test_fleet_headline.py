"""The headline for real states of a fleet."""

from __future__ import annotations

import asyncio
from dataclasses import asdict
from typing import Any

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.admin.monitoring.verdict import judge
from tracker_raft.config import MachineLimits
from tracker_raft.fleet.monitoring.hosts import PLACEMENTS_SHOWN, PlacedHosts
from tracker_raft.fleet.monitoring.rollout_row import HOSTS_SHOWN
from tracker_raft.fleet.monitoring.summary import describe
from tracker_raft.versions import RAISE_VERSION

LEASE_MS, FORGOTTEN_MS = 3_000, 10_000
TRACKERS = ["n1", "n2", "n3"]
WHY = "exit status 1: shape mismatch"


class Fleet:
    """A state with version 1 of ``m``, and what is shown of it."""

    def __init__(self) -> None:
        self.driver = Driver(MachineLimits(agent_gone_ms=FORGOTTEN_MS))
        for version in (2, 3, 4, 5):
            self.driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": version})
        self.driver.ok(publish("m", "one"))
        self.shown = PlacedHosts(lambda: self.driver.machine, lambda: self.driver.machine.time_ms)

    def agents(self, *peers: str, op: str = "register_agent", **more: Any) -> None:
        for peer in peers:
            self.driver.ok({"op": op, "peer": peer, "host": peer, "lease_ms": LEASE_MS, **more})

    def ready(self, peer: str, **more: Any) -> None:
        """An agent that takes no turns, and has the version."""
        self.agents(peer, op="report_agent", **more)
        self.driver.ok(join(peer, "one", complete=True, lease_ms=LEASE_MS))

    def place(self, name: str = "m", **more: Any) -> None:
        self.driver.ok({"op": "place", "name": name, **more})

    def turn(self, peer: str, step: str, message: str = "", name: str = "m") -> None:
        version = {"name": name, "version": 1, "content": content("one")}
        self.driver.ok(
            {"op": "turn", "peer": peer, "run": 1, **version, "step": step, "message": message}
        )

    def says(self, silent: tuple[str, ...] = (), leader: str | None = "n1") -> list[str]:
        """Severity, headline, advice, and each warning."""
        shown = self.shown
        asyncio.run(shown.update())
        fleet = describe(asdict(shown.counts), shown.placements, shown.agents)
        headline, warnings = judge(TRACKERS, silent, leader, [], 0, fleet)
        return [*headline, *(one.text for one in warnings)]


@pytest.fixture
def fleet() -> Fleet:
    return Fleet()


@pytest.fixture
def paced(fleet: Fleet) -> Fleet:
    """``a`` is ready, ``b`` switches, ``c`` is queued."""
    fleet.ready("a")
    fleet.agents("b", "c")
    fleet.place(at_once=1)
    fleet.turn("b", "ask")
    fleet.turn("c", "ask")
    return fleet


def test_a_calm_fleet_says_so(fleet: Fleet) -> None:
    """Broken: the headline is about the trackers, or about hosts that the cluster does not have."""
    assert fleet.says()[:2] == ["ok", "All 3 trackers are healthy"]
    fleet.ready("a")
    assert fleet.says()[:2] == ["ok", "The host is online"]
    fleet.ready("b")
    fleet.place()
    severity, text, advice = fleet.says()
    assert (severity, text) == ("ok", "All 2 hosts are up to date")
    assert advice.startswith("All 3 trackers are healthy.")


def test_a_running_rollout_names_the_host_that_switches(paced: Fleet) -> None:
    assert paced.says() == ["ok", "Rolling out m v1", "1 of 3 hosts is ready. b is switching."]
    (row,) = paced.shown.placements
    assert (row["switching"], row["queued"], row["at_once"]) == (1, 1, 1)
    assert paced.shown.counts.switches == {"queued": 1, "switching": 1, "failed": 0, "retrying": 0}


def test_a_rollout_does_not_hide_a_lost_tracker(paced: Fleet) -> None:
    """Broken: the page is green during a rollout, while the next failure stops all writes."""
    severity, text, _, warning = paced.says(silent=("n2",))
    assert (severity, text) == ("warning", "Rolling out m v1")
    assert warning.startswith("Tracker n2 does not answer.")


def test_only_a_lost_majority_outranks_a_halt(paced: Fleet) -> None:
    """Broken: "All 3 trackers are healthy" while a release has stopped."""
    paced.turn("b", "returning", WHY)
    cause = f"b failed to switch to m v1: {WHY}"
    for silent in ((), ("n2",)):
        severity, text, advice, warning, *_ = paced.says(silent)
        assert (severity, text, warning) == ("problem", "Rollout of m v1 is halted", cause)
        assert advice.endswith("Push a version that works.")
    _, text, _, warning = paced.says(("n2", "n3"), leader=None)
    assert (text, warning) == ("The trackers have no leader", cause)


def test_the_hosts_of_a_halted_rollout_count_as_copies(paced: Fleet) -> None:
    paced.turn("b", "failed", WHY)
    paced.says()
    (row,) = paced.shown.placements
    assert (row["has"], row["stored"]) == (1, 3)


def test_a_halt_outlives_its_host_until_a_retry(paced: Fleet) -> None:
    """Broken: the page turns green when the host that the version has killed is forgotten."""
    paced.turn("b", "failed", WHY)
    for time_ms in (LEASE_MS + 1, 2 * FORGOTTEN_MS):
        paced.driver.tick(time_ms)
        paced.ready("a")
        _, text, _, warning, *_ = paced.says()
        assert text == "Rollout of m v1 is halted" and warning.endswith(WHY)
    assert (paced.shown.counts.gone, paced.shown.counts.rollouts["halted"]) == (0, 1)
    paced.driver.ok({"op": "retry_rollout", "name": "m"})
    assert paced.says()[:2] == ["ok", "The host is up to date"]


def test_a_failure_without_a_pace_halts_nothing(fleet: Fleet) -> None:
    fleet.agents("a", "b", "c")
    fleet.place()
    fleet.turn("b", "failed", WHY)
    assert fleet.says()[:2] == ["problem", "Rollout of m v1 failed on b"]
    fleet.turn("c", "failed", WHY)
    assert fleet.says()[1] == "Rollout of m v1 failed on 2 hosts"


def test_a_failed_fetch_needs_no_retry(fleet: Fleet) -> None:
    fleet.agents("a", reports=((content("one"), "failed", 0, 0, "no room"),))
    fleet.place()
    severity, text, advice, warning = fleet.says()
    assert (severity, text) == ("warning", "Rollout of m v1 failed on a")
    assert "--retry" not in advice and warning == "a cannot fetch m v1: no room"


def test_a_name_in_two_placements_is_one_rollout(paced: Fleet) -> None:
    paced.agents("d", labels="gpu=h200")
    paced.place(on="gpu=h200", at_once=1)
    paced.turn("b", "failed", WHY)
    _, text, _, _ = paced.says()
    assert text == "Rollout of m v1 is halted"
    (row,) = paced.shown.placements
    assert (row["on"], row["at_once"], len(row["hosts"])) == ("", 1, 4)


def test_the_halt_and_its_host_are_shown_among_many(fleet: Fleet) -> None:
    """Broken: names and hosts that sort earlier push the one that matters out of the lists."""
    fleet.agents(*(f"a{number}" for number in range(HOSTS_SHOWN)), "z")
    for number in range(PLACEMENTS_SHOWN):
        fleet.driver.ok(publish(f"a{number}", "one"))
        fleet.place(f"a{number}")
    fleet.place(at_once=1)
    assert fleet.says()[1] == f"{PLACEMENTS_SHOWN + 1} rollouts are running"
    fleet.turn("z", "failed", WHY)
    assert fleet.says()[1] == "Rollout of m v1 is halted"
    assert fleet.shown.placements[0]["hosts"][0]["host"] == "z"


def test_a_fleet_that_lacks_something_is_not_up_to_date(fleet: Fleet) -> None:
    fleet.ready("a")
    fleet.place("m@stable", ahead=True)
    assert fleet.says()[:2] == ["ok", "m@stable is waiting for a version"]
    fleet.place(on="gpu=h200")
    assert fleet.says()[:2] == ["warning", "m v1 is waiting for hosts"]
    fleet.driver.tick(LEASE_MS + 1)
    assert fleet.says()[:2] == ["warning", "Host a is gone"]
