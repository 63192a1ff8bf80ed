"""Lets the programs of this host that follow a placed name act as its switch command.

A *worker* is one follower with a ``load`` function (:mod:`peer.following.orders`). It has one order
at a time: the version that it should have.

Rules
-----
* A switch succeeds when all workers have loaded its version. It fails as soon as one raises an
  error or dies, and the return then orders all of them back. A worker that closes has no say.
* A host without a worker has no server. It first waits a moment for workers that may be restarting
  or connecting again.
* A new worker gets the version of the running switch, or else the one that the host runs.
* The owner's shell command, if there is one, runs after the workers have succeeded.
* A reference that has had a worker keeps its journal entry when the agent restarts.
"""

from __future__ import annotations

import hashlib
import itertools
import secrets
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from peer.agent.paths import PlacedPaths
from peer.agent.reports import cut_message
from peer.agent.switch_commands import NO_SERVER, Switch, SwitchCommands
from peer.store.local.journal import Journal
from peer.support.agent_socket.events import Order
from peer.tasks import Cancel
from peer.tasks.scope import Closing
from tracker_raft.errors import LocalError
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.own_files import make_directories

GATHER_S: Final = 5.0
"""How long workers may take to connect after the agent has started, or the last one has gone."""


@dataclass(eq=False)
class Worker:
    reference: str
    process: str
    wake: Callable[[], object]
    """Reports that the worker has a new order."""
    id: str = field(default_factory=lambda: secrets.token_hex(8))
    order: Order = field(default_factory=Order)
    has_loaded: bool = False
    loads: int = 0
    """The version of the oldest order that it has not answered, or 0."""


@dataclass
class _Served:
    """The state of a placed reference that has had workers."""

    running: FileRecord | None
    gathered_s: float = 0.0
    """No switch succeeds before this time, because further workers may connect."""
    vacant_s: float = 0.0
    """Before this time, the host does not count as having no server."""
    switch: FileRecord | None = None
    failure: str = ""


