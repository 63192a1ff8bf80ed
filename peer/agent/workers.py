"""Lets the programs of this host that follow a placed name act as its switch command.

:mod:`peer.agent.servers` decides. This module waits, and remembers which references have a server.

Rules
-----
* A reference that has had a worker has a server, also after a restart of the agent, until the
  operator retires it. A file in the store marks that (:class:`~peer.agent.servers.Mark`).
* Workers prove nothing just after the agent has started, because further ones may connect.
* The owner's shell command, if there is one, runs after the workers have succeeded. Unless it has
  found no server, its host is not absent without workers, and the soak then follows the command.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

from peer.agent.paths import PlacedPaths
from peer.agent.reports import cut_message
from peer.agent.servers import Mark, Server
from peer.agent.switch_commands import NO_SERVER, Evidence, Sight, Switch, SwitchCommands
from peer.agent.switching import Name, Start, is_same, start_for
from peer.agent.worker import Worker
from peer.store.disk import DISK, Disk
from peer.store.local.journal import Journal, Phase
from peer.support.agent_socket.events import Order
from peer.tasks import Cancel
from peer.tasks.scope import Closing
from tracker_raft.client.transport.outages import Trouble
from tracker_raft.errors import Conflict, LocalError, NotFound
from tracker_raft.protocol.presence import Presence
from tracker_raft.support.system import real_time as time

GATHER_S: Final = 5.0
"""How long workers may take to connect after the agent has started."""
LOOK_S: Final = 2.0

_log = logging.getLogger(__name__)


class Workers:
    """Implements :class:`SwitchCommands` with workers, followed by ``shell``, and
    :class:`~peer.agent.switching.Witnesses`. Any thread may call it. ``marks`` is a directory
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
        self._names: Mapping[str, Name] | None = None
        self._hooks = set[str]()
        """The references whose shell command has last found no server of its own."""
        self._unmarked = Trouble(_log, "cannot record a server")
        self._is_closed = False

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
            known = (one for one in Mark if one.value == mark)  # release 0.8.0 lists programs
            self._add(reference, self._started_s, next(known, Mark.PRESENT))
        return self._servers.get(reference)

    def _add(self, reference: str, since_s: float, mark: Mark = Mark.ABSENT) -> Server:
        return self._servers.setdefault(reference, Server(self._limit_s(reference), since_s, mark))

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

    def _has_shell_server(self, name: str) -> bool:
        return name not in self._hooks and self._shell_command(name) is not None

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        outcome = self._load(switch, cancel)
        shell = self._shell
        if outcome not in (None, NO_SERVER) or not (shell and shell.command_for(switch.name)):
            return outcome
        last = shell.run(switch, cancel)
        (self._hooks.add if last == NO_SERVER else self._hooks.discard)(switch.name)
        if last is None and outcome == NO_SERVER:
            self._soak(switch, cancel)
        return outcome if last == NO_SERVER else last

    def _soak(self, switch: Switch, cancel: Cancel) -> None:
        if switch.terms.soak_s and not (switch.is_return or switch.terms.is_proved):
            until_s = self._now_s() + switch.terms.soak_s
            with cancel.waking(self._notify), self._changed:
                while (left_s := until_s - self._now_s()) > 0:
                    if cancel.is_set():
                        raise Closing("the switch was stopped")
                    self._wait(left_s)

    def _load(self, switch: Switch, cancel: Cancel) -> str | None:
        with cancel.waking(self._notify), self._changed:
            if (server := self._server(switch.name)) is None:
                return NO_SERVER
            assert switch.record is not None
            self._refresh(switch.name, server)
            terms = switch.terms
            if self._has_shell_server(switch.name):
                terms = terms._replace(may_be_empty=True)
            server.begin(switch.record, self._now_s(), terms, is_return=switch.is_return)
            outcome = "the switch was stopped"
            try:
                outcome = self._outcome(server, cancel)
            finally:
                server.end(self._now_s(), has_succeeded=outcome in ("", NO_SERVER))
                self._record(switch.name)
            return cut_message(outcome) or None

    def _outcome(self, server: Server, cancel: Cancel) -> str:
        while not cancel.is_set():
            outcome = server.outcome(now_s := self._now_s())
            is_open = outcome in ("", NO_SERVER) and not server.is_retired
            if is_open and now_s < self._started_s + GATHER_S:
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

    def sight(self, reference: str) -> Sight:
        entry = self._journal.get(reference)
        with self._changed:
            if (server := self._server(reference)) is None:
                return Sight()
            seen = server.sight(entry.good if entry else None, now_s := self._now_s())
        evidence, presence = seen.evidence, seen.report.presence
        if self._is_closed or (evidence is Evidence.SERVES and now_s < self._started_s + GATHER_S):
            evidence = None
        if presence == Presence.SERVING and (entry is None or entry.no_server):
            presence = Presence.STARTING.value
        if self._has_shell_server(reference):  # workers cannot show that its own server is up
            evidence = evidence if evidence is Evidence.DOWN else None
            presence = presence if seen.is_lost or presence == Presence.CRASHING else ""
        name = (self._names or {}).get(reference)
        if presence == Presence.ABSENT and name and name.turn.runs and name.turn.proved is None:
            seen = seen._replace(is_lost=True)  # below cluster version 10, it can only be down
        return seen._replace(evidence=evidence, report=seen.report._replace(presence=presence))

    def follow(self, names: Mapping[str, Name]) -> None:
        with self._changed:
            self._names = names
            for reference, server in self._servers.copy().items():
                if self._paths.is_placed(reference) is False:
                    server.write_off()
                elif reference in names and names[reference].is_coming:
                    server.hold_on(self._now_s())

    def look(self, now_s: float) -> float:
        """Report what time alone has changed, and return the time until the next look."""
        with self._changed:
            sights = {reference: self.sight(reference) for reference in self._servers.copy()}
            for reference in sights:
                self._record(reference)
        names = (self._names or {}).items()
        if any(sights.get(key, one.workers) != one.workers for key, one in names if one.command):
            self._on_changed()
        return LOOK_S

    def contents(self) -> set[bytes]:
        with self._changed:
            return {one for server in self._servers.copy().values() for one in server.contents()}

    def retire(self, reference: str) -> None:
        """Let this host have no server for ``reference``, until a worker connects again. Beside
        other workers, only the programs that have left are forgotten. Raises :class:`NotFound`,
        :class:`Conflict` and :class:`OSError`."""
        with self._changed:
            if (server := self._server(reference)) is None:
                known = ", ".join(sorted(self._servers)) or "none"
                raise NotFound(f"no program of this host has loaded {reference}; it has: {known}")
            if server.workers and not server.left:
                process = next(iter(server.workers.values())).process
                raise Conflict(
                    f"process {process} still follows {reference}; stop its server first"
                )
            self._mark(reference, (Mark.PRESENT if server.workers else Mark.RETIRED).value)
            server.write_off()
            server.is_retired = not server.workers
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
        if self._names is None and now_s < self._started_s + GATHER_S:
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
                server.admit(worker, now_s, self._start_of(worker, server))
                if worker.order != before:
                    self._changed.notify_all()
                    self._on_changed()
            self._record(reference)
            return worker.order

    def _start_of(self, worker: Worker, server: Server) -> Start:
        name = (self._names or {}).get(reference := worker.reference)
        if name is None or self._has_shell_server(reference):
            return Start.AT_ONCE
        name = name._replace(entry=self._journal.get(reference))
        return start_for(name, server.running, is_bare=worker.is_bare)

    def _record(self, reference: str) -> None:
        """Mark a server. After a failure, the next look tries again."""
        if (server := self._server(reference)) is not None:
            try:
                self._mark(reference, server.mark(self._now_s()).value)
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
