"""A tracker inside this process: its start, its cluster, and its end."""

import asyncio
import shutil
import socket
import threading
from contextlib import ExitStack

import ports
import psutil
import pytest
from waiting import LIMIT_S, wait_until

import peer
from tracker_raft import (
    AsyncTrackerClient,
    BadArgument,
    BadRequest,
    Cluster,
    Credentials,
    Forbidden,
    LocalError,
    NoLeader,
    Removed,
    TrackerClient,
    TrackerNode,
    Unsupported,
)
from tracker_raft.cluster.single_trackers import own_trackers
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.node import tracker as composition
from tracker_raft.settings import last_recorded
from tracker_raft.testing import placeholder

pytestmark = pytest.mark.full


def address():
    return f"127.0.0.1:{ports.free_port()}"


@pytest.fixture
def make(tmp_path):
    """Makes trackers, each with the same directory and ports every time."""
    places = {}

    def make(node="n1", **settings):
        usual = places.setdefault(node, {"listen": address(), "raft_listen": address()})
        if "members" in settings:
            usual = {"listen": usual["listen"]}
        settings = {**usual, "election_timeout_s": 2, "http": "off", **settings}
        return TrackerNode(node, data_dir=tmp_path / node, **settings)

    return make


def resources():
    """The open files and the threads of this process, without the ports that tests hold."""
    return psutil.Process().num_fds() - len(ports._held), set(threading.enumerate())


def test_founders_elect_a_leader_which_hands_over_and_returns_with_its_data(make):
    members = {node: address() for node in ("n1", "n2", "n3")}
    with ExitStack() as stack:
        nodes = {"n1": stack.enter_context(make("n1", members=members))}
        with pytest.raises(NoLeader, match="knows no leader, and has no connection to n2, n3"):
            nodes["n1"].wait_ready(0.05)
        nodes |= {one: stack.enter_context(make(one, members=members)) for one in ("n2", "n3")}
        for node in nodes.values():
            node.wait_ready(LIMIT_S)
        nodes["n1"].client.publish("a", **placeholder("one"))
        nodes["n1"].client.tag("a@v1", "stable")  # the cluster version has risen
        (leader,) = (node for node in nodes.values() if node.is_leader)
        leader.close()
        assert not leader.is_leader and leader.error is None
        other = next(node for node in nodes.values() if node is not leader)
        other.client.publish("a", replace=True, **placeholder("two"))
        statuses = [one.client.status() for one in nodes.values() if one is not leader]
        assert any("handed_over" in one["leader_changes"]["reasons"] for one in statuses)
        with make(leader.id, members=members) as again:
            again.wait_ready(LIMIT_S)
            assert again.client.lookup("a", level="local").version == 2


def test_a_founder_invites_trackers_and_users_and_all_start_again(make, tmp_path):
    (tmp_path / "file").write_text("text")
    recorded = last_recorded()  # an earlier test of this process may have run 'up'
    with make(secure=True) as founder:
        line = founder.invite("tracker")
        with make("n2", join=line) as second:
            second.wait_ready(LIMIT_S)
            assert [one.votes for one in second.client.members()] == [True, True]
            with peer.share(tmp_path / "file", "f", trackers=founder):
                copy = peer.fetch("f", tmp_path / "copy", trackers=second)
            assert copy.path.read_text() == "text"
        assert not own_trackers() and last_recorded() == recorded
    with make(secure=True) as founder, make("n2", join=line) as second:
        second.wait_ready(LIMIT_S)
        assert second.client.lookup("f").size == 4
        with pytest.raises(Forbidden):
            make("n3", join=line).start()  # the line is used up


def test_it_joins_trackers_of_the_command_and_its_removal_reaches_the_owner(make):
    failures = []
    with Cluster.up(1) as cluster, TrackerClient(cluster, deadline_s=LIMIT_S) as client:
        line = client.join_line("tracker")
        with make("inside", join=line, on_failure=failures.append) as node:
            node.wait_ready(LIMIT_S)
            assert client.transfer_leadership("inside") == "inside" and node.is_leader
            client.remove_node("inside")
            with pytest.raises(Removed):
                node.wait_stopped(LIMIT_S)
        assert failures == [node.error]
        with pytest.raises(Removed, match="nothing was started"):
            make("inside", join=line).start()


def test_a_directory_that_moves_while_its_disk_is_measured_is_named(make, tmp_path, monkeypatch):
    measure = composition.DiskFacts.of

    def moved_first(directory):
        shutil.move(directory, tmp_path / "moved")
        return measure(directory)

    monkeypatch.setattr(composition, "LOOK_S", 0.01)
    with pytest.raises(LocalError, match="removed or moved"), make() as node:
        node.wait_ready(LIMIT_S)
        monkeypatch.setattr(composition.DiskFacts, "of", moved_first)
        node.wait_stopped(LIMIT_S)


