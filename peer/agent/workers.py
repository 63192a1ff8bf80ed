"""Lets the programs of this host that follow a placed name act as its switch command.

:mod:`peer.agent.servers` decides. This module waits, and remembers which references have a server.

Rules
-----
* A reference that has had a worker has a server, also after a restart of the agent, until the
  operator retires it. A file in the store marks that: it says ``retired``, or has a line for each
  missing program.
* Workers prove nothing just after the agent has started, because further ones may connect.
* The owner's shell command, if there is one, runs after the workers have succeeded.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

from peer.agent.paths import PlacedPaths
from peer.agent.reports import cut_message
from peer.agent.servers import Server, Worker
from peer.agent.switch_commands import NO_SERVER, Evidence, Switch, SwitchCommands
from peer.agent.switching import is_same
from peer.store.disk import DISK, Disk
from peer.store.local.journal import Journal, Phase
from peer.support.agent_socket.events import Order
from peer.tasks import Cancel
from peer.tasks.scope import Closing
from tracker_raft.client.transport.outages import Trouble
from tracker_raft.errors import Conflict, LocalError, NotFound
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.system import real_time as time

GATHER_S: Final = 5.0
"""How long workers may take to connect after the agent has started."""
LOOK_S: Final = 2.0
_RETIRED: Final = b"retired"

_log = logging.getLogger(__name__)


class Workers:
    """Implements :class:`SwitchCommands` with workers, followed by ``shell``, and
    :class:`~peer.agent.switch_commands.Witnesses`. Any thread may call it. ``marks`` is a directory
    in the store, and ``limit_s`` gives a reference's time limit."""

    def __init__(
        self,
        paths: PlacedPaths,
        marks: Path,
        shell: SwitchCommands | None,
        limit_s: Callable[[str], float],
        disk: Disk = DISK,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._paths, self._marks, self._shell, self._limit_s = paths, marks, shell, limit_s
        self._disk, self._now_s = disk, now_s
        self._changed = threading.Condition()
        self._workers: dict[str, Worker] = {}
        self._servers: dict[str, Server] = {}
        self._marked: dict[str, bytes] = {}
        """What each file in ``marks`` says."""
        self._overdue: set[str] = set()
        self._unmarked = Trouble(_log, "cannot record a server")
        self._is_closed = self._has_gathered = False

    def start(self, journal: Journal, on_changed: Callable[[], object]) -> None:
        """Resume from ``journal``. ``on_changed`` is called when the evidence may have changed."""
        self._journal, self._on_changed, self._started_s = journal, on_changed, self._now_s()
        with suppress(FileNotFoundError):
            names = self._disk.names(self._marks)
            self._marked = {one: self._disk.read(self._marks / one) or b"" for one in names}

    def close(self) -> None:
        """Stop judging, because the agent is about to end all connections."""
        with self._changed:
            self._is_closed = True

    def _server(self, reference: str) -> Server | None:
        is_unknown = reference not in self._servers and self._marked
        if is_unknown and (mark := self._marked.get(_key(reference))) is not None:
            new = self._add(reference, self._started_s, is_retired=mark == _RETIRED)
            programs = mark.decode(errors="replace").split("\n")[:-1]
            new.missing = dict.fromkeys(programs, self._started_s)
        return self._servers.get(reference)

    def _add(self, reference: str, since_s: float, *, is_retired: bool = False) -> Server:
        new = Server(reference, self._limit_s(reference), since_s, is_retired=is_retired)
        return self._servers.setdefault(reference, new)

    def _mark(self, reference: str, text: bytes) -> None:
        """Raises :class:`OSError`."""
        if self._marked.get(key := _key(reference)) != text:
            self._disk.make_directories(self._marks, 0o700, sync=True)
            self._disk.replace(self._marks / key, text, sync=True, mode=0o600)
            self._marked[key] = text
            self._unmarked.ended("that works again")

    # -- for the agent ----------------------------------------------------------------------------

    def command_for(self, name: str) -> str | None:
        return self._shell_command(name) or (f"load {name}" if self._server(name) else None)

    def _shell_command(self, name: str) -> str | None:
        return None if self._shell is None else self._shell.command_for(name)

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        outcome = self._load(switch, cancel)
        shell = self._shell
        if outcome not in (None, NO_SERVER) or not (shell and shell.command_for(switch.name)):
            return outcome
        return outcome if (last := shell.run(switch, cancel)) == NO_SERVER else last

    def _load(self, switch: Switch, cancel: Cancel) -> str | None:
        with cancel.waking(self._notify), self._changed:
            if (server := self._server(switch.name)) is None:
                return NO_SERVER
            assert switch.record is not None
            self._refresh(switch.name, server)
            server.begin(switch.record, self._now_s(), is_return=switch.is_return)
            outcome = "the switch was stopped"
            try:
                outcome = self._outcome(server, cancel)
            finally:
                server.end(has_succeeded=outcome in ("", NO_SERVER))
            return cut_message(outcome) or None

    def _outcome(self, server: Server, cancel: Cancel) -> str:
        while not cancel.is_set():
            outcome = server.outcome(now_s := self._now_s())
            if outcome == "" and now_s < self._started_s + GATHER_S:
                outcome = self._started_s + GATHER_S
            if isinstance(outcome, str):
                return outcome
            self._wait(outcome - now_s)
        raise Closing("the switch was stopped")

    def _wait(self, seconds: float) -> None:
        self._changed.wait(min(seconds, threading.TIMEOUT_MAX))

    def _notify(self) -> None:
        with self._changed:
            self._changed.notify_all()

    def evidence(self, reference: str, good: FileRecord | None) -> Evidence | None:
        with self._changed:
            server = None if self._is_closed else self._server(reference)
            found = None if server is None else server.evidence(good, self._now_s())
        if found is Evidence.SERVES and not self._has_gathered:
            return None
        # Workers cannot show that the shell command's own server is up.
        return None if found is not Evidence.DOWN and self._shell_command(reference) else found

    def look(self, now_s: float) -> float:
        """Report the evidence that time alone has changed, and return the time until the next
        look."""
        with self._changed:
            servers = self._servers.copy().items()
            overdue = {reference for reference, one in servers if one.is_overdue(self._now_s())}
        has_gathered = self._now_s() >= self._started_s + GATHER_S
        if (overdue, has_gathered) != (self._overdue, self._has_gathered):
            self._overdue, self._has_gathered = overdue, has_gathered
            self._on_changed()
        return LOOK_S

    def contents(self) -> set[bytes]:
        with self._changed:
            return {one for server in self._servers.copy().values() for one in server.contents()}

    def retire(self, reference: str) -> None:
        """Let this host have no server for ``reference``, until a worker connects again. Beside
        other workers, only the missing programs are retired. Raises :class:`NotFound`,
        :class:`Conflict` and :class:`OSError`."""
        with self._changed:
            if (server := self._server(reference)) is None:
                known = ", ".join(sorted(self._servers)) or "none"
                raise NotFound(f"no program of this host has loaded {reference}; it has: {known}")
            if server.workers and not server.missing:
                process = next(iter(server.workers.values())).process
                raise Conflict(
                    f"process {process} still follows {reference}; stop its server first"
                )
            self._mark(reference, b"" if server.workers else _RETIRED)
            server.missing, server.is_retired = {}, not server.workers
            self._changed.notify_all()
        self._on_changed()

    # -- for the workers --------------------------------------------------------------------------

    def join(self, worker: Worker) -> None:
        with self._changed:
            self._workers[worker.id] = worker

    def order_of(self, worker: Worker) -> Order | None:
        """Return the worker's order, or None while the agent does not know its placements."""
        reference, now_s = worker.reference, self._now_s()
        is_placed = self._paths.is_placed(reference)
        if is_placed is None and now_s < self._started_s + GATHER_S:
            return None
        with self._changed:
            if worker.id not in self._workers:  # it has closed
                return worker.order
            server = self._server(reference)
            if not is_placed:
                if server is not None:
                    server.lose(worker, now_s, has_closed=True)
                worker.order, worker.verdict, worker.loads = Order(), None, None
                return worker.order
            if worker.order.record is None:
                server = server or self._add(reference, now_s)
                self._refresh(reference, server)
                before = worker.order
                server.admit(worker, now_s)
                if worker.order != before:
                    self._changed.notify_all()
                    self._on_changed()
            self._record(reference)
            return worker.order

    def _record(self, reference: str) -> None:
        """Mark a server that is not retired. After a failure, each worker's next look tries
        again."""
        if (server := self._server(reference)) is not None and not server.is_retired:
            try:
                self._mark(reference, "".join(f"{one}\n" for one in server.missing).encode())
            except OSError as error:
                text = f"a restart would forget that of {reference}: {error}"
                self._unmarked.began(text, error.errno)

    def _refresh(self, reference: str, server: Server) -> None:
        """Take the version that the host runs from the journal, or else from the link."""
        entry = self._journal.get(reference)
        if entry and entry.phase is Phase.SWITCHING and is_same(server.running, entry.target):
            return  # the workers have switched, and the journal follows after the shell command
        server.running = None if entry is None else entry.good
        with suppress(LocalError):
            server.running = server.running or self._paths.record(reference)

    def report(self, id: str, number: int, failure: str | None) -> None:
        """Record a worker's outcome of the order ``number``. An empty ``failure`` is a success, and
        None means that the worker closes."""
        with self._changed:
            if (worker := self._workers.get(id)) is None:
                return
            if failure is None:
                self.lose(worker, has_closed=True)
            elif (server := self._server(worker.reference)) is not None:
                server.report(worker, number, failure, self._now_s())
                self._changed.notify_all()
                self._on_changed()

    def lose(self, worker: Worker, *, has_closed: bool = False) -> None:
        """Forget a worker whose connection has ended."""
        with self._changed:
            if self._is_closed or self._workers.pop(worker.id, None) is None:
                return
            if (server := self._server(worker.reference)) is not None:
                server.lose(worker, self._now_s(), has_closed=has_closed)
                self._record(worker.reference)
                self._changed.notify_all()
                self._on_changed()


@lru_cache(maxsize=1024)
def _key(reference: str) -> str:
    return hashlib.sha256(f"load {reference}".encode()).hexdigest()
