"""If a test here fails, a wait for copies counts one that does not exist, or misses one."""

import socket
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.fetching.running_calls import PeerClosed
from peer.transfer.announce import holders, other_seeders
from tracker_raft.client.swarm_client import SwarmClient

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]


@pytest.fixture
def world(tracker_cluster, tmp_path):
    (file := tmp_path / "f").write_text("the upload")
    with ExitStack() as ends:

        def new(**settings):
            return ends.enter_context(Peer(agent=False, **settings))

        one = new()
        shared = one.share(file, "upload")

        def listed(name, port):
            """List a holder with this user's key, whose lease nobody renews."""
            peer = name + one.id.removeprefix(one.id.partition(".")[0])
            SwarmClient(one.client).join(peer, f"127.0.0.1:{port}", shared.content, complete=True)
            return peer

        def counts(copies, polls=None):
            left = iter(range(polls or 10**6))

            def stop(_):
                return next(left, None) is None

            terms = {"stop": stop} if polls else {"poll_s": 0.05}
            return one.wait_for_copies(shared.record, copies, deadline_s=LIMIT_S, **terms)

        closed = ends.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        yield SimpleNamespace(**locals(), closed_port=closed.getsockname()[1])


@pytest.mark.parametrize("address", ["a closed port", "the waiter's", "that of its next run"])
def test_a_killed_holder_does_not_count_beside_its_next_run(world, address):
    again = world.new()
    ports = {"the waiter's": world.one.address.port, "a closed port": world.closed_port}
    world.listed("killed", ports.get(address) or again.listen().port)
    assert not world.counts(1, polls=5)
    again.share(world.file, "upload")
    assert world.counts(1) and not world.counts(2, polls=5)
    world.new().share(world.file, "upload")
    assert world.counts(2)


def test_a_holder_that_has_come_back_without_its_files_does_not_count(world):
    again = world.new(peer_id="again")
    world.listed("again", again.listen().port)
    assert not world.counts(1, polls=5)


def test_a_holder_that_cannot_be_dialled_counts_once_it_has_renewed(world, monkeypatch):
    monkeypatch.setattr(holders, "LOGGED_S", 0.0)
    hidden = world.listed("hidden", world.closed_port)
    assert not world.counts(1, polls=5)

    def renew(_):
        SwarmClient(world.one.client).renew(hidden)

    assert world.one.wait_for_copies(world.shared.record, 1, stop=renew, deadline_s=LIMIT_S)


def test_a_silent_holder_delays_neither_another_nor_the_close(world, monkeypatch):
    monkeypatch.setattr(other_seeders, "ANSWER_S", 10 * LIMIT_S)
    silent = world.ends.enter_context(socket.create_server(("127.0.0.1", 0)))
    world.listed("paused", silent.getsockname()[1])
    world.new().share(world.file, "upload")
    assert world.counts(1)
    with pytest.raises(PeerClosed):
        world.one.wait_for_copies(world.shared.record, 2, stop=lambda _: world.one.close())


def test_a_wait_says_which_holder_it_doubts(world, monkeypatch, caplog):
    monkeypatch.setattr(other_seeders, "DOUBT_S", 0.0)
    killed = world.listed("killed", world.closed_port)
    wait_until(lambda: not world.counts(1, polls=2) and caplog.messages, "the warning")
    assert f"the copy of {killed} does not count yet" in caplog.text
