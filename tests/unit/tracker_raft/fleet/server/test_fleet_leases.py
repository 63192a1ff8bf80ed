"""Heartbeats of a large fleet cost the log little, and no lease ends through a tracker's fault."""

import asyncio
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.errors import Busy, NoLeader
from tracker_raft.fleet.protocol.agents import ReadAgents
from tracker_raft.fleet.protocol.placements import ReadRollout
from tracker_raft.fleet.server import progress
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.node.tracker import TrackerServices
from tracker_raft.protocol.entries import unpack_operation
from tracker_raft.protocol.operation import Level
from tracker_raft.server import outage
from tracker_raft.server.requests import OVERLOAD
from tracker_raft.server.server import Server
from tracker_raft.support.boundary import Boundary
from tracker_raft.versions import NEWEST


class Connection:
    owner, actor, tls_context, is_near, is_closed, joined = "10.0.0.1", None, None, True, False, 0
    has_founding = True

    def __init__(self, session):
        self.proven = {session: None}

    def do(self, job):
        job()


class Tracker:
    """A server whose replica applies each operation at once, in virtual time."""

    leader, leads, error, term = "n1", True, None, 1

    def __init__(self, hosts):
        self.driver, self.now_s, self.logged = Driver(), 0.0, Counter()
        self.driver.raw(0, 0, 0, {"op": "raise_version", "version": NEWEST})
        self.machine, self.peers = self.driver.machine, [f"h{n:04}" for n in range(hosts)]
        self.driver.ok(publish("m", "one"))
        self.sessions, self.seq = {peer: self.driver.open() for peer in self.peers}, 0
        for peer in self.peers:
            self.driver.ok({"op": "report_agent", "peer": peer, "host": peer})
        self.admission = SimpleNamespace(under_way=0)
        self.start()

    def start(self):
        async def make():
            asyncio.get_running_loop().time = lambda: self.now_s
            at = Address("127.0.0.1", 1)
            config = NodeConfig("n1", Path("n1"), (Member("n1", at),), at, at, at)
            return Server(
                config,
                replica=self,
                trackers=list,
                admin=print,
                services=TrackerServices(),
                boundary=Boundary(),
            )

        self.server = asyncio.run(make())

    def take_requested_step(self):
        pass

    def members_index(self):
        return 0

    def time_ms(self):
        return round(self.now_s * 1000)

    def submit(self, packed, deadline_s, done, *, op, **_):
        self.logged[op] += 1
        (reply,) = self.driver.entry(unpack_operation(packed), at_ms=self.time_ms()).replies
        done(reply, (self.driver.index, 0))

    def read(self, level, seen, deadline_s, done, **_):
        assert level is Level.LINEARIZABLE
        self.machine = self.machine if self.error else self.driver.machine
        done(self.error)

    def ask(self, op, peer, **fields):
        self.seq += 1
        session, replies = self.sessions.get(peer, self.driver.session), []
        numbers = {"session": session, "seq": self.seq, "low": self.seq}
        message = {"op": op, "peer": peer, **numbers, **fields}
        self.server.request(message, 0, lambda one, _: replies.append(one), Connection(session))
        (reply,) = replies
        return reply.get("ok", reply)

    def beat(self, peer, percent=None, state="fetching", label="one", **fields):
        reports = () if percent is None else ((content(label), state, percent, 10**6, ""),)
        return self.ask("report_agent", peer, host=peer, reports=reports, **fields)

    def second(self):
        self.now_s += 1
        self.server.requests.each_second()
        self.driver.entry(at_ms=self.time_ms())

    def rows(self, name="m"):
        hosts = self.driver.query(ReadRollout(name, limit=1000))["hosts"]
        return {one["peer"]: one for one in hosts}

    def live(self):
        agents = self.driver.query(ReadAgents(limit=1000))["agents"]
        return {one["peer"] for one in agents if one["state"] == "live"}


@pytest.fixture
def crowd(monkeypatch):
    """A fleet of 60 hosts with a placed name, and a budget of 5 reports a second."""
    monkeypatch.setattr(progress, "LOGGED_PER_S", 5)
    monkeypatch.setattr(progress, "FEW", 10)
    tracker = Tracker(60)
    tracker.driver.ok({"op": "place", "name": "m"})
    return tracker


