"""Which host lacks which version, and why."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterable
from typing import Any

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.config import MachineLimits, WireLimits
from tracker_raft.fleet.monitoring.hosts import (
    AGENTS_SHOWN,
    PLACEMENTS_SHOWN,
    SLICES,
    HostCounts,
    PlacedHosts,
)
from tracker_raft.fleet.monitoring.rollout_row import HOSTS_SHOWN, SLICE
from tracker_raft.fleet.protocol.agents import FetchState
from tracker_raft.versions import RAISE_VERSION

LEASE_MS = 3_000
LONG = "\u00e9" * 60
Reports = Iterable[tuple[Any, ...]]


def counts(status: str = "", **more: int) -> HostCounts:
    """Of a cluster with one rollout in this status, or with none."""
    found = HostCounts(**more)
    found.rollouts.update({status: 1} if status else {})
    return found


class Hosts:
    """A state, and what is shown of it."""

    def __init__(self) -> None:
        self.driver = Driver(MachineLimits(agent_gone_ms=10_000))
        self.driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": 3})
        self.now_s = 1_000.0
        self.shown = PlacedHosts(
            lambda: self.driver.machine,
            lambda: self.driver.machine.time_ms,
            clock=lambda: self.now_s,
        )

    def agent(self, peer: str, labels: str = "", reports: Reports = (), **more: Any) -> None:
        fields = {"host": f"host-{peer}", "labels": labels, "lease_ms": LEASE_MS, **more}
        self.driver.ok({"op": "report_agent", "peer": peer, "reports": (*reports,), **fields})

    def place(self, name: str, on: str = "", copies: int = 0) -> None:
        self.driver.ok({"op": "place", "name": name, "on": on, "copies": copies})

    def update(self) -> PlacedHosts:
        asyncio.run(self.shown.update())
        return self.shown


@pytest.fixture
def hosts() -> Hosts:
    """Version 1 of ``m`` with the content ``one``."""
    hosts = Hosts()
    hosts.driver.ok(publish("m", "one"))
    return hosts


def test_the_answer_to_who_lacks_it_and_why(hosts: Hosts) -> None:
    """Broken: a release hangs, and one has to log in on each host to find out where."""
    hosts.agent("gone")
    hosts.driver.tick(LEASE_MS - 1)
    hosts.agent("has")
    hosts.driver.ok(join("has", "one", complete=True, lease_ms=LEASE_MS))
    hosts.agent("fetches", reports=[(content("one"), FetchState.FETCHING, 50, 1_000_000, "")])
    hosts.agent("failed", reports=[(content("one"), FetchState.FAILED, 10, 0, "no room")])
    hosts.agent("waits")
    hosts.place("m")
    hosts.driver.tick(LEASE_MS + 1)
    (row,) = hosts.update().placements
    states = ("has", "fetching", "waiting", "failed", "gone", "unassigned", "complete")
    assert [row[state] for state in states] == [1, 1, 1, 1, 1, 0, False]
    assert (row["name"], row["version"], row["percent"]) == ("m", 1, (100 + 50 + 10) // 4)
    assert row["rate_bytes_s"] == 1_000_000
    assert [(one["peer"], one["message"]) for one in row["hosts"]] == [
        ("failed", "no room"),
        ("gone", ""),
        ("waits", ""),
        ("fetches", ""),
        ("has", ""),
    ]
    assert hosts.shown.counts == counts("failed", live=4, gone=1, failing=1, incomplete=1)
    assert [one["peer"] for one in hosts.shown.agents][:2] == ["gone", "failed"]


def test_a_rollout_that_hangs_is_known_by_its_age(hosts: Hosts) -> None:
    """Broken: nobody is told of a release that never ends, or everybody of each one that is under
    way."""
    hosts.agent("a")
    hosts.driver.ok(join("a", "one", complete=True, lease_ms=LEASE_MS))
    hosts.place("m")
    assert hosts.update().counts == HostCounts(live=1, complete=1)
    hosts.driver.ok(publish("m", "two", replace=True))
    hosts.update()
    hosts.now_s += 60
    hosts.driver.ok(publish("m", "three", replace=True))
    assert hosts.update().counts == counts("running", live=1, incomplete=1, incomplete_ms=60_000)
    hosts.driver.ok(join("a", "three", complete=True, lease_ms=LEASE_MS))
    assert hosts.update().counts == HostCounts(live=1, complete=1)
    hosts.driver.ok(publish("m", "four", replace=True))
    assert hosts.update().counts == counts("running", live=1, incomplete=1)


@pytest.mark.parametrize("obstacle", ["no agent matches", "copies without an agent", "no name"])
def test_what_cannot_be_complete_is_not(hosts: Hosts, obstacle: str) -> None:
    """Broken: a placement is green that no host, or too few, can have."""
    hosts.agent("a")
    hosts.driver.ok(join("a", "one", complete=True, lease_ms=LEASE_MS))
    match obstacle:
        case "no agent matches":
            hosts.place("m", "gpu=h200")
        case "copies without an agent":
            hosts.place("m", copies=2)
        case _:
            hosts.place("m")
            assert hosts.update().placements[0]["complete"]
            hosts.driver.ok({"op": "remove", "name": "m"})
    (row,) = hosts.update().placements
    assert (row["complete"], row["status"]) == (False, "blocked")
    assert row["unassigned"] == (obstacle == "copies without an agent")
    assert (row["version"] is None) == (obstacle == "no name")


def test_a_name_that_is_read_at_its_origin(hosts: Hosts) -> None:
    """Broken: the page says that nothing has a name while its hosts fetch it from outside."""
    hosts.agent("a")
    hosts.driver.machine.placements.is_bound = "new".__eq__
    hosts.place("new")
    (row,) = hosts.update().placements
    assert (row["version"], row["bound"], row["waiting"]) == (None, True, 1)


@pytest.mark.full
def test_a_large_cluster_is_examined_in_slices(hosts: Hosts) -> None:
    """Broken: a thousand agents make each update of the page slow, or are never counted."""
    agents, placements = 1_000, 7
    for number in range(agents):
        hosts.agent(f"{number:04}")
    for number in range(placements):
        hosts.driver.ok(publish(f"m{number:02}", "one"))
        hosts.place(f"m{number:02}")
    assert agents * placements > SLICE * SLICES
    assert hosts.update().counts is None
    hosts.driver.ok({"op": "unplace", "name": f"m{placements - 1:02}", "on": ""})
    running = {"halted": 0, "blocked": 0, "failed": 0, "running": placements - 1}
    expected = HostCounts(live=agents, incomplete=placements - 1, rollouts=running)
    assert hosts.update().counts == expected


def test_long_names_do_not_make_the_document_too_large(hosts: Hosts) -> None:
    """Broken: some agents blind the page and ``top``, whose messages are limited."""
    labels = ",".join(f"{chr(97 + number)}{'k' * 60}={'v' * 120}" for number in range(15))
    report = (content("one"), FetchState.FAILED, 0, 0, LONG)
    for number in range(2 * AGENTS_SHOWN):
        hosts.agent(f"{number:03}{LONG}", labels, [report], host="h" * 250)
    for number in range(2 * PLACEMENTS_SHOWN):
        hosts.driver.ok(publish(f"{number:03}{LONG * 4}", "one"))
        hosts.place(f"{number:03}{LONG * 4}", labels)
    while hosts.update().counts is None:
        pass
    rows, agents = hosts.shown.placements, hosts.shown.agents
    assert len(rows) == PLACEMENTS_SHOWN and 0 < len(agents) < AGENTS_SHOWN
    assert all(0 < len(row["hosts"]) < HOSTS_SHOWN for row in rows)
    assert len(json.dumps([rows, agents])) < WireLimits().client_frame_bytes_max // 4
