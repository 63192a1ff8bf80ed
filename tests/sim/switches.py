"""Clients that roll out: they pace a placement, and take turns as its agents, well or badly."""

from __future__ import annotations

from copy import replace
from random import Random
from typing import Any

from tests.sim.operations import PIECE_BYTES, content_of
from tracker_raft.fleet.protocol.copies import RegisterAgent
from tracker_raft.fleet.protocol.placements import AddPlacement, ReadRollout
from tracker_raft.fleet.protocol.releases import ReadReleases
from tracker_raft.fleet.protocol.rollouts import Preheat, ReportRunning, ReportSwitch, SkipHost
from tracker_raft.fleet.protocol.turns import ReadSwitches, ReportTurn, RetryRollout, TurnStep
from tracker_raft.protocol.files import Publish
from tracker_raft.protocol.operation import Operation

LAST_DIGIT = 6
"""Of the seeds with rollouts. Those that catch mutants end in others, and keep their histories."""
BEGIN_SHARE = 0.05
READ_SHARE = 0.2
GO_ON_SHARE = 0.7
LEASE_MS = 4_000


class Switcher:
    """One client's rollouts. It has a generator of its own, and leaves the other draws alone."""

    def __init__(self, client: str, seed: int) -> None:
        self._client, self._random = client, Random(f"{client} switches {seed}")
        self._name = f"{client}/paced"
        self._is_on = seed % 10 == LAST_DIGIT
        self._version = 1
        self._next: list[Operation] = []

    def draw(self, step: int) -> Operation | None:
        """The write number ``step``; None: it is not about a rollout."""
        if not self._happens(GO_ON_SHARE if self._next else BEGIN_SHARE):
            return None
        self._next = self._next or self._plan(step)
        drawn = self._next.pop(0)
        if isinstance(drawn, ReportTurn):
            return replace(drawn, version=self._version, serial=step)
        return drawn

    def draw_read(self) -> Operation | None:
        """None: the next read is not about a rollout."""
        reads = ReadSwitches(), ReadRollout(self._name), ReadReleases()
        return self._random.choice(reads) if self._happens(READ_SHARE) else None

    def _happens(self, share: float) -> bool:
        return self._is_on and self._random.random() < share

    def _plan(self, step: int) -> list[Operation]:
        name, content = self._name, content_of(f"{self._name}/{step}")
        on, hosts = f"team={self._client}", [f"{self._client}-server{number}" for number in (1, 2)]

        def turn(host: int, what: TurnStep) -> Operation:
            """The first host has an agent of release 0.4.0."""
            kind = ReportSwitch if host else ReportTurn
            return kind(hosts[host], 1, name, 1, content, what.value)

        failure = [turn(0, TurnStep.RETURNING), turn(0, TurnStep.FAILED), turn(1, TurnStep.ASK)]
        retry = RetryRollout(name), turn(0, TurnStep.ASK), turn(0, TurnStep.DONE)
        skip = SkipHost(name, hosts[0]), ReportRunning(hosts[0], 1, name, 1, True)
        preheat = Preheat(name, f"host={hosts[1]}", ttl_ms=LEASE_MS)
        done = turn(0, TurnStep.DONE)
        ends = [preheat], [done], [*failure, *skip], [*failure, *retry]
        return [
            Publish(name, content, 1, 100, PIECE_BYTES, replace=True),
            AddPlacement(name, on, at_once=1),
            *(RegisterAgent(one, one, on, lease_ms=LEASE_MS, run=1) for one in hosts),
            turn(0, TurnStep.ASK),
            turn(1, TurnStep.ASK),
            *self._random.choice((*ends, ends[-1])),
            turn(1, TurnStep.ASK),
        ]

    def told(self, operation: Operation, reply: dict[str, Any]) -> None:
        """``operation`` has this reply from the log."""
        if isinstance(operation, Publish) and operation.name == self._name:
            self._version = reply["ok"]["file"]["version"] if "ok" in reply else self._version
