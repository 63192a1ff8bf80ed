"""Describes a *worker*: one subscriber with a ``load`` function
(:mod:`peer.fleet.following.orders`). It has one order at a time, the version that it should have.
Pure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from peer.fleet.agent_socket.events import Order
from tracker_raft.protocol.records import FileRecord

AWAY_S: Final = 60.0
"""How long the restart of a server may take."""


@dataclass(eq=False)
class Worker:
    id: str
    reference: str
    process: str
    wake: Callable[[], object]
    """Reports that the worker has a new order."""
    parent: str = ""
    """The process from which it has inherited its subscriber, if any."""
    is_bare: bool = False
    """Whether it has connected without a version."""
    program: str = ""
    """It is empty for a subscriber of release 0.7.0."""
    is_awaited: bool = True
    is_left_over: bool = False
    """Whether its parent has closed, so that its program has ended on purpose."""
    order: Order = field(default_factory=Order)
    verdict: str | None = None
    """Why its order has failed. Empty text is a success, and None means no answer yet."""
    loaded: FileRecord | None = None
    first: FileRecord | None = None
    """The version with which it was told to begin."""
    joined_s: float = 0.0
    loaded_s: float = 0.0
    loads: tuple[int, float] | None = None
    """The version of the oldest order that it has not answered, and when that answer is due."""
    serves: bool = False
    """Whether a server has forked it as its worker, so that it closes when it ends on purpose."""

    @property
    def name(self) -> str:
        return f"process {self.process}" + (f" ({self.program})" if self.program else "")

    @property
    def version(self) -> FileRecord | None:
        """The version that it has, or else the first one that it loads."""
        return self.loaded or self.first
