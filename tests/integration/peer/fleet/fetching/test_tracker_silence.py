"""How long the trackers must be silent before a host answers in their place."""

import math
from pathlib import Path

import pytest
from gateways.adapters import Mirror, site_in
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.fetching import resolver
from peer.fetching.resolver import OUTAGE_PATIENCE_S, PATIENCE_S, RESERVE_S, SILENCE_S
from peer.fleet.agent_socket.location import silence_beside
from peer.fleet.fetching import tracker_silence
from peer.fleet.fetching.tracker_silence import UNASKED_MAX_S, UNASKED_MIN_S, TrackerSilence
from peer.transfer.download import request
from peer.transfer.download.options import DownloadOptions
from tracker_raft.errors import NoLeader, NotFound


class Outages:
    """A virtual clock, on which a look-up waits until the trackers are back or its time is over."""

    def __init__(self, site):
        self.site, self.now_s, self.back_s = site, 1000.0, 0.0
        self._lookup = site.trackers.lookup
        site.patch.setattr(site.trackers, "lookup", self.lookup)
        site.patch.setattr(resolver, "PATIENCE_S", PATIENCE_S)
        site.patch.setattr(resolver, "OUTAGE_PATIENCE_S", OUTAGE_PATIENCE_S)
        site.patch.setattr(resolver, "hedged_lookup", lambda _, __, *a, **k: self.lookup(*a, **k))
        for module in (resolver, tracker_silence, request):
            site.patch.setattr(module, "time", self)

    def time(self):
        return self.now_s

    monotonic = time

    def begin(self, seconds=math.inf):
        self.back_s = self.now_s + seconds

    def lookup(self, name, deadline_s=SILENCE_S):
        self.now_s = max(self.now_s, min(self.back_s, self.now_s + deadline_s))
        if self.now_s < self.back_s:
            raise NoLeader("no tracker could serve it")
        return self._lookup(name)

    def job(self, name="m", deadline_s=None, **options):
        """Return the version that a new job gets, and how long it waits."""
        began_s = self.now_s
        limit = DownloadOptions(until_s=deadline_s and began_s + deadline_s)
        with Peer(agent=self.site.socket) as job:
            found = parts_of(job).fetcher.resolver.resolve(
                request.FetchRequest(name, limit, **options)
            )
        return found.record.version, self.now_s - began_s


@pytest.fixture
def site(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        yield site


@pytest.fixture
def outages(site):
    """The host has v1 and no agent, and the name is at v2."""
    with site.start_agent():
        site.publish("m", b"one")
        site.keep("m")
    site.publish("m", b"two")
    return Outages(site)


def test_a_short_silence_gives_the_present_version(outages):
    for _ in range(3):
        outages.begin(SILENCE_S - 1)
        assert outages.job() == (2, SILENCE_S - 1)


def test_only_the_first_job_waits_in_a_long_outage(outages):
    outages.begin()
    assert outages.job() == (1, SILENCE_S)
    for _ in range(3):
        outages.now_s += UNASKED_MAX_S - 1
        assert outages.job() == (1, PATIENCE_S)


def test_a_shorter_deadline_falls_back_in_time_and_begins_the_count(outages):
    outages.begin()
    assert outages.job(offline=True) == (1, 0)
    assert outages.job(deadline_s=1) == (1, 0.5)
    assert outages.job(deadline_s=5) == (1, 5 - RESERVE_S)
    assert outages.job(deadline_s=60) == (1, SILENCE_S - 4.5)


def test_a_request_without_a_cached_resolution_begins_the_count(outages):
    outages.begin()
    with pytest.raises(NoLeader):
        outages.job("other")
    assert outages.job() == (1, PATIENCE_S)


def test_a_refusal_ends_the_silence(outages):
    outages.begin(SILENCE_S + 1)
    outages.job()
    with pytest.raises(NotFound):
        outages.job("other")
    outages.begin(3)
    assert outages.job() == (2, 3)


@pytest.mark.parametrize(("deadline_s", "pause_s"), [(None, UNASKED_MAX_S), (2, UNASKED_MIN_S)])
def test_a_silence_ends_if_nobody_asks(outages, deadline_s, pause_s):
    outages.begin()
    outages.job(deadline_s=deadline_s)
    outages.now_s += pause_s + 1
    outages.begin(3)
    assert outages.job() == (2, 3)


def test_a_record_of_the_future_of_another_cluster_or_of_junk_is_no_silence(outages):
    socket = Path(outages.site.socket)
    outages.begin()
    outages.job()
    assert TrackerSilence([socket], lambda: ["other"]).length_s() == 0
    outages.now_s -= 3600
    assert outages.job() == (1, SILENCE_S)
    for junk in (b"", b"\xff", b"[1, 2]", b"[null, 1, 2]"):
        silence_beside(socket).write_bytes(junk)
        assert outages.job() == (1, SILENCE_S)


def test_a_program_that_cannot_write_the_record_counts_by_itself(tmp_path):
    (tmp_path / "file").touch()
    silence = TrackerSilence([tmp_path / "file" / "socket"], lambda: ["cluster"])
    silence.note_unanswered(SILENCE_S)
    assert silence.length_s() > SILENCE_S - 1
    silence.note_answer()
    assert silence.length_s() == 0


@pytest.mark.full
def test_an_agent_notices_both_ends_of_a_silence(site, monkeypatch):
    monkeypatch.setattr("peer.fleet.agent.heartbeat.LEASE_S", 3000.0)
    monkeypatch.setattr("peer.fleet.agent.heartbeat.RETRY_S", 0.01)
    heartbeat = site.start_agent().agent.core.heartbeat
    wait_until(lambda: heartbeat.is_heard, "it is registered")
    record = silence_beside(Path(site.socket))
    TrackerSilence([Path(site.socket)], parts_of(site.peer).host.cluster).note_unanswered(SILENCE_S)
    wait_until(lambda: not record.exists(), "the agent has asked")
    site.trackers.away = True
    heartbeat.probe()
    wait_until(parts_of(site.peer).host.silent_s, "its own request counts")
    site.trackers.away = False
    wait_until(lambda: not record.exists(), "it has got an answer")


@pytest.mark.full
@pytest.mark.parametrize(("silent_s", "wanted"), [(SILENCE_S - 1, b"two"), (math.inf, b"one")])
def test_the_mirror_of_the_hub_waits_as_long(site, silent_s, wanted):
    mirror = Mirror(site)
    site.publish("team/m", {"f": b"one"})
    site.keep("team/m")
    site.publish("team/m", {"f": b"two"}, "main")
    site.publish("team/m", {"f": b"untagged"})
    Outages(site).begin(silent_s)
    assert mirror.read("team/m", "f") == wanted
