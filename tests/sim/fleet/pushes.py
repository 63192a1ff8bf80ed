"""Publishers that run the real ``push``, and the fleet that has them.

Each is a job that may pause or die at any call to the trackers. Only its files are modelled.
"""

from __future__ import annotations

import logging
from itertools import count
from types import SimpleNamespace
from unittest.mock import patch

from fleet.faulty_disk import PowerCut

from peer.fleet.pushing import clock, run
from peer.fleet.pushing.request import PushRequest
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.push_checks import NAME, PushChecks
from tests.sim.fleet.trackers import FAILURES, Client
from tests.sim.fleet.turns import Turns, wait_until
from tests.sim.fleet.versions import PIECE, version
from tests.sim.fleet.world import Fleet
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import NoTracker, OutcomeUnknown, P2PError
from tracker_raft.fleet.protocol.agents import STAGE_LEASE_MS
from tracker_raft.fleet.protocol.staging import CheckPush, CommitStage
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.operation_list import WRITES
from tracker_raft.settings import NO_AGENT
from tracker_raft.versions import NEWEST

LEASE_S = STAGE_LEASE_MS / 1000
FAULTS = ("killed", "killed-after", "killed-late", *FAILURES, "outage", "frozen")
"""The publisher dies before a call, before its reply, or before it arrives. Or the call fails. Or
for longer than its lease all calls fail, or the publisher stands still."""
AWAY_S = LEASE_S + 10
PATIENCE_S = AWAY_S + 5
"""A publisher repeats a call for so long."""
LONGEST_S = 200.0

_log = logging.getLogger(__name__)


class PushFleet(Fleet):
    def __init__(self, directory):
        super().__init__(directory)
        self.pushes: list[Publisher] = []
        self.names = PushChecks(self)
        self.trackers.after_entry = self.names.after_entry

    def __enter__(self):
        self._patches.enter_context(
            patch.object(clock, "time", SimpleNamespace(monotonic=self.now_s))
        )
        self._patches.enter_context(patch.object(clock, "OUTAGE_S", PATIENCE_S))
        self.directory.mkdir(parents=True)
        (self.directory / "source").write_text("It is listed, and stands for the version.")
        return super().__enter__()

    def __exit__(self, *error):
        try:
            for push in self.pushes:
                push.kill()
        finally:
            super().__exit__(*error)

    def step(self, *seconds):
        super().step(*seconds)
        for push in self.pushes:
            push.turns.run()

    def sources(self, content, asking):
        listed = self.swarm(content)
        serving = (one for one in self.pushes if one.peer_id in listed and not one.has_ended)
        return [*super().sources(content, asking), *serving]

    def sender_of(self, operation):
        sent = (push for push in self.pushes for one in push.sent if one is operation)
        return next(sent, None)

    def set_own_retention(self, number):
        self.operator.set_retention(versions_kept=number)
        self.names.versions_kept = number

    def start(self, number, **options):
        """Push the version with this number. It begins with the next step."""
        self.pushes.append(Publisher(self, number, **options))
        return self.pushes[-1]


class _Connection(Client):
    def __init__(self, push):
        super().__init__(push.fleet.trackers)
        self._clock = push.fleet.now_s
        self._cut_until_s = 0.0
        self._push = push

    def call(self, operation, **options):
        push = self._push
        if self.is_off:
            raise PowerCut
        push.pause_at(operation)
        fault = push.fault(operation) or ""
        if fault == "frozen":
            push.let_pass(AWAY_S)
        if fault == "outage":
            self._cut_until_s = self._clock() + AWAY_S
        self.is_cut = self._clock() < self._cut_until_s
        failure = {"killed": "unsent", "killed-after": "unanswered", "killed-late": "late"}.get(
            fault
        )
        self.fails = lambda _: failure or (fault if fault in FAILURES else None)
        push.sent.append(operation)
        if isinstance(operation, CheckPush):
            push.began_s = push.fleet.now_s()
        try:
            return super().call(operation, **options)
        except NoTracker, OutcomeUnknown:
            if failure is None:
                raise
            self.is_off = True
            raise PowerCut from None

    def status(self, *_, **__):
        return {"cluster_version": NEWEST}


class _Push(run.Push):
    """It pauses on the clock of the fleet, and serves a version in place of its files."""

    def __init__(self, push, request):
        peer = SimpleNamespace(client=push.client, bytes_served=0)
        super().__init__(peer, request, NO_AGENT)
        self._clock._cancel = SimpleNamespace(wait=push.let_pass, is_set=lambda: False)
        self._push = push

    def _serve(self, *_):
        push, manifest = self._push, self._push.version.manifest
        push.pause_at("hash")
        source = push.peer_id, "127.0.0.1:1", push.content
        self._clock.patiently(
            lambda: SwarmClient(push.client).join(*source, complete=True, lease_s=3600)
        )
        numbers = manifest.size, len(manifest.encode()), PIECE
        return NewFile(NAME, push.content, *numbers), lambda: ""


class Publisher:
    """One run of ``push``, and a source of its version."""

    def __init__(self, fleet, number, tags=("stable",), copies=1, anew=False, on=None, name=NAME):
        self.fleet, self.number, self.peer_id = fleet, number, f"p{len(fleet.pushes)}"
        self.tags, self.copies, self.anew = tuple(tags), copies, anew
        self.version = fleet.contents[version(number).content] = version(number)
        self.content = self.version.content
        self.pushed = self.error = None
        self.has_ended = self.is_waiting = False
        self.began_s = fleet.now_s()
        """When it asked whether it may push."""
        self.sent, self.hits = [], []
        self.is_paused = lambda operation: False
        """Asked at each step, before a call or before ``"hash"``."""
        self.fault = lambda operation: None
        """Returns one of :data:`FAULTS` for a call."""
        self.client = _Connection(self)
        self.turns = Turns(fleet.now_s)
        self.turns.once(self.peer_id, lambda: self._run(name, on))

    def __repr__(self):
        return f"{self.peer_id} (files {self.number})"

    def _run(self, name, on):
        source = self.fleet.directory / "source"
        request = PushRequest(source, name, self.tags, self.copies, on, anew=self.anew)
        try:
            self.pushed = _Push(self, request).run()
        except P2PError as error:
            self.error = error
        except PowerCut:
            return
        finally:
            self.has_ended = True
        _log.info("%6.1f s: %s: %s", self.fleet.now_s(), self, self.error or self.pushed.record)
        self.fleet.names.ended(self)

    @property
    def writes(self):
        return [one.op for one in self.sent if isinstance(one, WRITES)]

    @staticmethod
    def commits(operation):
        return isinstance(operation, CommitStage)

    def let_pass(self, seconds):
        until_s = self.fleet.now_s() + seconds
        wait_until(lambda: self.fleet.now_s() >= until_s)

    def pause_at(self, step):
        while self.is_paused(step):
            self.is_waiting = True
            self.let_pass(0.1)
        self.is_waiting = False

    def fail_at(self, at, fault):
        numbers = count()

        def fails(operation):
            if next(numbers) != at:
                return None
            self.hits.append(operation.op)
            return fault

        self.fault = fails

    def finish(self):
        self.turns.run()
        has_ended = self.fleet.run(LONGEST_S, lambda: self.has_ended)
        require(
            has_ended, Promise.SOUND, f"{self} never ends: {[one.op for one in self.sent[-6:]]}"
        )
        return self

    def kill(self):
        self.client.is_off = self.has_ended = True
        self.turns.kill()

    def offers(self, content, span=None):
        return True

    def send(self, content, span):
        return self.version.piece(span)
