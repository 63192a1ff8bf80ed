"""A follower makes progress however fast releases come, and delivers nothing taken back."""

import os
from unittest.mock import patch

import pytest

from peer import Peer, Progress
from peer.assembly.fetching_peer import parts_of
from peer.files import failpoints
from peer.fleet.agent_socket import events
from peer.fleet.fetching import bad_releases
from peer.following import superseded
from peer.following.catching_up import Pace
from peer.following.superseded import LOOK_S, CancelWhenSuperseded
from peer.tasks import Cancel
from peer.transfer.download.name_watch import NameWatch
from tracker_raft import Cluster, ContentId, FileRecord, TrackerClient, Unavailable
from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.support.lateness import PATIENCE_S


def record(version):
    return FileRecord("n", version, ContentId(bytes([version]) * 32), 1, 1, 16384)


class Follower:
    """The fetches of a follower on a virtual clock, and trackers whose name means ``version``."""

    def __init__(self):
        self.version, self.now_s, self.pace = 1, 0.0, Pace()
        self.history = ()

    def lookup(self, name, **options):
        if self.version is None:
            raise Unavailable("away")
        return record(self.version)

    def versions(self, name, **options):
        return []

    def has_halted(self, reference, record, deadline):
        with patch.object(bad_releases, "read_releases", return_value={"n": self.history}):
            return bad_releases.has_halted(self, reference, record, deadline)

    def begin(self, cancel=None):
        options = {"clock": lambda: self.now_s, "pace": self.pace}
        return CancelWhenSuperseded(
            NameWatch(self, "n"),
            record(self.version),
            cancel,
            has_halted=self.has_halted,
            **options,
        )

    def train(self, seconds, fetch_s, bytes_every_s=1, peers=1):
        """Release each second. A fetch is one piece. Returns the versions that were delivered."""
        delivered, until_s = [], self.now_s + seconds
        while self.now_s < until_s:
            fetch, version = self.begin(), self.version
            for second in range(1, fetch_s + 1):
                self.now_s += LOOK_S
                self.version += 1
                silent_s = None if second < bytes_every_s else float(second % bytes_every_s)
                fetch(Progress(0, 9, peers, 0.0, silent_s=silent_s))
                if fetch.is_set():
                    break
            else:
                fetch.confirm()
                self.pace.finished(record(version).content, fetch.present)
                delivered.append(version)
        return delivered


def test_only_the_first_of_many_releases_ends_a_fetch_that_receives_data():
    assert Follower().train(100, fetch_s=40) == [2, 42, 82]


@pytest.mark.parametrize("peers", [0, 1])
def test_a_link_that_is_long_silent_gets_the_time_that_it_needs(peers):
    delivered = Follower().train(150, fetch_s=40, bytes_every_s=18, peers=peers)
    assert delivered[1:3] == [delivered[0] + 40, delivered[0] + 80]


@pytest.mark.parametrize("peers", [0, 1])
def test_a_stalled_fetch_moves_on_to_a_newer_version_and_no_other(peers):
    follower = Follower()
    follower.train(1, fetch_s=9)
    fetch, own = follower.begin(), follower.version
    for version, phase in [(own + 1, "hashing"), (own, "fetching"), (None, "fetching")]:
        follower.version, follower.now_s = version, follower.now_s + 99
        fetch(Progress(0, 9, peers, 0.0, phase))
        assert not fetch.is_set()
    follower.version = own
    fetch = follower.begin()
    follower.version, follower.now_s = own + 1, follower.now_s + 2 * PATIENCE_S
    fetch(Progress(0, 9, peers, 0.0))
    assert fetch.is_set()


def test_versions_that_lack_a_file_earn_the_next_fetch_no_more_time():
    follower = Follower()
    for _ in range(20):
        fetch = follower.begin()
        follower.version, follower.now_s = follower.version + 1, follower.now_s + LOOK_S
        fetch(Progress(0, 9, 1, 0.0, lacking="'notes'"))
        assert fetch.is_set()


def test_a_rollback_ends_a_fetch_at_once_and_so_does_a_correction_after_catching_up():
    follower = Follower()
    (delivered,) = follower.train(9, fetch_s=9)
    for begun, then in [(follower.version, delivered), (50, 51)]:
        follower.version = begun
        fetch = follower.begin()
        follower.version, follower.now_s = then, follower.now_s + LOOK_S
        fetch(Progress(5, 9, 1, 5.0))
        assert fetch.is_set()


