"""A host that releases overtake keeps finishing versions, and keeps its way back."""

import logging
from types import SimpleNamespace

import pytest
from fleet.switched_server import HAS, Server
from in_memory import tmp_path as tmp_path
from virtual_runner import Pending

from peer.fleet.agent.reconciler import SOURCELESS_S
from peer.fleet.store.store import ContentStore
from peer.following.version_choice import Course, Seen, next_course
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import LocalError, NotTrusted
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.rollouts import ReportSwitch
from tracker_raft.fleet.protocol.turns import SwitchState, TurnStep

LAGS = Course(3, is_lagging=True)


@pytest.mark.parametrize(
    ("before", "seen", "after"),
    [
        (None, Seen(3), Course(3)),
        (Course(2), Seen(3), LAGS),
        (Course(2), Seen(3, has_begun=True), Course(3)),
        (LAGS, Seen(3), LAGS),
        (LAGS, Seen(3, has_begun=True), Course(3)),
        (LAGS, Seen(9, floor=2), LAGS),
        (LAGS, Seen(9, floor=3), Course(9)),
        (LAGS, Seen(2), Course(2)),
        (LAGS, Seen(9, has_begun=True), Course(9, is_lagging=True)),
        (LAGS, Seen(9, is_hopeless=True), Course(9, is_lagging=True)),
        (LAGS, Seen(9, is_newest_here=True), Course(9, is_lagging=True)),
    ],
)
def test_the_next_course(before, seen, after):
    assert next_course(before, seen) == after


class Slow(Server):
    """A host that runs v1. While it ``is_slow``, its fetches end only when the test says so."""

    def __init__(self, top, command="reload", at_once=None, **more):
        self.is_slow, self.parked, self.distrusted, self.contents = False, [], set(), {}
        super().__init__(top.resolve(), **more)
        self.command, self.at_once = command, at_once
        once = self.runner.once
        self.runner.once = lambda name, work: self._park(name, work) or once(name, work)
        self.push(1)
        self.is_slow = True

    def _park(self, name, work):
        if not (self.is_slow and name == "agent-fetch"):
            return None
        self.parked.append(Pending(name, work))
        return self.parked[-1]

    def fetch(self, fetch, into, needs_pieces):
        if fetch.cancel.is_set():
            raise Cancelled("cancelled")
        return super().fetch(fetch, into, needs_pieces)

    def verify(self, record, reference, *, earlier=False):
        if record.version in self.distrusted:
            raise NotTrusted("signed by an unknown key")

    def push(self, *versions, **more):
        for version in versions:
            self.contents[version] = self.release(f"v{version}", at_once=self.at_once, **more)

    def finish_fetches(self):
        self.runner.pending += self.parked
        self.parked = []
        self.wait(2)

    def versions(self, contents):
        return {version for version, content in self.contents.items() if content in contents}

    def fetching(self):
        running = self.core.fetches.running()
        return self.versions({one.content for one in running if not one.cancel.is_set()})

    def linked(self):
        return self.paths.record("m").version


@pytest.fixture(params=[("reload", None), ("reload", 1), (None, 1), (None, None)], ids=str)
def host(tmp_path, request):
    return Slow(tmp_path, *request.param)


@pytest.mark.full
def test_a_single_correction_takes_effect_at_once(host):
    host.push(2, 3)
    assert host.fetching() == {3}
    host.finish_fetches()
    assert (host.linked(), host.row()) == (3, HAS)


@pytest.mark.full
def test_a_lagging_host_finishes_versions_and_is_ready_only_with_the_newest(host):
    host.push(2, 3, 4, 5)
    host.finish_fetches()
    assert (host.linked(), host.fetching()) == (3, {5})
    host.push(6)
    assert (host.row()[0] != "has", host.trackers.rollout("m").hosts[0].runs) == (True, 3)
    host.finish_fetches()
    assert (host.linked(), host.fetching()) == (5, {6})
    assert host.versions(host.protected()) == ({5} if host.command else {1, 5})
    host.finish_fetches()
    assert (host.linked(), host.row(), host.versions(host.protected())) == (6, HAS, {6})
    assert host.loaded == ([1, 3, 5, 6] if host.command else [])


@pytest.mark.full
def test_a_correction_after_a_burst_takes_effect_at_once(host):
    host.push(2, 3, 4)
    host.finish_fetches()
    host.finish_fetches()
    host.push(5, 6)
    assert (host.linked(), host.fetching()) == (4, {6})


def test_a_rollback_ends_the_lag_although_the_host_never_sees_it(host):
    host.push(2, 3, 4)
    host.trackers.remove("m@v4")
    host.trackers.remove("m@v3")
    host.trackers.remove("m@v2")
    host.push(5)
    host.finish_fetches()
    host.finish_fetches()
    assert (host.linked(), 3 in host.loaded) == (5, False)
    assert 3 not in host.versions({one.content for one in host.store.contents()})


def test_a_version_whose_fetch_fails_is_given_up(host):
    host.push(2)
    host.push(3, has_source=False)
    host.push(4)
    host.finish_fetches()
    assert (host.linked(), host.fetching()) == (1, {4})


