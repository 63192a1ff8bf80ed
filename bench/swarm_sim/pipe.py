"""A connection of a simulated swarm."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from bench.swarm_sim.links import Flow
from peer.content.pieces import Run
from peer.transfer.swarm.lending import Loan, LoanState
from peer.transfer.upload.send_queue import SendQueue

LOOK_S = 0.25
"""How often a connection without work looks whether something is to be taken over when nothing is
free any more. The product does so every 0.1 s; nothing is taken over before 0.25 s."""
LOOK_EARLY_S = 2.0
"""The same as long as pieces are free."""
LOOK_AT_LEAST_S = 5.0
"""The same where the source has nothing that is lacking: it may be time to let it go."""


class Named(Protocol):
    """An end of a connection, as far as the connection itself needs it."""

    name: str


class Pipe[End: Named]:
    """A connection: ``node`` fetches from ``source`` over one flow."""

    __slots__ = (
        "began_s", "bytes", "closed", "computed_s", "flow", "greeted", "is_retired", "left",
        "loan", "look_at_s", "node", "queue", "since_s", "source", "starting", "untold", "version",
    )  # fmt: skip
    was_invited = False

    def __init__(self, node: End, source: End, flow: Flow, now_s: float) -> None:
        self.node, self.source, self.flow = node, source, flow
        self.queue: deque[tuple[Run, int]] = deque()
        """Runs that were asked for, each with the pieces of it that came."""
        self.loan: Loan[None] = Loan(
            node.name, source.name, LoanState.DIALLING, now_s, is_accepted=True
        )
        self.greeted = self.is_retired = self.closed = self.starting = False
        self.left = 0.0
        """Bytes of the piece that is under way, as of ``since_s``."""
        self.began_s = self.since_s = self.look_at_s = 0.0
        self.computed_s = 0.0
        """The time at which both processors are done with that piece."""
        self.version = 0
        """Of the event that tells the end of the piece; older ones are void."""
        self.bytes = 0
        self.untold: list[int] = []
        """The pieces of the present run, which are passed on together."""

    @property
    def active(self) -> bool:
        return self.flow in self.flow.links[0].flows

    def __repr__(self) -> str:
        return f"<Pipe {self.source.name} to {self.node.name}, {len(self.queue)} runs>"


class Sending(Protocol):
    """What a line needs of the simulated world: its clock."""

    now_s: float

    def after(self, seconds: float, what: Callable[[Any], object], about: Any) -> None: ...


class Line[End: Named]:
    """Who may send, and who waits: the send queue of a node, on the clock of the run."""

    def __init__(self, world: Sending, turn: Callable[[Pipe[End]], object]) -> None:
        """``turn``: called with each connection that has waited and may send now."""
        self._world, self._turn = world, turn
        self._queue: SendQueue[Pipe[End]] = SendQueue()
        self._timed = False

    def ask(self, pipe: Pipe[End], size: int, is_far: bool) -> bool:
        """Whether ``pipe`` may send now; if not, its turn will come."""
        may = self._queue.ask(pipe, self._world.now_s, size=size, is_far=is_far)
        if not may:
            self.go_on()
        return may

    def sent(self, pipe: Pipe[End], size: int) -> None:
        """Its run has arrived."""
        self._queue.sent(pipe, size, self._world.now_s)
        self.leave(pipe)

    def leave(self, pipe: Pipe[End]) -> None:
        """It has sent, has nothing to send, or the connection has ended."""
        self._queue.leave(pipe)
        self.go_on()

    def go_on(self, timed: bool = False) -> None:
        """Give the turns that are free now; the rest in time."""
        self._timed = self._timed and not timed
        now_s = self._world.now_s
        while (pipe := self._queue.next(now_s)) is not None:
            self._turn(pipe)
        if self._queue.waiting and not self._timed:
            self._timed = True
            self._world.after(self._queue.wait_s(now_s), self.go_on, True)

    def __repr__(self) -> str:
        return f"<Line {self._queue}>"
