"""The first requests to a far peer share a round trip."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from certified_client import CertifiedPeers

from peer.transfer.download import connection
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.connection import PeerConnection
from peer.transfer.protocol.messages import GetManifest
from peer.transfer.upload.connection import UploadConnection
from tracker_raft.errors import NotFound
from tracker_raft.protocol import wire
from tracker_raft.protocol.operation import Operation

Sends = list[list[str]]


@pytest.fixture
def sends(monkeypatch: pytest.MonkeyPatch) -> Sends:
    """The operations of each send to a peer, which counts as far, without the tickets."""
    seen: Sends = []
    send = PeerConnection.send

    def record(link: PeerConnection, data: bytes) -> None:
        frames = wire.FrameDecoder(65536).feed(data)
        seen.append([frame["op"] for frame in frames if frame["op"] != "ticket"])
        send(link, data)

    monkeypatch.setattr(PeerConnection, "send", record)
    monkeypatch.setattr(Channel, "stays_here", False)
    monkeypatch.setattr(connection, "distance", lambda *_: 4)
    return seen


def fetch(folder: Path, *names: str) -> None:
    """Fetch a file of one piece under each name, from one seeder."""
    cluster = CertifiedPeers(folder / "cluster")
    with cluster.peer(cluster.user("ann")) as sharing, cluster.peer(cluster.user("bob")) as taking:
        for name in names:
            (folder / name).write_bytes(data := os.urandom(1000))
            sharing.share(folder / name, name)
            assert not taking.fetch(name, folder / f"{name}.copy").banned
            assert (folder / f"{name}.copy").read_bytes() == data


def test_a_far_seeder_gets_the_first_requests_with_the_hello(sends: Sends, tmp_path: Path) -> None:
    fetch(tmp_path, "a")
    assert sends[0] == ["hello", "manifest", "have"]
    assert ["manifest"] not in sends


def test_a_reused_connection_asks_for_both_at_once(sends: Sends, tmp_path: Path) -> None:
    fetch(tmp_path, "a", "b")
    assert ["manifest"] not in sends
    assert sum(one[-2:] == ["manifest", "have"] for one in sends) >= 2


def test_a_near_seeder_gets_one_request_at_a_time(
    sends: Sends, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: each host of a fleet gets the manifest from every seeder that it dials."""
    monkeypatch.setattr(connection, "distance", lambda *_: 1)
    fetch(tmp_path, "a")
    assert sends[:3] == [["hello"], ["have"], ["manifest"]]


def test_a_large_manifest_is_not_asked_for_early(
    sends: Sends, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "EARLY_MANIFEST_PIECES", 0)
    fetch(tmp_path, "a")
    assert sends[:2] == [["hello", "have"], ["manifest"]]


def test_a_refused_early_manifest_is_asked_for_again(
    sends: Sends, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a peer is given up because it got the manifest only between the two requests."""
    answer = UploadConnection._answer_question

    def refuse_first(upload: UploadConnection, number: int, operation: Operation) -> None:
        if number == 1 and isinstance(operation, GetManifest):
            raise NotFound("not yet")
        answer(upload, number, operation)

    monkeypatch.setattr(UploadConnection, "_answer_question", refuse_first)
    fetch(tmp_path, "a")
    assert sends[:2] == [["hello", "manifest", "have"], ["manifest"]]
