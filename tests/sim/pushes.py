"""Clients that push: they stage a version, hold its copy as an agent, and commit it or die."""

from __future__ import annotations

import re
from copy import replace
from random import Random
from typing import Any

from tests.sim.operations import ADDRESS, PIECE_BYTES, TAG, content_of, pushed
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReportCopies
from tracker_raft.fleet.protocol.staging import CommitStage, EndStage, RenewStage, Stage
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.swarm import Join

BEGIN_SHARE = 0.02
GO_ON_SHARE = 0.7
LEASE_MS = 4_000


class Pusher:
    """What one client pushes. It has a generator of its own, and leaves the other draws alone."""

    def __init__(self, client: str, seed: int) -> None:
        self._client, self._random = client, Random(f"{client} {seed}")
        self._content = b""
        self._next: list[Operation] = []

    def draw(self, step: int) -> Operation | None:
        """The write number ``step``; None: it is not about a push."""
        if self._random.random() >= (GO_ON_SHARE if self._next else BEGIN_SHARE):
            return None
        self._next = self._next or self._plan(step)
        return self._next.pop(0)

    def _plan(self, step: int) -> list[Operation]:
        random, agent = self._random, f"{self._client}-agent"
        if not self._content or random.random() < 0.7:  # else it is a retry
            self._content = content_of(f"{self._client}/pushed/{step}")
        lease = pushed(self._client), self._content, 1 + step
        wish = {"copies": 1, "on": f"host={agent}", "lease_ms": LEASE_MS}
        steps = [
            RegisterAgent(agent, agent, lease_ms=LEASE_MS),
            Join(agent, ADDRESS, self._content, complete=True, lease_ms=LEASE_MS),
            ReportCopies(agent, 0, (self._content,), room_bytes=100),
            Stage(*lease, 1, 100, PIECE_BYTES, (TAG,), **wish),
            RenewStage(*lease),
            CommitStage(*lease, (TAG,)),
            EndStage(*lease, finished=random.random() < 0.5),
        ]
        return steps[: random.choice((4, 6, 7, 7))]

    def told(self, operation: Operation, reply: dict[str, Any]) -> None:
        """``operation`` has this reply from the log."""
        match operation:
            case ReportCopies() if found := re.search(
                r"at revision (\d+)", reply.get("message", "")
            ):
                self._next.insert(0, replace(operation, revision=int(found[1])))
            case Stage() if "ok" not in reply:
                self._next = []
