"""Agents as processes: a drain, ``store gc``, clones, and what ends an agent."""

import os
import random
import shutil
import signal
import socket
import subprocess
from contextlib import ExitStack

import pytest
from fleet.agent_world import socket_directory
from peer_limits import command
from waiting import wait_until

from peer import Peer
from peer.fleet.store.store import ContentStore
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.cluster.local import Cluster
from tracker_raft.identity.join_token import JoinToken

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]


class Site:
    def __init__(self, ends, directory):
        self.ends, self.directory = ends, directory
        self.trackers = ends.enter_context(Cluster.up(1, data_dir=directory / "t")).endpoints[0]
        self.sockets = ends.enter_context(socket_directory())
        self.client = ends.enter_context(TrackerClient([self.trackers]))

    def start(self, *arguments, agent="none"):
        process = command(*arguments, "--trackers", self.trackers, P2P_AGENT=str(agent))
        return self.ends.enter_context(process)

    def run(self, *arguments):
        process = self.start(*arguments)
        said = "".join(process.communicate(timeout=60))
        return process.returncode, said

    def agent(self, name, *options):
        """Returns the process and its peer id, once it is listed."""
        store = "--store", self.directory / name
        process = self.start("agent", *store, *options, agent=self.sockets / name)
        peer = process.stdout.readline().split()[1]
        wait_until(lambda: peer in self.live(), "the agent is listed")
        return process, peer

    def live(self):
        return {one.peer for one in self.client.agents() if one.state == "live"}


@pytest.fixture
def site(own_machine):
    with ExitStack() as ends:
        yield Site(ends, own_machine)


def test_a_drain_moves_the_last_copy_of_a_tagged_version(site, tmp_path):
    _, old = site.agent("old")
    (tmp_path / "m").write_bytes(random.Random(1).randbytes(100_000))
    with Peer([site.trackers], agent=False) as publisher:
        publisher.share(tmp_path / "m", "m")
        site.client.keep("m", 1)
        wait_until(lambda: site.client.copies("m").is_complete, "it is kept")
    site.client.keep("m", 0)
    assert site.run("tag", "m@v1", "good")[0] == 0

    def gc():
        store = ContentStore(site.directory / "old")
        wait_until(lambda: not any(one.placed for one in store.contents()), "the agent lets go")
        return site.run("store", "gc", "--limit", "1", "--store", store.directory)

    status, said = gc()
    assert (status, "copies that the cluster needs" in said) == (status, True), said
    status, said = site.run("drain", old, "--wait", "--timeout", "1s")
    assert (status, "still needed for m@v1" in said) == (status, True), said
    waiting = site.start("drain", old, "--wait")
    assert "no agent" in waiting.stderr.readline()
    _, new = site.agent("new")
    assert waiting.wait(60) == 0
    assert gc()[0] == 0
    assert site.client.copies("m").holders == (new,)
    assert site.run("drain", old, "--undo")[0] == 0
    assert not any(one.draining for one in site.client.agents())


def test_clones_count_separately_and_end_when_they_lose_their_store_or_socket(site):
    first, peer = site.agent("first")
    first.send_signal(signal.SIGSTOP)  # or it may rename a file that is about to be copied
    os.waitid(os.P_PID, first.pid, os.WSTOPPED)
    subprocess.run(["cp", "-a", "first", "clone"], cwd=site.directory, check=True)
    first.send_signal(signal.SIGCONT)
    clone, same = site.agent("clone")
    assert same == peer
    wait_until(lambda: len(site.live()) == 2, "one of them has a new id")
    shutil.rmtree(site.directory / "first" / "files")
    (site.sockets / "clone").unlink()
    for process in (first, clone):
        assert "the agent has lost" in process.communicate(timeout=60)[1]
        assert process.returncode == 1
    wait_until(lambda: not site.live(), "they have ended their leases")


@pytest.mark.seconds(10)
@pytest.mark.parametrize(("is_service", "status"), [(False, 1), (True, 3)])
def test_an_agent_ends_when_its_key_is_revoked(site, monkeypatch, is_service, status):
    """The systemd units do not restart a service after status 3."""
    if is_service:
        systemd = site.ends.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        systemd.bind(str(site.sockets / "notify"))
        monkeypatch.setenv("NOTIFY_SOCKET", systemd.getsockname())
    identity = site.directory / "gpu1"
    join_cluster(JoinToken.parse(site.client.join_line("reader")), identity, "gpu1")
    process, _ = site.agent("store", "--identity", identity)
    assert site.run("revoke", "gpu1")[0] == 0
    said = process.communicate(timeout=120)[1]
    assert (process.returncode, "the trackers refuse this agent" in said) == (status, True), said
