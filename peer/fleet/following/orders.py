"""Lets a subscriber act as the switch command of this host's agent
(:mod:`peer.fleet.agent.workers`).

The subscriber keeps a connection to the agent's socket open. The agent says there whether the name
is placed, and which version to load. It takes the end of that connection for the worker's death,
unless the worker has said that it leaves.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from peer.fleet.agent_socket.connection import AgentFailed, LocalAgent
from peer.fleet.agent_socket.events import Order
from peer.fleet.following.family import Family
from peer.following.options import LOG
from peer.tasks import Cancel, Scope
from tracker_raft.client.transport.outages import Trouble

RETRY_S: Final = 0.5
RESTART_S: Final = 60.0
"""How long a subscriber waits for an agent that has gone, before it asks the trackers instead."""
LEAVE_S: Final = 2.0


class Standing(NamedTuple):
    """The order in force."""

    order: Order | None
    """None means that the agent has not answered yet."""
    replaced: Cancel
    agent: Path | None = None


class Orders:
    """The connection of one subscriber to the agent at one of ``sockets``, which may come and go.
    ``family`` learns when the subscriber begins to take turns."""

    def __init__(
        self,
        sockets: Sequence[Path],
        reference: str,
        cluster: Sequence[str],
        program: str,
        family: Family,
    ) -> None:
        self.standing = Standing(None, Cancel())
        self.obstacle = "it has no agent"
        """Why the subscriber takes no turns, if it does not."""
        self._sockets, self._reference, self._cluster = sockets, reference, cluster
        self._program = program
        self._absence, self._heard_s, self._family = Trouble(LOG, reference), -math.inf, family
        self._has_left, self._answered = False, threading.Event()
        """The event is set except between a request for orders and the first of them."""
        self._answered.set()
        # It outlives the peer's scope, so that a clean end is not taken for a death.
        self._scope = Scope()
        if sockets:
            self._scope.every("subscriber-orders", self._listen)
        else:
            self._set(Order())

    def _listen(self, _now_s: float) -> float:
        self._family.stay_in_parent()
        obstacle = f"no agent listens at {self._sockets[0]}"
        for place in self._sockets:
            try:
                self._answered.clear()
                if not self._has_left and place.is_socket():
                    self._listen_at(place)
            except (AgentFailed, OSError) as error:
                obstacle = f"the agent at {place} does not serve it ({error})"
            finally:
                self._answered.set()
        self.obstacle, order = obstacle, self.standing.order
        if order is not None and order.is_placed and not self._scope.cancel.is_set():
            self._absence.began("the agent has stopped; the loaded version stays in use")
        if self._scope.now_s() > self._heard_s + RESTART_S:
            self._set(Order())
        return RETRY_S

    def _listen_at(self, place: Path) -> None:
        worker = self._reference, self._cluster, {"program": self._program, **self._family.about()}
        with LocalAgent(place).orders(*worker, self._scope.cancel) as orders:
            try:
                for order in orders:
                    self._absence.ended("the agent is back")
                    self.obstacle = "the reference is not placed on this host"
                    self._set(order if order.is_placed else Order(), place)
                    self._answered.set()
            finally:
                self._family.stay_in_parent()
                self._heard_s = self._scope.now_s()

    def _set(self, order: Order, agent: Path | None = None) -> None:
        if order != (before := self.standing).order:
            self.standing = Standing(order, Cancel(), agent)
            before.replaced.set()
            if order.is_placed:
                self._family.joined()

    def report(self, standing: Standing, failure: str, until: Cancel) -> None:
        """Send the outcome of an order to the agent. An empty ``failure`` is a success."""
        assert standing.agent is not None
        assert standing.order is not None
        while not until.is_set():
            self._family.stay_in_parent()
            with suppress(AgentFailed):
                LocalAgent(standing.agent).report(standing.order, failure, until)
                return
            until.wait(RETRY_S)

    def leave(self) -> None:
        """Tell the agent that this worker goes, without a verdict on a version that is being
        loaded. A program that has crashed does not say so, and the agent sees a death."""
        self._has_left = True
        if self._family.has_crashed:
            return
        if not self._answered.is_set():  # only an order has the id under which the agent knows it
            self._answered.wait(LEAVE_S)
        order, _, agent = self.standing
        if order is not None and order.is_placed and agent is not None:
            with suppress(AgentFailed):
                LocalAgent(agent, answer_s=LEAVE_S).report(order, None)

    def close(self) -> None:
        self._family.stay_in_parent()
        self.leave()
        self._scope.close()
