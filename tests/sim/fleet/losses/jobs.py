"""Runs the real ``push`` on real files. Only its peer is modelled, which sends pieces by a call."""

from contextlib import contextmanager, suppress
from io import BytesIO
from types import SimpleNamespace

from fleet.faulty_disk import PowerCut

from peer.fleet.pushing.request import NOTHING, PushRequest
from peer.fleet.pushing.run import Push
from tests.sim.fleet.trackers import Client
from tests.sim.fleet.turns import Turns, wait_until
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import P2PError
from tracker_raft.settings import NO_AGENT

PATIENCE_S = 45.0


class Connection(Client):
    def __init__(self, fleet):
        super().__init__(fleet.trackers)
        self._clock = fleet.now_s
        self.before = lambda operation: None

    def call(self, operation, **options):
        self.before(operation)
        return super().call(operation, **options)

    def status(self, *_, **__):
        return {"cluster_version": self._trackers.machine.version}


class Job:
    """One push, which stands still before the operation ``stands_at``."""

    bytes_served = 0

    def __init__(self, fleet, files, name, *, stands_at=None, **options):
        path, files = (NOTHING, {}) if files is NOTHING else (fleet.write(files), files)
        self.fleet, self.files, self.peer = fleet, files, f"job{len(fleet.jobs)}"
        self.request = PushRequest(path, name, **options)
        self.stands_at, self.is_standing = stands_at, False
        self.pushed = self.error = self.last_sent = None
        self.has_ended = self.has_committed = False
        self.served, self.paths = set(), {*files}
        self.sources = SimpleNamespace(peer=self.peer, service=self)
        self.client = Connection(fleet)
        self.client.before, self.client.pause = self._before, self.let_pass
        self.turns = Turns(fleet.now_s)
        self.turns.once(self.peer, self._run)

    def _run(self):
        push = Push(self, self.request, NO_AGENT)
        push._clock._cancel = SimpleNamespace(wait=self.let_pass, is_set=lambda: False)
        push._clock.limit_s = PATIENCE_S
        push._clock.limit = Deadline(PATIENCE_S, self.fleet.now_s) if self.request.wait else None
        try:
            self.pushed = push.run()
            if self.request.wait:
                self.pushed = push.wait(self.pushed)
        except P2PError as error:
            self.error = error
        finally:
            self.has_ended = True
            with suppress(PowerCut):
                push.close()

    def _before(self, operation):
        while operation.op == self.stands_at:
            self.is_standing = True
            self.let_pass(0.1)
        self.is_standing, self.last_sent = False, operation

    def let_pass(self, seconds):
        until_s = self.fleet.now_s() + seconds
        wait_until(lambda: self.fleet.now_s() >= until_s)

    def go_on(self, stands_at=None):
        self.stands_at, self.is_standing = stands_at, False
        self.fleet.advance(self)

    def kill(self):
        self.client.is_off = self.has_ended = True
        self.stands_at = None
        self.turns.kill()

    # -- as the peer of the push ------------------------------------------------------------------

    def listen(self):
        pass

    def resolve(self, reference, *, fresh):
        return SimpleNamespace(record=self.client.lookup(reference))

    def list_files(self, content, **_):
        return self.fleet.contents[content].manifest

    def open(self, content, path, **_):
        return BytesIO(self.fleet.contents[content].files[path])

    def serve(self, scanned, on_withdrawn, holder):
        self._join(scanned.manifest, complete=True)

    @contextmanager
    def serving_some(self, manifest, own, *, only_ends):
        content = self._join(manifest, complete=False)
        self.paths = {one.path for one in own.manifest.files}
        try:
            yield SimpleNamespace(id=content, encoded=manifest.encode())
        finally:
            self.release(content, None)

    def _join(self, manifest, complete):
        self.served.add(content := self.fleet.learn(manifest).content)
        SwarmClient(self.client).join(
            self.peer, "127.0.0.1:1", content, complete=complete, lease_s=60
        )
        return content

    def release(self, content, holder):
        self.served.discard(content)
        with suppress(P2PError):
            SwarmClient(self.client).leave(self.peer, content)

    # -- as a source ------------------------------------------------------------------------------

    def offers(self, content, span=None):
        files = self.fleet.contents[content].manifest.files
        return span is None or files[span.file].path in self.paths

    def send(self, content, span):
        return self.fleet.contents[content].piece(span)
