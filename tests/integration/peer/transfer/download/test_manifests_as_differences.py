"""A manifest travels as its difference from an older one, between peers with certificates."""

from __future__ import annotations

import random
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue

import pytest
from certified_client import CertifiedPeers
from machine_client import MachineClient
from manifest_edits import received_manifests
from peer_world import QUICK, small_pieces
from waiting import LIMIT_S

from peer import Download, Peer
from peer.content.manifest import Manifest
from peer.sharing import settling
from peer.transfer.download import connection
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.messages import GetManifest
from peer.transfer.swarm.peers_needed import PIECES_PER_PEER
from peer.transfer.upload import history
from peer.transfer.upload.history import ManifestHistory

FILES = 40
WHOLE_BYTES = 40 * FILES
Answers = list[tuple[int, int]]


class Lab:
    """Ann shares a folder, and each version is served only until the next one."""

    def __init__(self, top: Path, cluster: CertifiedPeers | None, ann: Peer) -> None:
        self.top, self.cluster, self.ann = top, cluster, ann
        self._shared, self._copies = None, 0
        (top / "folder").mkdir()
        for number in range(FILES):
            (top / "folder" / f"file{number}").write_text(str(number))

    def publish(self, text: str) -> None:
        self.leave()
        (self.top / "folder" / "notes").write_text(text)
        self._shared = self.ann.share(self.top / "folder", "folder", replace=True)

    def leave(self) -> None:
        if self._shared is not None:
            self._shared.close()

    def fetch(self, node: Peer, *earlier: Manifest, seed: bool = False) -> Manifest:
        seen: list[Manifest] = []
        self._copies += 1
        place = self.top / f"copy{self._copies}"
        options = DownloadOptions(on_manifest=seen.append, earlier=earlier)
        assert not node._fetcher.fetch(FetchRequest("folder", options, place, seed=seed)).banned
        assert (place / "notes").read_text() == (self.top / "folder" / "notes").read_text()
        return seen[0]


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    cluster = CertifiedPeers(tmp_path / "cluster")
    with small_pieces(), cluster.peer(cluster.user("ann")) as ann:
        yield Lab(tmp_path, cluster, ann)


@pytest.fixture
def bob(lab: Lab) -> Iterator[Peer]:
    with lab.cluster.peer(lab.cluster.user("bob")) as node:
        yield node


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> Answers:
    return received_manifests(monkeypatch)


@pytest.mark.parametrize("is_far", [False, True])
def test_one_request_brings_the_difference_from_a_version_that_nobody_serves(
    lab: Lab, bob: Peer, answers: Answers, is_far: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_far:  # the request goes with the hello
        monkeypatch.setattr(Channel, "stays_here", False)
        monkeypatch.setattr(connection, "distance", lambda *_: 4)
    lab.publish("first")
    first = lab.fetch(bob)
    for text in "second", "third":
        lab.publish(text)
    with lab.cluster.peer(lab.cluster.user("carol")) as carol:
        lab.fetch(carol, first, first)
    assert answers[0] == (0, len(first.encode()))
    assert [(bases, size < 70) for bases, size in answers[1:]] == [(1, True)]


@pytest.mark.full
def test_a_watched_share_answers_from_versions_that_it_has_released(
    tmp_path: Path, answers: Answers, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "WHOLE_BYTES_MAX", 0)
    monkeypatch.setattr(settling, "QUIET_S", 0.01)
    trackers, published = MachineClient(), SimpleQueue()
    with Peer(client=trackers, limits=QUICK) as ann, Peer(client=trackers, limits=QUICK) as bob:
        lab = Lab(tmp_path, None, ann)
        (tmp_path / "folder" / "notes").write_text("first")
        ann.share(tmp_path / "folder", "folder", watch=True, on_published=published.put)
        versions = [(first := lab.fetch(bob)).id]
        for text in "second", "third":
            (tmp_path / "saved").write_text(text)
            (tmp_path / "saved").replace(tmp_path / "folder" / "notes")
            versions.append(published.get(timeout=LIMIT_S).content)
        for content in versions[:-1]:
            ann.withdraw(content)
        lab.fetch(bob, first)
    assert answers[-1][1] < 70


def test_a_receiver_passes_a_difference_on(lab: Lab, bob: Peer, answers: Answers) -> None:
    lab.publish("first")
    with lab.cluster.peer(lab.cluster.user("carol")) as carol:
        first = lab.fetch(carol)
        lab.publish("second")
        lab.fetch(bob, first, seed=True)
        lab.leave()
        lab.fetch(carol, first)
    assert [size < 70 for _, size in answers] == [False, True, True]


def test_a_sender_without_the_base_sends_the_whole(lab: Lab, bob: Peer, answers: Answers) -> None:
    lab.publish("first")
    first = lab.fetch(bob)
    lab.leave()
    with lab.cluster.peer(lab.cluster.user("ann")) as lab.ann:
        lab.publish("other")
        lab.fetch(bob, first)
    assert answers == [(0, len(first.encode())), (1, len(first.encode()))]


@pytest.mark.parametrize("fault", ["another hash", "cut off", "garbage"])
def test_after_a_wrong_difference_the_whole_comes(
    lab: Lab, bob: Peer, answers: Answers, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    answer = ManifestHistory.answer

    def wrong(*arguments):
        base, right = answer(*arguments)
        other_hash = right[:-9] + bytes([right[-9] ^ 1]) + right[-8:]
        return base, {"another hash": other_hash, "cut off": right[:-1]}.get(fault, b"\xc1")

    monkeypatch.setattr(ManifestHistory, "answer", wrong)
    lab.publish("first")
    first = lab.fetch(bob)
    lab.publish("other")
    lab.fetch(bob, first)
    assert [(bases, size > WHOLE_BYTES) for bases, size in answers[1:]] == [(1, False), (0, True)]


@pytest.mark.full
@pytest.mark.parametrize(("changed", "is_small"), [(1, True), (FILES, False)])
def test_an_update_takes_the_peers_that_its_change_needs(
    lab: Lab, bob: Peer, changed: int, is_small: bool
) -> None:
    def publish(seed: int, files: int) -> None:
        for number in range(files):
            data = random.Random(f"{seed} {number}").randbytes(128 * 1024)
            (lab.top / "folder" / f"file{number}").write_bytes(data)
        lab.publish("")

    publish(1, FILES)
    first = lab.fetch(bob)
    publish(2, changed)
    started: list[Download] = []
    needed: list[float] = []
    options = DownloadOptions(
        update=True,
        earlier=(first,),
        on_manifest=lambda _: needed.append(started[0]._pieces_needed()),
    )
    bob._fetcher.fetch(FetchRequest("folder", options, lab.top / "copy1", on_start=started.append))
    assert (needed[0] <= PIECES_PER_PEER) is is_small
    assert started[0]._connections.need.is_small or not is_small


def test_a_request_without_bases_is_that_of_earlier_releases() -> None:
    assert GetManifest(bytes(32)).to_wire() == {"op": "manifest", "content": bytes(32)}