class Workers:
    """Implements :class:`SwitchCommands` with workers, followed by ``shell``. Any thread may call
    it. ``marks`` is a directory in the store, and ``limit_s`` gives a reference's time limit."""

    def __init__(
        self,
        paths: PlacedPaths,
        marks: Path,
        shell: SwitchCommands | None,
        limit_s: Callable[[str], float],
    ) -> None:
        self._paths, self._marks, self._shell, self._limit_s = paths, marks, shell, limit_s
        self._changed = threading.Condition()
        self._workers: dict[str, Worker] = {}
        self._served: dict[str, _Served] = {}
        self._numbers = itertools.count(1)
        self._is_closed = False

    def start(self, journal: Journal, on_served: Callable[[], object]) -> None:
        """Resume from ``journal``. ``on_served`` is called for a reference's first worker."""
        self._journal, self._on_served = journal, on_served
        self._gathered_s = time.monotonic() + GATHER_S
        for reference in journal.entries():
            if self._mark(reference).exists():
                self._served[reference] = _Served(None, self._gathered_s)

    def close(self) -> None:
        """Stop judging, because the agent is about to end all connections."""
        with self._changed:
            self._is_closed = True

    def _mark(self, reference: str) -> Path:
        return self._marks / hashlib.sha256(f"load {reference}".encode()).hexdigest()

    # -- for the agent ----------------------------------------------------------------------------

    def command_for(self, name: str) -> str | None:
        command = None if self._shell is None else self._shell.command_for(name)
        return command or (f"load {name}" if name in self._served else None)

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        outcome = self._load(switch, cancel)
        shell = self._shell
        if outcome not in (None, NO_SERVER) or not (shell and shell.command_for(switch.name)):
            return outcome
        return outcome if (last := shell.run(switch, cancel)) == NO_SERVER else last

    def _load(self, switch: Switch, cancel: Cancel) -> str | None:
        with cancel.waking(self._notify), self._changed:
            if (served := self._served.get(switch.name)) is None:
                return NO_SERVER
            served.switch, served.failure = switch.record, ""
            if switch.is_return:
                served.running = switch.record
            for worker in self._of(switch.name):
                self._order(worker, served)
            try:
                outcome = self._outcome(switch.name, served, cancel)
            finally:
                served.switch = None
            if outcome in (None, NO_SERVER):
                served.running = switch.record
            return outcome

    def _outcome(self, reference: str, served: _Served, cancel: Cancel) -> str | None:
        limit_s = self._limit_s(reference)
        late_s = time.monotonic() + limit_s
        while not served.failure:
            if cancel.is_set():
                raise Closing("the switch was stopped")
            workers = self._of(reference)
            loading = [one for one in workers if not one.has_loaded]
            until_s = (
                late_s if loading else max(served.gathered_s, 0 if workers else served.vacant_s)
            )
            if (left_s := until_s - time.monotonic()) > 0:
                self._changed.wait(min(left_s, threading.TIMEOUT_MAX))
            elif loading:
                return (
                    f"process {loading[0].process} is still in load() of v{loading[0].loads} after "
                    f"the time limit of {limit_s:g} s; restart it, or raise --switch-timeout"
                )
            else:
                return None if workers else NO_SERVER
        return cut_message(served.failure)

    def _of(self, reference: str) -> list[Worker]:
        return [one for one in self._workers.values() if one.reference == reference]

    def _order(self, worker: Worker, served: _Served) -> None:
        record, is_switch = served.switch or served.running, served.switch is not None
        worker.order = Order(worker.id, next(self._numbers), record, is_switch)
        worker.has_loaded = False
        worker.loads = worker.loads or (0 if record is None else record.version)
        worker.wake()

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()

    # -- for the workers --------------------------------------------------------------------------

    def join(self, worker: Worker) -> None:
        with self._changed:
            self._workers[worker.id] = worker

    def order_of(self, worker: Worker) -> Order | None:
        """Return the worker's order, or None while the agent does not know its placements."""
        reference = worker.reference
        is_placed = self._paths.is_placed(reference)
        if is_placed is None and time.monotonic() < self._gathered_s:
            return None
        with self._changed:
            if not is_placed:
                worker.order = Order()
                if self._served.pop(reference, None) is not None:
                    with suppress(OSError):
                        self._mark(reference).unlink()
            elif worker.order.record is None or reference not in self._served:
                served = self._serve(reference)
                if served.switch or served.running or not worker.order.is_placed:
                    self._order(worker, served)
                    self._changed.notify_all()
            return worker.order

    def _serve(self, reference: str) -> _Served:
        if (served := self._served.get(reference)) is None:
            served = self._served[reference] = _Served(None)
            with suppress(OSError, LocalError):  # then only a restart forgets the workers
                make_directories(self._marks)
                self._mark(reference).touch()
            self._on_served()
        entry, linked = self._journal.get(reference), self._paths.current(reference)
        if served.running is None or served.running.content != linked:
            served.running = None if entry is None else entry.good
            with suppress(LocalError):
                served.running = served.running or self._paths.record(reference)
        return served

    def report(self, id: str, number: int, failure: str | None) -> None:
        """Record a worker's outcome of the order ``number``. An empty ``failure`` is a success, and
        None means that the worker closes."""
        with self._changed:
            if (worker := self._workers.get(id)) is None:
                return
            if failure is None:
                worker.has_loaded = True
                self.lose(worker)
            elif worker.order.number == number:
                worker.has_loaded, worker.loads = not failure, 0
                self._judge(worker, failure)

    def lose(self, worker: Worker) -> None:
        """Forget a worker whose connection has ended."""
        with self._changed:
            if self._is_closed or self._workers.pop(worker.id, None) is None:
                return
            if (served := self._served.get(worker.reference)) is not None:
                served.vacant_s = time.monotonic() + GATHER_S
            died = f"process {worker.process} has died in load()"
            self._judge(worker, "" if worker.has_loaded or not worker.order.is_switch else died)

    def _judge(self, worker: Worker, failure: str) -> None:
        if (served := self._served.get(worker.reference)) is not None:
            served.failure = served.failure or failure
        self._changed.notify_all()
