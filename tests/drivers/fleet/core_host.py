"""The core of an agent on a virtual clock, with the real state machine and a faulty disk."""

import copy

from machine_client import MachineClient
from store_driver import fill, store_for
from virtual_runner import VirtualRunner

from fleet.content_store_driver import random_file
from fleet.faulty_disk import FaultyDisk
from peer.content.manifest import content_id
from peer.fleet.agent.core import AgentCore
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.store.store import ContentStore
from peer.progress import Fetched
from peer.tasks import Scope
from peer.transfer.announce.lease import PeerLease
from peer.transfer.download.errors import NoSource
from tracker_raft.versions import NEWEST


class Trackers(MachineClient):
    def _poll(self, operation, *_, **__):
        return super()._poll(copy.replace(operation, wait_ms=1))


class Host:
    """An agent, and its transfers."""

    def __init__(self, top, version=NEWEST, commands=None):
        self.top, self.runner, self.trackers = top, VirtualRunner(), Trackers(version=version)
        self.trackers.stop_clock()
        self.sources, self.verified = {}, []
        (top / "disk").mkdir()
        self.disk, self.commands, self.runs = FaultyDisk(top / "disk"), commands, 0
        self.start()
        self.wait(1)

    def start(self):
        """The agent before it ends as by a kill."""
        self.runner.pending.clear()
        self.runner.loops.clear()
        scope, self.runs = Scope(self.runner), self.runs + 1
        self.store = ContentStore(self.top / "disk" / "store", disk=self.disk)
        self.paths = PlacedPaths(self.store, lambda: ["here"])
        self.lease = PeerLease(self.trackers, "p", "127.0.0.1:1", scope=scope)
        self.unlisted, self.withdraw = self.lease.unlisted, self.lease.leave
        parts = scope, self.store, self.trackers, self, self.paths
        self.core = AgentCore(*parts, peer_id="p", run=self.runs, commands=self.commands)
        self.core.start()

    def fetch(self, fetch, into, needs_pieces):
        if (scanned := self.sources.get(fetch.content)) is None:
            raise NoSource("nobody has it")
        if not needs_pieces(scanned.manifest):
            return Fetched(into, fetch.content, 0, 0.0, 0)
        arriving = store_for(scanned, into, local=self.store.pieces)
        fill(arriving, scanned)
        arriving.finish()
        arriving.close()
        return Fetched(into, fetch.content, 0, 0.0, 0)

    def serve(self, scanned, on_withdrawn, *, later=False):
        content = content_id(scanned.manifest.encode())
        if later:
            self.lease.join_later(content)
        else:
            self.lease.join(content, complete=True)

    def verify(self, record, reference, *, earlier=False):
        self.verified.append(reference)

    def wait(self, seconds):
        for _ in range(seconds):
            self.trackers.skip(1)
            self.runner.advance(1)

    def place(self, name, file, *, has_source=True, **placement):
        scanned = random_file(self.top / file, 100)
        encoded = scanned.manifest.encode()
        content = content_id(encoded)
        sizes = {"manifest_bytes": len(encoded), "piece_bytes": scanned.manifest.piece_bytes}
        self.trackers.publish(name, content=content, size=100, replace=True, **sizes)
        self.trackers.place(name, **placement)
        if has_source:
            self.sources[content] = scanned
        return content

    def state(self, name):
        (row,) = self.trackers.rollout(name).hosts
        return row.state.value, row.message
