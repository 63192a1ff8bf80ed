"""A follower reads a name that is bound to an origin."""

import hashlib
import queue
import threading

import pytest
from origins.origin_server import OriginServer
from peer_limits import be_patient
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.following import blocking
from tracker_raft.cluster.local import Cluster
from tracker_raft.origins.reading_client import OriginClient

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]

DATA = b"weights" * 1000


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    be_patient(monkeypatch.setattr)


@pytest.mark.parametrize("seed", [True, False])
def test_it_is_read_once_and_then_followed(own_machine, monkeypatch, seed):
    monkeypatch.setattr("peer.following.name_lookups.RETRY_S", 0.05)
    told, cancel, copy = queue.Queue(), threading.Event(), own_machine / "copy"
    with (
        Cluster.up(1, data_dir=own_machine / "trackers") as cluster,
        OriginServer(DATA) as server,
        Peer(cluster.endpoints, origins=[server.url]) as peer,
        Peer(cluster.endpoints) as publisher,
    ):
        client, asked, origin = peer.client, [], OriginClient.origin
        monkeypatch.setattr(
            OriginClient, "origin", lambda *a, **k: asked.append(1) or origin(*a, **k)
        )

        def follow():
            for fetched in blocking.follow(
                "m",
                copy,
                peer=parts_of(peer),
                client=client,
                seed=seed,
                cancel=cancel,
                on_failed=lambda record, error: told.put(error),
            ):
                told.put(fetched.path.read_bytes())

        follower = threading.Thread(target=follow)
        follower.start()
        try:
            wait_until(lambda: asked, "it waits for the name")
            publisher.client.bind_origin("m", server.url, sha256="0" * 64)
            assert "SHA-256" in str(told.get(timeout=60))
            publisher.client.unbind_origin("m")
            publisher.client.bind_origin("m", server.url, sha256=hashlib.sha256(DATA).hexdigest())
            assert told.get(timeout=60) == DATA
            sent, looks = server.sent, len(asked)
            wait_until(lambda: seed or len(asked) > looks + 3, "it has looked again")
            assert len(list(client.files())) == seed
            (own_machine / "next").write_bytes(b"next")
            publisher.share(own_machine / "next", "m", replace=True)
            assert told.get(timeout=60) == b"next"
            assert server.sent == sent
        finally:
            cancel.set()
            follower.join()