def test_a_small_fleet_has_each_report_logged_at_once():
    tracker = Tracker(3)
    tracker.driver.ok({"op": "place", "name": "m"})
    for percent in 10, 20:
        assert "progress_ms" not in tracker.beat("h0001", percent)
        assert tracker.rows()["h0001"]["percent"] == percent


def test_hosts_of_a_large_fleet_take_turns_with_their_progress(crowd):
    for second in range(1, 31):
        assert {crowd.beat(peer, second)["progress_ms"] for peer in crowd.peers} == {12_000}
        crowd.second()
    assert crowd.logged["report_agent"] <= 30 * 5
    assert min(one["percent"] for one in crowd.rows().values()) >= 30 - 12


def test_the_last_hosts_of_a_large_fleet_report_at_once_again(crowd):
    for peer in crowd.peers[2:]:
        crowd.driver.ok(join(peer, "one", complete=True, lease_ms=60_000))
    assert "progress_ms" not in crowd.beat("h0000", 50)
    assert crowd.rows()["h0000"]["percent"] == 50


def test_the_size_of_each_store_arrives_within_the_budget(crowd):
    for _ in range(12):
        for peer in crowd.peers:
            crowd.beat(peer, store_bytes=7)
        crowd.second()
    agents = crowd.driver.query(ReadAgents(limit=100))["agents"]
    assert {one["store_bytes"] for one in agents} == {7}
    assert crowd.logged["report_agent"] == 60


def test_a_failure_is_logged_at_once_and_no_earlier_progress_replaces_it(crowd):
    crowd.beat("h0000", 10)
    crowd.beat("h0000", 0, "failed")
    assert crowd.rows()["h0000"]["state"] == "failed"
    crowd.second()
    assert crowd.rows()["h0000"]["state"] == "failed"


def test_progress_does_not_replace_a_report_that_went_through_another_tracker(crowd):
    crowd.beat("h0000", 10)
    failed = ((content("one"), "failed", 0, 0, "no room"),)
    body = {"op": "report_agent", "peer": "h0000", "host": "h0000", "reports": failed}
    crowd.driver.raw(crowd.sessions["h0000"], crowd.seq + 1, crowd.seq + 1, body)
    crowd.second()
    assert crowd.rows()["h0000"]["state"] == "failed"


def test_a_host_that_owes_a_kept_copy_keeps_its_beat(crowd):
    crowd.driver.ok({"op": "register_agent", "peer": "h0000", "host": "h0000", "run": 1})
    revision = crowd.machine.placements.copies.holders.get("h0000").revision
    room = {"revision": revision, "room_bytes": 10**9}
    crowd.driver.ok({"op": "report_copies", "peer": "h0000", **room})
    crowd.driver.ok({"op": "keep", "name": "m", "copies": 1})
    for percent in range(3):
        assert "progress_ms" not in crowd.beat("h0000", percent)
    assert crowd.logged["report_agent"] == 3


def test_a_heartbeat_renews_the_lease_in_the_swarms_and_says_so():
    tracker = Tracker(2)
    tracker.driver.ok(join("h0000", "one", lease_ms=5000))
    for _ in range(10):
        assert tracker.beat("h0000")["swarm_lease_ms"] == 5000
        tracker.second()
    assert "swarm_lease_ms" not in tracker.beat("h0001")


def test_the_mark_of_drops_changes_only_with_a_drop():
    tracker = Tracker(1)
    marks = [tracker.beat("h0000")["drops"]]
    for version in range(17):
        tracker.driver.ok(publish("m", f"v{version}", replace=True))
        marks.append(tracker.beat("h0000")["drops"])
    assert (len({*marks[:16]}), len({*marks})) == (1, 3)


def test_a_tracker_that_lags_refuses_no_valid_lease():
    tracker = Tracker(0)
    tracker.driver.ok(join("p", "one", lease_ms=60_000))
    tracker.machine, tracker.error = TrackerMachine(), NoLeader("no majority")
    assert tracker.ask("renew", "p")["error"] == "no_leader"
    tracker.error = None
    assert tracker.ask("renew", "p") == {"lease_ms": 60_000}
    assert tracker.ask("renew", "stranger")["error"] == "not_found"