def test_a_failure_that_nobody_awaited_is_raised_by_close(make, tmp_path, monkeypatch):
    monkeypatch.setattr(composition, "LOOK_S", 0.01)
    with pytest.raises(LocalError, match="removed or moved"), make() as node:
        node.wait_ready(LIMIT_S)
        shutil.move(tmp_path / "n1", tmp_path / "moved")
        wait_until(lambda: node.error, "the tracker stops")
        assert not node.is_leader
    node.close()
    with pytest.raises(KeyError) as raised, make(on_failure=lambda _: node.close()) as node:
        shutil.move(tmp_path / "n1", tmp_path / "moved again")
        wait_until(lambda: node.error, "the tracker stops")
        raise KeyError
    assert "The tracker had stopped" in raised.value.__notes__[0]


def test_close_frees_all_even_beside_clients_that_read_nothing(make):
    with make(secure=True, http=address()) as node:  # imports open files too
        node.client.status()
    before = resources()
    with ExitStack() as clients:
        with make(secure=True, http=(http := address())) as node:
            node.wait_ready(LIMIT_S)
            for place in (node.endpoints[0], http):
                clients.enter_context(socket.create_connection(place.split(":")))
            other = clients.enter_context(TrackerClient(node))
            clients.enter_context(other.watch())
        with pytest.raises(LocalError, match="closed"):
            node.client.status()
    assert resources() == before


@pytest.mark.parametrize("taken", ["listen", "raft_listen", "http"])
def test_a_failed_start_leaves_nothing_and_can_be_repeated(make, taken):
    make("warm").start().close()
    before = resources()
    with socket.create_server(("127.0.0.1", 0)) as other:
        node = make(**{taken: f"127.0.0.1:{other.getsockname()[1]}"})
        with pytest.raises(LocalError, match="cannot listen") as raised:
            node.start()
    assert resources() == before and "--" not in str(raised.value)
    with node:
        with pytest.raises(LocalError, match="is in use"):
            make(listen=address(), raft_listen=address()).start()
        node.wait_ready(LIMIT_S)
    with pytest.raises(LocalError, match="cannot start again"):
        node.start()


def test_the_guards_of_the_command_hold_and_name_arguments(make, tmp_path):
    far = {"n1": "192.0.2.1:7001", "n2": "192.0.2.2:7001"}
    with pytest.raises(BadRequest, match=r"without members=.*with join= .*insecure=True"):
        make(members=far).start()
    with pytest.raises(BadRequest, match="set advertise='HOST:PORT'"):
        make(listen="0.0.0.0:7000").start()
    with pytest.raises(BadArgument, match="listen is 7000, expected text"):
        make(listen=7000)
    with pytest.raises(BadRequest, match=r"cannot connect to 127.*Set listen= to"):
        make(join=["192.0.2.1:7000"]).start()
    with pytest.raises(BadRequest, match="cannot be combined"):
        make(secure=True, insecure=True).start()
    with pytest.raises(LocalError, match="has not started"):
        make().wait_ready()
    assert not (tmp_path / "n1").exists()
    with make() as node, pytest.raises(Unsupported, match="secure=True"):
        node.invite("tracker")
    with pytest.raises(LocalError, match="node='n1' and cluster='p2p', or in another data_dir="):
        TrackerNode("n9", data_dir=tmp_path / "n1", listen=f"127.0.0.1:{ports.free_pair()}").start()


def test_the_default_http_port_gives_way_to_the_raft_port(make):
    port = ports.free_port()
    listen, raft = f"127.0.0.1:{port}", f"127.0.0.1:{port + 80}"
    with make(listen=listen, raft_listen=raft, http=None) as node:
        node.wait_ready(LIMIT_S)
        assert node.client.status()["http"] not in ("", raft)


def test_the_default_http_port_stays_if_raft_has_it_on_another_address(make):
    port = ports.free_port()
    listen, raft = f"127.0.0.2:{port}", f"127.0.0.2:{port + 80}"
    with make(listen=listen, raft_listen=raft, http=None) as node:
        node.wait_ready(LIMIT_S)
        assert node.client.status()["http"] == f"127.0.0.1:{port + 80}"


def test_it_joins_the_cluster_of_the_fixture(make, tracker_cluster):
    with (
        TrackerClient(deadline_s=LIMIT_S) as client,
        make("mine", join=client.join_line("tracker")) as node,
    ):
        node.wait_ready(LIMIT_S)
        assert len(client.members()) == 4


def test_it_starts_again_although_it_cannot_save_the_addresses(make, monkeypatch):
    def full(*_):
        raise LocalError("No space left on device")

    make(secure=True).start().close()
    monkeypatch.setattr(Credentials, "keep_trackers", full)
    with make() as node:
        node.wait_ready(LIMIT_S)


def test_a_line_has_the_advertised_address_alone(make):
    with make(secure=True, advertise=(public := address())) as node:
        node.client.close()
        assert [*map(str, JoinToken.parse(node.invite()).trackers)] == [public]


def test_it_works_under_asyncio_and_a_cancelled_wait_leaves_it_running(make):
    async def main():
        async with make() as node, AsyncTrackerClient(node) as client:
            await node.await_ready(LIMIT_S)
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(node.await_stopped(), 0.01)
            assert (await client.status())["role"] == "leader"
        assert node.wait_stopped(0)
        with pytest.raises(TimeoutError):  # nobody answers there
            await asyncio.wait_for(make("n2", join=[address()]).__aenter__(), 0.01)

    asyncio.run(main())
