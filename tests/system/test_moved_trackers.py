"""Running clients take up the addresses that ``join`` and ``up`` save when the trackers move."""

import pickle
import sys

import pytest
from waiting import LIMIT_S, bytes_at, wait_until

import tracker_raft
from peer import Peer
from peer.assembly.fetching_peer import parts_of
from tracker_raft.cli.selection import cluster_meant
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import Unavailable
from tracker_raft.settings import Settings, joined_identity
from tracker_raft.testing import placeholder

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(sys.platform != "linux", reason="needs several loopback addresses"),
]


def invitation(cluster):
    with TrackerClient(cluster, deadline_s=LIMIT_S) as operator:
        return operator.join_line("publisher")


def hosts(client):
    return {one.host for one in client.endpoints}


@pytest.mark.seconds(15)
def test_shares_and_subscribers_go_on_at_the_new_address(own_machine):
    data, file, copy = own_machine / "trackers", own_machine / "file", own_machine / "copy"
    with Cluster.up(1, data_dir=data) as cluster:
        tracker_raft.join(invitation(cluster), name="bob")
        operator = Settings(cluster.endpoints, identity=str(data / "identity"))
        owner = Peer(settings=operator.but(trackers_are_saved=True), agent=False)
        colleague = Peer(settings=cluster_meant(None), agent=False)
        program, explicit = TrackerClient(), TrackerClient(cluster.endpoints)
        optioned = TrackerClient(settings=cluster_meant(cluster.endpoints[0]))
        pickled = pickle.dumps(program)
        file.write_text("one")
        owner.share(file, "notes")
        versions = iter(following := colleague.follow("notes", copy))
        next(versions)
    moved = Cluster.up(1, data_dir=data, listen="127.0.0.2")
    with moved as cluster, owner, colleague, program, explicit, optioned, following:
        tracker_raft.join(invitation(cluster))
        (newer := own_machine / "newer").write_text("two")
        owner.share(newer, "notes", replace=True)
        next(versions)
        assert bytes_at(copy) == b"two"
        assert parts_of(owner).fetcher.sources.location.names()[0] == "127.0.0.2"
        with pickle.loads(pickled) as restored:  # noqa: S301
            for client in (program, restored):
                assert client.lookup("notes", deadline_s=LIMIT_S).version == 2
                assert client.configured[0].host == "127.0.0.2"
        wait_until(lambda: program.peers("notes@v1").peers, "the first version is announced")
        for client in (explicit, optioned):
            with pytest.raises(Unavailable):
                client.lookup("notes", deadline_s=0.3)
            assert hosts(client) == {"127.0.0.1"}


def test_the_list_of_another_cluster_is_neither_taken_up_nor_changed(own_machine):
    with Cluster.up(1) as first:
        tracker_raft.join(invitation(first), name="bob")
        client = TrackerClient(deadline_s=LIMIT_S)
        client.publish("a", **placeholder("a"))
    with client, Cluster.up(1, listen="127.0.0.2") as second:
        tracker_raft.join(invitation(second), name="bob", replace=True)
        with pytest.raises(Unavailable):
            client.lookup("a", deadline_s=0.3)
        assert hosts(client) == {"127.0.0.1"}
        client._requester.rotation.learn_from_reply({"trackers": (99, ("127.0.0.3:1",))})
        assert (joined_identity() / "trackers.txt").read_text().split() == second.endpoints