def test_a_follower_that_lags_gives_up_a_version_that_has_halted():
    follower = Follower()
    follower.train(9, fetch_s=9)
    fetch, own = follower.begin(), follower.version
    for state in (ReleaseState.SUPERSEDED, ReleaseState.HALTED):
        follower.history = (Release(number=own, version=own, state=state),)
        follower.version, follower.now_s = own + 1, follower.now_s + LOOK_S
        fetch(Progress(5, 9, 1, 5.0))
        assert fetch.is_set() == (state is ReleaseState.HALTED)


def test_the_end_of_a_follower_ends_its_fetch():
    fetch = Follower().begin(cancel := Cancel())
    assert not fetch.is_set()
    cancel.set()
    assert fetch.is_set()


def test_an_agent_tells_of_data_within_a_piece():
    moment = Progress(0, 9, 1, 0.0, silent_s=7.0)
    assert events.progress_in(events.of_progress(moment, 0.5)).silent_s == 0.5
    assert events.progress_in({**events.of_progress(moment), "silent_s": "x"}).silent_s is None


@pytest.fixture(scope="module")
def trackers():
    with Cluster.up(1) as cluster:
        yield cluster.endpoints


class Trainer:
    def __init__(self, peer, client, top):
        self.peer, self.client, self.top, self.name = peer, client, top, os.urandom(8).hex()

    def release(self, text):
        (path := self.top / os.urandom(8).hex()).write_text(self.name + text)
        return self.peer.share(path, self.name, tag="latest", replace=True).record

    def text_of(self, fetched):
        return fetched.path.read_text().removeprefix(self.name)


@pytest.fixture
def trainer(trackers, tmp_path, monkeypatch):
    monkeypatch.setattr(superseded, "LOOK_S", 3600.0)  # only the last look
    monkeypatch.setattr(superseded, "CONFIRM_S", 60.0)
    with Peer(trackers, agent=False) as peer, TrackerClient(trackers) as client:
        yield Trainer(peer, client, tmp_path)


def once_all_has_arrived(monkeypatch, happen):
    due = [happen]
    monkeypatch.setattr(
        failpoints, "reach", lambda stage, *_: stage == "finish.begun" and due and due.pop()()
    )


@pytest.mark.full
@pytest.mark.parametrize(
    ("suffix", "way"),
    [("@latest", "tag"), ("@latest", "publish"), ("", "publish"), ("", "remove")],
)
def test_a_version_that_was_taken_back_is_not_delivered_after_a_later_release(
    trainer, trackers, tmp_path, monkeypatch, suffix, way
):
    def take_back():
        if way == "tag":
            trainer.client.tag(trainer.name, "latest", 1)
        elif way == "publish":
            trainer.release("good")
        else:
            trainer.client.remove(bad.versioned)
        trainer.release("mended")

    trainer.release("good")
    bad = trainer.release("bad")
    once_all_has_arrived(monkeypatch, take_back)
    with Peer(trackers, agent=False) as host, host.follow(bad.name + suffix, tmp_path / "d") as one:
        assert trainer.text_of(next(one)) == "mended"


@pytest.mark.full
def test_a_rollback_at_the_last_moment_leaves_the_destination_alone(
    trainer, trackers, tmp_path, monkeypatch
):
    trainer.release("good")
    trainer.release("bad")
    once_all_has_arrived(monkeypatch, lambda: trainer.client.tag(trainer.name, "latest", 1))
    name = f"{trainer.name}@latest"
    with Peer(trackers, agent=False) as host, host.follow(name, tmp_path / "d") as versions:
        assert trainer.text_of(next(versions)) == "good"


@pytest.mark.full
def test_versions_that_retention_drops_before_their_fetch_begins_still_arrive(
    trainer, trackers, tmp_path, monkeypatch
):
    trainer.client.set_retention(versions_kept=1)
    trainer.release("1")
    later = ["3", "2"]
    with Peer(trackers, agent=False) as host:
        verified = parts_of(host).fetcher.resolver.verified

        def then_release(record, asked, *arguments):
            newest = verified(record, asked, *arguments)
            if later and asked.endswith("@latest"):
                trainer.release(later.pop())
            return newest

        monkeypatch.setattr(parts_of(host).fetcher.resolver, "verified", then_release)
        try:
            with host.follow(f"{trainer.name}@latest", tmp_path / "d") as versions:
                assert [trainer.text_of(next(versions)) for _ in "123"] == ["1", "2", "3"]
        finally:
            trainer.client.set_retention(versions_kept=16)