def test_a_version_without_a_source_is_given_up(host):
    host.push(2, 3, 4)
    assert host.fetching() == {3}
    host.wait(int(SOURCELESS_S))
    assert host.fetching() == {3}, "it may be waiting for a busy source"
    for fetch in host.core.fetches.running():
        fetch.began(SimpleNamespace(rereads=False, expects_data=False, silent_s=SOURCELESS_S))
    host.wait(2)
    assert host.fetching() == {4}


def test_a_version_whose_signer_is_no_longer_trusted_is_given_up(host):
    host.push(2, 3, 4)
    host.distrusted.add(3)
    host.wait(2)
    assert host.fetching() == {4}


@pytest.mark.parametrize("command", ["reload", None])
def test_a_host_says_whether_it_has_a_command(tmp_path, command):
    host = Slow(tmp_path, command, 1)
    reports = [one for one in host.trackers.operations if isinstance(one, ReportSwitch)]
    assert {one.no_command for one in reports} == {command is None}


@pytest.fixture
def queued(tmp_path):
    """A host that fetches at once, while another one has the only turn."""
    host = Slow(tmp_path, at_once=1)
    host.push(2)
    assert host.other_host(TurnStep.ASK, 2, host.contents[2]).granted
    host.is_slow = False
    host.finish_fetches()
    return host


@pytest.mark.full
def test_a_queued_host_keeps_its_place_and_loads_the_newest_version(queued):
    queued.push(3)
    sent = len(queued.turns_sent())
    queued.push(4, 5, 6)
    assert set(queued.turns_sent()[sent:]) == {TurnStep.ASK}
    assert queued.trackers.rollout("m").hosts[0].switch is SwitchState.QUEUED
    queued.other_host(TurnStep.DONE, 2, queued.contents[2])
    queued.wait(3)
    assert queued.loaded == [1, 6]


@pytest.mark.full
def test_a_queued_host_loads_its_version_if_it_cannot_fetch_the_newest(queued):
    queued.push(3)
    queued.push(4, has_source=False)
    assert queued.trackers.rollout("m").hosts[0].state.value != "failed"
    queued.other_host(TurnStep.DONE, 2, queued.contents[2])
    queued.wait(3)
    assert queued.loaded == [1, 3]


def test_a_version_that_has_halted_elsewhere_is_never_loaded(tmp_path):
    host = Slow(tmp_path, at_once=1)
    host.push(2, 3)
    assert host.other_host(TurnStep.ASK, 3, host.contents[3]).granted
    host.other_host(TurnStep.FAILED, 3, host.contents[3])
    host.push(4)
    host.finish_fetches()
    assert (host.loaded, host.fetching()) == ([1], {4})


@pytest.mark.full
def test_a_slow_load_is_followed_by_the_newest_version(tmp_path):
    host = Slow(tmp_path)
    host.is_slow = False
    host.during.append(lambda: host.push(3, 4, 5, 6))
    host.push(2)
    host.wait(3)
    assert host.loaded == [1, 2, 6]


# -- the way back ----------------------------------------------------------------------------------


@pytest.fixture
def ahead(host):
    """It runs v2, which is not good because another host lacks it. Its store has room for two."""
    host.is_slow, host.store.limit_bytes = False, 250
    AgentClient(host.trackers).report_agent("q", host="q", lease_s=600, run=1)
    SwarmClient(host.trackers).join(
        "q", "127.0.0.1:2", host.contents[1], complete=True, lease_s=600
    )
    revision = AgentClient(host.trackers).held_copies("q").revision
    AgentClient(host.trackers).report_copies("q", revision, [host.contents[1]], [], 0, b"")
    host.push(2)
    assert (host.linked(), host.trackers.rollout("m").last_good) == (2, 1)
    return host


def stored(host):
    return host.versions(host.store.snapshot().stored)


@pytest.mark.full
def test_another_name_does_not_evict_the_last_good_version(ahead):
    ahead.place("data", "data")
    ahead.wait(30)
    assert stored(ahead) == {1, 2}
    assert "no room" in ahead.trackers.rollout("data").hosts[0].message


def test_the_last_good_version_stays_after_a_restart_without_trackers(ahead):
    ahead.trackers.away = True
    ahead.start()
    ahead.wait(10)
    with pytest.raises(LocalError, match="everything else was removed"):
        raise ContentStore(ahead.store.directory, disk=ahead.disk).collect(0).excess
    assert stored(ahead) == {1, 2}


@pytest.mark.parametrize(("limit_bytes", "left"), [(250, {2, 3}), (350, {1, 2, 3})])
def test_the_last_good_version_gives_way_only_to_a_fix_that_needs_its_room(
    ahead, caplog, limit_bytes, left
):
    caplog.set_level(logging.INFO)
    ahead.store.limit_bytes = limit_bytes
    ahead.push(3)
    assert (ahead.linked(), stored(ahead)) == (3, left)
    is_last_good = not ahead.command  # else every server has loaded v2, which is good then
    assert ("removed the last good version" in caplog.text) == (is_last_good and 1 not in left)


def test_the_last_good_version_stays_if_the_fix_would_not_fit_anyway(ahead):
    ahead.store.limit_bytes = 150
    ahead.push(3)
    assert (ahead.linked(), stored(ahead)) == (2, {1, 2})
