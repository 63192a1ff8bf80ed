"""A forked child can use a peer of its parent, and a dropped peer frees what it has."""

import gc
import socket
import threading
import warnings

import pytest
from forked import in_child

import peer

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


@pytest.fixture
def model(tmp_path):
    (tmp_path / "model").write_bytes(b"weights")
    return tmp_path / "model"


@pytest.mark.full
def test_a_child_uses_the_peer_of_its_parent_and_ends_no_share(tracker_cluster, model):
    with peer.Peer(tracker_cluster.endpoints, agent=False, bind="127.0.0.1:0") as one:
        shared, parent = one.share(model, "forks/a"), one.id

        def work():
            shared.close()
            assert one.fetch("forks/a", model.with_name("copy")).path.read_bytes() == b"weights"
            with one.open("forks/a") as file:
                assert file.read() == b"weights"
            assert one.share(model, "forks/b").address != shared.address
            assert one.id != parent
            one.close()

        in_child(work)
        assert parent in [found.peer for found in one.client.peers("forks/a")]


@pytest.mark.full
def test_a_dropped_peer_works_until_its_share_and_its_file_end(tracker_cluster, model):
    shared = peer.Peer(tracker_cluster.endpoints, agent=False).share(model, "forks/c")
    file = peer.Peer(tracker_cluster.endpoints, agent=False).open("forks/c")
    gc.collect()
    assert file.read() == b"weights"
    address, warned = shared.address, threading.Semaphore(0)
    with warnings.catch_warnings():
        warnings.simplefilter("always")
        warnings.showwarning = lambda text, *_: "unclosed Peer" in str(text) and warned.release()
        file.close()
        shared.close()
        del file, shared
        gc.collect()
        assert warned.acquire(timeout=60)
        assert warned.acquire(timeout=60)
        for thread in threading.enumerate():
            if thread.name in ("peer-close", "peer-dropped"):
                thread.join()
        gc.collect()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((address.host, address.port))
