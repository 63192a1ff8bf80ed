"""Agents with a mirror in this process, a Hub on loopback, and trackers in memory."""

import threading
from contextlib import ExitStack, contextmanager

import urllib3
from fleet.agent_world import socket_directory
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK

from bench.harness.hub import FakeHub
from peer import Peer
from peer.fleet.agent.ownership import listening, owned
from peer.fleet.store.disk import DISK
from peer.fleet.store.store import ContentStore
from peer.gateways.host import HostAgent
from peer.gateways.hub import upstream
from peer.gateways.hub.options import MirrorOptions
from peer.origins import files, lingering, work
from tracker_raft.config import Address, MachineLimits


class Host:
    """One agent, and a client of its mirror."""

    def __init__(self, directory, trackers, names=(), disk=DISK, oci=None, **of_peer):
        self.store, self.said = ContentStore(directory, disk=disk), []
        options = {"oci": oci} if oci else {"mirror": MirrorOptions(Address("127.0.0.1", 0), names)}
        with ExitStack() as ends:
            peer_id = ends.enter_context(owned(directory))
            socket = ends.enter_context(socket_directory()) / "agent"
            _, listener = ends.enter_context(listening(str(socket)))
            self.peer = ends.enter_context(
                Peer(client=trackers, limits=QUICK, peer_id=peer_id, agent=False, **of_peer)
            )
            parts = self.store, self.peer, trackers, listener
            agent = ends.enter_context(HostAgent(*parts, **options, on_event=self.said.append))
            self.url = (agent.oci or agent.mirror).endpoint
            self._pool = ends.enter_context(urllib3.PoolManager(retries=False, timeout=60))
            self.close = ends.pop_all().close

    def ask(self, target, method="GET", token="", stream=False, body=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if token:
            headers["Authorization"] = f"Bearer {token}"
        options = {"headers": headers, "body": body, "preload_content": not stream}
        return self._pool.request(method, self.url + target, redirect=False, **options)

    def read(self, path, repo="org/model", revision="main", **options):
        reply = self.ask(f"/{repo}/resolve/{revision}/{path}", **options)
        assert reply.status in (200, 206), reply.data
        return reply.data


class World:
    def __init__(self, directory, hub, ends, patch):
        self.directory, self.hub, self.ends, self._patch = directory, hub, ends, patch
        self.trackers = MachineClient(MachineLimits(origin_claim_ms=60_000))

    def read_lost_parts_soon(self):
        """Before the first host. Not in tests that count bytes: a reader may lose its claim."""
        self.trackers = MachineClient(MachineLimits(origin_claim_ms=200))
        self._patch.setattr(work, "LOST_ALONE_S", 0.05)
        self._patch.setattr(work, "ALONE_S", 0.05)  # after wrong hashes, it reads without the swarm

    def host(self, name="a", **options):
        host = Host(self.directory / name, self.trackers, **options)
        self.ends.callback(host.close)
        return host

    def hold_from(self, offset):
        """The Hub sends no byte of a file from ``offset`` on, until the event is set."""
        go = threading.Event()
        self.ends.callback(go.set)

        def alter(at, chunk):
            assert at < offset or go.wait(60)
            return chunk

        self.hub.alter = alter
        return go


@contextmanager
def mirror_world(directory, patch):
    be_patient(patch.setattr)
    with FakeHub() as hub, ExitStack() as ends:
        patch.setenv("HF_ENDPOINT", hub.url)
        patch.setattr(upstream, "BRANCH_S", 0)  # a push shows at once
        patch.setattr(files, "PAUSE_MIN_S", 0.001)
        patch.setattr(work, "POLL_S", 0.02)
        patch.setattr(lingering, "OFFER_S", 0.05)
        yield World(directory, hub, ends, patch)
