"""A name that is placed with a limit means on its host what the link gives."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from fleet.agent_world import socket_directory
from fleet.content_store_driver import put
from gateways.adapters import GATEWAYS, OVER_HTTP, WITH_AGENT, Http, site_in
from signing_team import Team
from waiting import LIMIT_S, wait_until

import peer
from peer.assembly.fetching_peer import parts_of
from peer.files.source.scan import scan
from peer.fleet.agent.guard import note_holder
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent_socket import events
from peer.fleet.fetching import host as fetching_host
from peer.fleet.fetching.lapsed_links import RESTART_S
from peer.fleet.store.disk import DISK
from peer.fleet.store.local.bindings import bindings_for
from peer.fleet.store.local.link_history import LinkHistory
from peer.fleet.store.local.links import Links
from peer.fleet.store.local.location import advertised
from peer.fleet.store.store import ContentStore
from peer.following import blocking, name_lookups
from peer.following.options import FollowOptions
from peer.tasks import Cancel
from tracker_raft.errors import NotFound, NotTrusted, Unavailable
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.fleet.protocol.turns import TurnStep
from tracker_raft.support.system.inotify import Inotify

NAME, TAG = "team/m", "team/m@stable"
ONE, TWO = {"weights": b"one"}, {"weights": b"second"}


class Waiting:
    """A host whose link gives v1, while the trackers name v2. The test moves the link."""

    def __init__(self, site, reference=TAG, first=ONE, second=TWO):
        self.site, self.reference = site, reference
        self.job = site.ends.enter_context(peer.Peer(agent=site.socket))
        self.paths = PlacedPaths(site.store, parts_of(self.job).host.cluster)
        self.paths.limit([reference])
        self.one = self._release(first)
        self.paths.switch(reference, self.one)
        self.two = self._release(second)

    def _release(self, files):
        shared = self.site.publish(NAME, files, "stable")
        put(self.site.store, scan(shared.path, piece_bytes=shared.record.piece_bytes))
        return self.job.resolve(self.reference, fresh=True).record

    def get(self, reference=TAG, **options):
        fetched = self.job.fetch(reference, self.site.directory / "got", update=True, **options)
        return (fetched.path / "weights").read_bytes(), fetched.tag_version


@pytest.fixture
def site(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        yield site


@pytest.fixture
def host(site):
    """Its agent does not run."""
    site.store = ContentStore(site.directory / "store")
    socket = site.ends.enter_context(socket_directory()) / "s"
    site.ends.enter_context(advertised(site.store.directory, socket))
    site.socket = str(socket)
    site.trackers.place(TAG, at_once=1, ahead=True)
    note_holder(site.store.directory, "own")
    return Waiting(site)


def without_placements(site):
    """The agent has no placement, so it would remove the links that the test makes."""
    site.patch.setattr(PlacedPaths, "retain", lambda paths, references: None)
    real = PlacedPaths.limit
    site.patch.setattr(PlacedPaths, "limit", lambda paths, some: some and real(paths, some))


@pytest.mark.parametrize(
    "options",
    [{}, {"offline": True}, {"link": True}, {"sequential": True}, {"include": "*"}, {"seed": True}],
    ids=str,
)
def test_each_mode_of_a_fetch_gives_the_version_of_the_link(host, options, caplog):
    assert host.get(**options) == (b"one", 2)
    assert "link gives v1, and the trackers name v2; --fresh" in caplog.text


def test_the_answer_moves_with_the_link_and_ends_with_the_limit(host):
    def answers():
        found = {host.get(), host.get(offline=True)}
        host.site.trackers.away = True
        found.add(host.get())
        host.site.trackers.away = False
        assert host.job.path(TAG) == (host.paths.directory / TAG).resolve()
        return found

    assert answers() == {(b"one", 2)}
    host.paths.switch(TAG, host.two)
    assert answers() == {(b"second", None)}
    host.paths.switch(TAG, host.one, back=True)
    assert answers() == {(b"one", 2)}
    host.paths.limit([])
    assert host.get() == (b"second", None)


def test_other_references_and_fresh_calls_get_what_the_trackers_name(host):
    assert {host.get(fresh=True), host.get(f"{NAME}@v2"), host.get(NAME)} == {(b"second", None)}
    assert host.get(offline=True) == (b"one", 2)


def test_a_job_that_bypasses_the_agent_gets_the_same(host):
    settings = parts_of(host.job).settings
    with peer.Peer(settings=settings, agent=False) as alone:
        fetched = alone.fetch(TAG, host.site.directory / "alone")
    assert (fetched.content, events.of_fetched(fetched)["tag_version"]) == (host.one.content, 2)


def report_agent(host, peer_id, lease_s=3600):
    AgentClient(host.site.trackers).report_agent(peer_id, host=peer_id, lease_s=lease_s, run=1)


def another_host_tries_the_second_version(host, result):
    trackers, about = host.site.trackers, ("other", 1, TAG, 2, host.two.content)
    report_agent(host, "other")
    assert AgentClient(trackers).report_turn(*about, TurnStep.ASK, runs=1).granted
    AgentClient(trackers).report_turn(*about, result, runs=2 if result is TurnStep.DONE else 1)


def test_the_link_of_an_ended_agent_lapses_with_the_placement(host):
    host.site.trackers.unplace(TAG)
    assert host.get() == (b"second", None)
    assert parts_of(host.job).host.linked(TAG) is None  # as followers and gateways ask
    assert host.get(offline=True) == (b"one", 2)


def test_the_link_of_an_ended_agent_lapses_with_the_limit(host):
    host.site.trackers.place(TAG)
    assert host.get() == (b"second", None)


def test_the_link_outlasts_a_restart_and_lapses_when_the_agent_stays_away(host, monkeypatch):
    monkeypatch.setattr(fetching_host, "VERDICT_S", 0)
    trackers = host.site.trackers
    trackers.stop_clock()
    report_agent(host, "own", lease_s=1)
    trackers.skip(RESTART_S - 60)
    another_host_tries_the_second_version(host, TurnStep.DONE)
    revision, mark = AgentClient(trackers).held_copies("other").revision, ready_mark(TAG, host.two)
    AgentClient(trackers).report_copies("other", revision, [host.two.content], [], 0, mark)
    assert trackers.rollout(TAG).last_good == 2
    assert host.get() == (b"one", 2)
    trackers.skip(60)
    assert host.get() == (b"second", None)


def test_the_link_of_an_ended_agent_stands_during_a_halt(host):
    another_host_tries_the_second_version(host, TurnStep.FAILED)
    host.site.trackers.skip(10 * RESTART_S)
    assert host.site.trackers.rollout(TAG).halted
    assert host.get() == (b"one", 2)


def test_the_link_stands_if_the_trackers_do_not_say_whether_it_has_lapsed(host):
    host.site.trackers.unplace(TAG)
    host.site.trackers.refused["rollout"] = Unavailable("no leader")
    assert host.get() == (b"one", 2)


def test_a_refusal_outranks_the_link(host):
    host.site.trackers.untag(NAME, "stable")
    with pytest.raises(NotFound):
        host.get()
    with pytest.raises(Unavailable):
        host.get(offline=True)


@pytest.mark.parametrize("offline", [False, True])
def test_the_given_signer_is_checked_for_the_version_of_the_link(tmp_path, monkeypatch, offline):
    with ExitStack() as ends:
        team, name = Team(tmp_path, monkeypatch, ends), "models/a@stable"
        monkeypatch.setenv("P2P_STATE_DIR", str(team.host.state))
        job = ends.enter_context(peer.Peer(client=team.host.client))
        parts_of(job).host.own = (store := ContentStore(tmp_path / "store"))
        team.ann.client.tag("models/a", "stable", team.ann.publish())
        one, history = job.resolve(name).record, LinkHistory(store.directory, DISK)
        history.add(name, bindings_for(name, one, parts_of(job).host.cluster())[-1:])
        history.set_limited(name, True)
        (store.directory / "paths").mkdir()
        Links(store.directory / "paths", DISK).set(name, one.content)
        team.bob.client.tag("models/a", "stable", team.bob.publish())
        assert job.resolve(name, fresh=True, signed_by=team.bob.key).record.version == 2

        assert job.resolve(name, signed_by=team.ann.key, offline=offline).record.version == 1
        with pytest.raises(NotTrusted, match="expected"):
            job.resolve(name, signed_by=team.bob.key, offline=offline)


def test_a_follower_without_a_token_gets_the_version_of_the_link(host):
    to, client = host.site.directory / "followed", host.site.trackers
    with closing(blocking.follow(TAG, to, peer=parts_of(host.job), client=client)) as versions:
        assert next(versions).content == host.one.content


def test_a_follower_gets_each_move_of_the_link(host):
    stop, seen = threading.Event(), []
    to, client = host.site.directory / "followed", host.site.trackers
    versions = blocking.follow(
        TAG, to, peer=parts_of(host.job), client=client, cancel=stop, on_version=seen.append
    )
    with closing(versions):
        assert next(versions).tag_version == 2
        host.paths.switch(TAG, host.two)
        assert next(versions).content == host.two.content
        host.paths.switch(TAG, host.one, back=True)
        assert (next(versions).path / "weights").read_bytes() == b"one"
        stop.set()
        assert next(versions, None) is None
    assert [one.version for one in seen] == [1, 2, 1]


@pytest.mark.parametrize("sees", [True, False])
@pytest.mark.parametrize("change", ["switch", "no limit"])
def test_a_waiting_follower_notices_a_change_of_its_link(host, monkeypatch, change, sees):
    """With a watch, no poll and no end of a pause could tell it."""
    for name in ("RETRY_S", "PAUSE_MAX_S"):
        monkeypatch.setattr(name_lookups, name, 3600.0)
    monkeypatch.setattr(name_lookups, "LINK_CHECKS", 1 if sees else 10**6)
    if not sees:
        monkeypatch.setattr(Inotify, "add", lambda *_: -1)
    reads, linked = [], name_lookups.NameLookups.linked
    monkeypatch.setattr(
        name_lookups.NameLookups, "linked", lambda own: (linked(own), reads.append(1))[0]
    )
    options = FollowOptions(TAG, host.site.directory / "followed")
    one = name_lookups.NameLookups(
        parts_of(host.job).fetcher, host.site.trackers, options, stop := Cancel(), print
    )
    with closing(one), ThreadPoolExecutor() as pool, ExitStack() as ends:
        ends.callback(stop.set)
        assert one.look(bool).record.content == host.one.content
        waited = pool.submit(one.wait, 0.0, is_limited=True)
        wait_until(lambda: len(reads) > 1, "the follower waits")
        if change == "switch":
            host.paths.switch(TAG, host.two)
        else:
            LinkHistory(host.site.store.directory, DISK).set_limited(TAG, False)
        assert waited.result(LIMIT_S) is None


@pytest.mark.parametrize("reference", [TAG, NAME])
@pytest.mark.parametrize("kind", WITH_AGENT)
def test_each_gateway_reads_and_lists_the_version_of_the_link(site, kind, reference):
    without_placements(site)
    gateway = GATEWAYS[kind](site)
    host = Waiting(site, reference)
    assert gateway.read(reference, "weights") == b"one"
    assert gateway.files(reference) == {"weights": 3}
    assert gateway.read(f"{NAME}@v2", "weights") == b"second"
    if kind in OVER_HTTP:
        target = gateway.target(reference, "weights")
        with Http.ask(gateway, target, "HEAD") as reply:  # it follows no redirect
            assert "--fresh or @v2" in reply.headers["X-P2P-Held-Back"]
    host.paths.switch(reference, host.two)
    gateway.expire()
    assert gateway.read(reference, "weights") == b"second"


def test_an_s3_load_keeps_its_version_in_a_switch_but_not_after_a_return(site):
    without_placements(site)
    s3, host = GATEWAYS["s3"](site), Waiting(site)
    assert s3.read(TAG, "weights") == b"one"
    host.paths.switch(TAG, host.two)
    assert s3.read(TAG, "weights") == b"one"
    s3.expire()
    assert s3.read(TAG, "weights") == b"second"
    host.paths.switch(TAG, host.one, back=True)
    assert s3.read(TAG, "weights") == b"one"


def test_listings_of_names_and_tags_show_the_version_of_the_link(site):
    without_placements(site)
    s3 = GATEWAYS["s3"](site)
    Waiting(site, NAME, b"one", b"second")
    assert b"<Size>3</Size>" in s3.document("/p2p?list-type=2&prefix=team/")
    options = {"agent": site.socket, "skip_instance_cache": True}
    with closing(pytest.importorskip("fsspec").filesystem("p2p", **options)) as files:
        assert [one["size"] for one in files.ls("team")] == [3]


def test_the_mirror_lists_a_tag_with_the_commit_of_the_link(site):
    without_placements(site)
    mirror = GATEWAYS["mirror"](site)
    host = Waiting(site)
    (tag,) = json.loads(mirror.document(f"/api/models/{NAME}/refs"))["tags"]
    assert tag["targetCommit"] == host.one.content.hex()[:40]
