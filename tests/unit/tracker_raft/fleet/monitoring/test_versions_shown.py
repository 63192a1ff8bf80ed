"""What the page and ``top`` show of the versions that hosts run, from cluster version 6 on."""

from __future__ import annotations

import asyncio
from collections import deque
from dataclasses import asdict

import pytest
from machine_driver import Driver, content, publish

from tracker_raft.cli.top import frame
from tracker_raft.fleet.machine.rollouts.events import EVENTS_MAX, Happened, RolloutEvent
from tracker_raft.fleet.monitoring.hosts import PLACEMENTS_SHOWN, PlacedHosts
from tracker_raft.fleet.monitoring.rollout_events import RolloutEvents
from tracker_raft.fleet.monitoring.summary import describe, judge_fleet
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.records import FileRecord
from tracker_raft.versions import RAISE_VERSION

NAME, WHY, LEASE_MS = "m@stable", "exit status 1", 30_000


class Fleet:
    """Hosts a, b and c run v1 of ``m@stable``, and switch one at a time."""

    def __init__(self):
        self.driver = Driver()
        for version in range(2, 7):
            self.driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": version})
        self.shown = PlacedHosts(lambda: self.driver.machine, lambda: self.driver.machine.time_ms)
        self.live = {"a", "b", "c"}
        self.wait(0)
        self.release(1)
        self.do("place", name=NAME, at_once=1)
        for host in "abc":
            self.switch(host)

    def do(self, op, **fields):
        return self.driver.ok({"op": op, **fields})

    def wait(self, seconds):
        """Let time pass, in which the ``live`` hosts renew their leases."""
        for step in range(seconds // 10 + 1):
            self.driver.tick(self.driver.machine.time_ms + (10_000 if step else 0))
            for host in sorted(self.live):
                self.do("register_agent", peer=host, host=host, lease_ms=LEASE_MS, run=1)

    def release(self, version):
        self.driver.ok(publish("m", f"v{version}", replace=True))
        self.tag(version)

    def tag(self, version):
        self.do("tag", name="m", tag="stable", version=version)
        self.version = version

    def report(self, host, step, runs=1, **more):
        target = {"name": NAME, "version": self.version, "content": content(f"v{self.version}")}
        self.do("report_switch", peer=host, run=1, **target, step=step, runs=runs, **more)

    def switch(self, host):
        self.report(host, "ask", runs=self.version - 1)
        self.report(host, "done", runs=self.version)
        record = FileRecord.from_wire(self.driver.query(Lookup(NAME))["files"][0])
        revision = self.driver.machine.placements.copies.holders.require(host).revision
        ready = ready_mark(NAME, record)
        self.do("report_copies", peer=host, revision=revision, held=(record.content,), ready=ready)

    def fail(self, host):
        self.report(host, "ask")
        self.report(host, "failed", message=WHY, down=True)

    def stats(self, sees=None):
        asyncio.run(self.shown.update())
        seen = self.shown.seen_by(sees)
        counts = asdict(seen.counts)
        fleet = describe(counts, seen.placements, seen.agents)
        verdict, warnings = judge_fleet(fleet, has_leader=True)
        return {
            "cluster": "c",
            "node": "n1",
            "fleet_only": True,
            **seen._asdict(),
            "hosts": counts,
            "verdict": verdict._asdict(),
            "warnings": [one._asdict() for one in warnings],
        }

    def headline(self):
        verdict = self.stats()["verdict"]
        return verdict["severity"], verdict["text"]

    def top(self):
        return [line.text for line in frame(self.stats(), None, 200, 40)]


@pytest.fixture
def fleet():
    return Fleet()


def test_top_shows_what_hosts_run_and_how_long_one_has_been_switching(fleet):
    fleet.release(2)
    fleet.switch("a")
    fleet.report("b", "ask")
    fleet.wait(20)
    lines = fleet.top()
    assert "1 of 3 hosts is ready. b has been switching for 20s." in lines
    assert "m@stable: last good v1; v1 on b, c; v2 on a" in lines


def test_a_halt_names_the_host_that_is_down_and_the_cure(fleet):
    fleet.release(2)
    fleet.fail("a")
    stats = fleet.stats()
    assert fleet.headline() == ("problem", "Rollout of m@stable v2 is halted")
    assert "'p2p-cluster rollout m@stable --undo --version 2'" in stats["verdict"]["advice"]
    assert "m@stable: last good v1; down: a; v1 on b, c" in fleet.top()
    assert stats["hosts"]["down"] == 1


def test_a_host_that_is_down_and_gone_blocks_the_next_version(fleet):
    """Broken: the page says "Rolling out" for ever."""
    fleet.release(2)
    fleet.fail("a")
    fleet.live.remove("a")
    fleet.release(3)
    fleet.wait(600)
    stats = fleet.stats()
    assert fleet.headline() == ("problem", "Rollout of m@stable v3 is blocked")
    assert "'p2p-cluster rollout m@stable --skip a --wait'" in stats["verdict"]["advice"]
    assert stats["hosts"]["rollouts"] == {"halted": 0, "blocked": 1, "failed": 0, "running": 0}


def test_a_failure_on_the_last_good_version_is_a_warning(fleet):
    fleet.release(2)
    fleet.fail("a")
    fleet.tag(1)
    fleet.report("a", "ask", down=True)
    fleet.report("a", "failed", message=WHY, down=True)
    assert fleet.headline() == ("warning", "Rollout of m@stable v1 failed on a")
    switches = fleet.stats()["hosts"]["switches"]
    assert (switches["failed"], switches["retrying"]) == (0, 1)


def test_a_skipped_host_does_not_keep_a_rollout_incomplete(fleet):
    fleet.release(2)
    fleet.fail("a")
    fleet.do("skip_host", name=NAME, host="a")
    for host in "bc":
        fleet.switch(host)
    counts = fleet.stats()["hosts"]
    assert (counts["incomplete"], counts["down"], counts["failing"]) == (0, 0, 0)
    assert fleet.headline() == ("warning", "Host a is skipped")
    assert "m@stable: last good v2; down: a; skipped: a; v2 on b, c" in fleet.top()


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_host_that_was_drained_and_stopped_is_no_alarm(fleet, has_failed):
    if has_failed:
        fleet.release(2)
        fleet.fail("a")
        fleet.tag(1)
        fleet.report("a", "ask", down=True)
        fleet.report("a", "failed", message=WHY, down=True)
    fleet.do("drain", host="a")
    fleet.live.remove("a")
    fleet.wait(60)
    assert fleet.headline() == ("ok", "All 2 hosts are up to date")
    counts = fleet.stats()["hosts"]
    assert (counts["gone"], counts["left"], counts["down"]) == (0, 1, 0)
    assert not any(counts["switches"].values())
    assert not any("gone" in line for line in fleet.top())


def test_a_preheat_is_shown_as_one(fleet):
    fleet.driver.ok(publish("next", "next"))
    fleet.do("preheat", name="next")
    assert fleet.headline() == ("ok", "Preheating next v1")
    assert any(line.startswith("next v1 (preheat)") for line in fleet.top())


def test_hidden_names_count_nowhere_and_displace_nothing(fleet):
    for number in range(PLACEMENTS_SHOWN):
        fleet.driver.ok(publish(f"closed/{number}", "other"))
        fleet.do("place", name=f"closed/{number}")
    stats = fleet.stats(sees=lambda name: not name.startswith("closed/"))
    assert [one["name"] for one in stats["placements"]] == [NAME]
    assert (stats["hosts"]["incomplete"], stats["hosts"]["rollouts"]["running"]) == (0, 0)


def test_a_thousand_switches_do_not_displace_a_halt():
    events, kept = deque(maxlen=EVENTS_MAX), RolloutEvents()
    events.append(RolloutEvent(1, Happened.HALTED, NAME, 2, "a", WHY))
    for number in range(1000):
        events.append(RolloutEvent(2, Happened.SWITCHED, "other", 7, f"h{number}"))
        kept.look(events)
    first, *_, last = rows = kept.rows(now_ms=5)
    assert first["text"] == "h999 switched to other v7"
    assert (last["text"], last["ago_ms"]) == (f"a halted the rollout of m@stable v2: {WHY}", 4)
    assert len({row["text"] for row in rows}) == len(rows)
    assert kept.rows(5, sees=NAME.__eq__) == [last]


def test_an_election_makes_no_rollout_event_younger():
    """Broken: the page lists a switch after the leader's death, although it came before."""
    kept, event = RolloutEvents(), RolloutEvent(1000, Happened.HALTED, NAME, 2, "a", WHY)
    kept.look([event], lag_ms=500)
    assert [kept.rows(1100, lag_ms=lag)[0]["ago_ms"] for lag in (0, 500, 3500)] == [100, 100, 3100]


def test_an_event_that_was_replayed_after_idle_hours_goes_on_ageing():
    kept, event = RolloutEvents(), RolloutEvent(1000, Happened.HALTED, NAME, 2, "a", WHY)
    kept.look([event], lag_ms=9000)
    kept.look([event], lag_ms=500)  # the next entry brings the idle time into logical time
    assert kept.rows(9500, lag_ms=2500)[0]["ago_ms"] == 10_500
