"""Clients that roll out: they pace a placement, and take turns as its agents, well or badly."""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Any

from tests.sim.operations import PIECE_BYTES, content_of
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import Operation, TurnStep

BEGIN_SHARE = 0.01
GO_ON_SHARE = 0.7
LEASE_MS = 4_000


class Switcher:
    """One client's rollouts. It has a generator of its own, and leaves the other draws alone."""

    def __init__(self, client: str, seed: int) -> None:
        self._client, self._random = client, Random(f"{client} switches {seed}")
        self._name = f"{client}/paced"
        self._version = 1
        self._next: list[Operation] = []

    def draw(self, step: int) -> Operation | None:
        """The write number ``step``; None: it is not about a rollout."""
        if self._random.random() >= (GO_ON_SHARE if self._next else BEGIN_SHARE):
            return None
        self._next = self._next or self._plan(step)
        drawn = self._next.pop(0)
        if isinstance(drawn, commands.ReportTurn):
            return replace(drawn, version=self._version, serial=step)
        return drawn

    def _plan(self, step: int) -> list[Operation]:
        name, content = self._name, content_of(f"{self._name}/{step}")
        on, hosts = f"team={self._client}", [f"{self._client}-server{number}" for number in (1, 2)]

        def turn(host: int, what: TurnStep) -> Operation:
            return commands.ReportTurn(hosts[host], 1, name, 1, content, what.value)

        failure = [turn(0, TurnStep.RETURNING), turn(0, TurnStep.FAILED), turn(1, TurnStep.ASK)]
        retry = commands.RetryRollout(name), turn(0, TurnStep.ASK), turn(0, TurnStep.DONE)
        ends = [], [turn(0, TurnStep.DONE)], failure, [*failure, *retry]
        return [
            commands.Publish(name, content, 1, 100, PIECE_BYTES, replace=True),
            commands.AddPlacement(name, on, at_once=1),
            *(commands.RegisterAgent(one, one, on, lease_ms=LEASE_MS, run=1) for one in hosts),
            turn(0, TurnStep.ASK),
            turn(1, TurnStep.ASK),
            *self._random.choice((*ends, ends[-1])),
            turn(1, TurnStep.ASK),
        ]

    def told(self, operation: Operation, reply: dict[str, Any]) -> None:
        """``operation`` has this reply from the log."""
        if isinstance(operation, commands.Publish) and operation.name == self._name:
            self._version = reply["ok"]["file"]["version"] if "ok" in reply else self._version