@pytest.mark.parametrize("is_restart", [True, False])
def test_leases_last_for_the_time_that_a_fleet_needs_to_return(monkeypatch, is_restart):
    monkeypatch.setattr(outage, "RETURNS_PER_S", 0.2)
    tracker = Tracker(30)
    tracker.second()
    for _ in range(400):
        for peer in tracker.peers if tracker.now_s % 20 == 1 else ():
            tracker.beat(peer)
        tracker.second()
        if tracker.now_s > 160:
            break
    tracker.driver.ok(join("h0007", "one", lease_ms=60_000))
    if is_restart:
        tracker.start()
    for _ in range(149):
        tracker.second()
    assert len(tracker.live()) == (30 if is_restart else 0)
    assert (tracker.machine.lease_left_ms("h0007") is not None) == is_restart
    tracker.beat("h0001")
    for _ in range(59):
        tracker.second()
    assert tracker.live() == {"h0001"}


@pytest.mark.parametrize(("was_elected", "live"), [(True, 30), (False, 0)])
def test_a_follower_that_takes_over_knows_an_outage_from_its_own_restart(
    monkeypatch, was_elected, live
):
    monkeypatch.setattr(outage, "RETURNS_PER_S", 0.2)
    tracker = Tracker(30)
    tracker.leads = False
    tracker.term += was_elected
    for second in range(149):
        if second == 52:  # as the leader's extension does
            for peer in tracker.peers:
                tracker.beat(peer)
        tracker.leads = second > 60
        tracker.second()
    assert len(tracker.live()) == live


def test_an_overloaded_leader_extends_each_lease_once_until_its_holder_renews_it():
    tracker, live = Tracker(3), {}
    tracker.server.rounds._left_over = OVERLOAD
    tracker.beat("h0002", lease_ms=5_000)
    for second in range(1, 200):
        tracker.second()
        if second == 80:
            tracker.beat("h0001")
        live |= dict.fromkeys(tracker.live(), second)
    assert live == {"h0000": 111, "h0001": 192, "h0002": 4}


@pytest.mark.parametrize(("hosts", "live"), [(3, 0), (4, 4)])
def test_a_log_that_is_behind_extends_only_the_leases_of_a_large_fleet(monkeypatch, hosts, live):
    monkeypatch.setattr("tracker_raft.server.requests.OVERLOAD", 4)
    tracker = Tracker(hosts)
    tracker.admission.under_way = 4
    for _ in range(61):
        tracker.second()
    assert len(tracker.live()) == live


def test_a_lease_ends_on_time_once_an_overload_is_over():
    tracker = Tracker(1)
    for second in range(61):
        tracker.server.rounds._left_over = OVERLOAD if second < 30 else 0
        tracker.second()
    assert not tracker.live()


def test_an_overloaded_tracker_refuses_a_late_request_as_busy_but_takes_a_late_heartbeat():
    tracker = Tracker(1)
    tracker.now_s, tracker.server.rounds._left_over = 11.0, OVERLOAD
    with pytest.raises(Busy, match=f"waited for 11.0 s among those of {OVERLOAD} clients"):
        tracker.ask("leave", "h0000", content=content("one"))
    assert "error" not in tracker.ask("leave", "h0000", content=content("one"), deadline_ms=12_000)
    assert tracker.beat("h0000")["lease_ms"] == 60_000


def test_a_small_fleet_needs_no_more_time():
    tracker = Tracker(20)
    for _ in range(61):
        tracker.second()
    assert not tracker.live()


def test_an_agent_keeps_its_lease_while_its_reports_are_refused():
    tracker = Tracker(1)
    logged = tracker.submit

    def submit(*arguments, own=False, **options):
        if not own:
            raise Busy("too many writes")
        logged(*arguments, **options)

    tracker.submit = submit
    for second in range(200):
        if second % 20 == 0:
            with pytest.raises(Busy):
                tracker.ask("register_agent", "h0000", host="h0000", run=1)
        tracker.second()
    assert tracker.live() == {"h0000"}


def test_one_entry_forgets_a_limited_number_of_agents():
    tracker, counts = Tracker(250), []
    for time_ms in [61_000] * 3 + [4_000_000] * 3:
        tracker.driver.entry(at_ms=time_ms)
        counts.append(tracker.machine.placements.progress.agents)
    assert counts == [250, 250, 250, 150, 50, 0]
