"""Lets the programs of this host that follow a placed name act as its switch command.

:mod:`peer.fleet.agent.servers` decides. This module waits, and remembers which references have a
server.

Rules
-----
* A reference that has had a worker has a server, also after a restart of the agent, until the
  operator retires it. A file in the store marks that (:class:`~peer.fleet.agent.servers.Mark`).
* Workers prove nothing just after the agent has started, because further ones may connect.
* The owner's shell command, if there is one, runs after the workers have succeeded. If it
  :mod:`stands for a server <peer.fleet.agent.shell_servers>`, only it can show that its host is
  absent, and without workers the soak follows it. It does not make up for workers that a switch has
  killed.
* The agent cannot see such a server come back. So its host takes a turn in each release, and is
  absent only while the version that it has linked awaits a proof.
* Below cluster version 10 the trackers know no absence, so an absent server is down once it has
  had time for a restart.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from peer.fleet.agent.marks import Marks
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.reports import cut_message
from peer.fleet.agent.servers import GAP_S, Mark, Server
from peer.fleet.agent.shell_servers import ShellServers
from peer.fleet.agent.switch_commands import NO_SERVER, Evidence, Sight, Switch, SwitchCommands
from peer.fleet.agent.switching import Name, Start, is_same, is_untried, start_for
from peer.fleet.agent.worker import AWAY_S, Worker
from peer.fleet.agent_socket.events import Order
from peer.fleet.store.disk import DISK, Disk
from peer.fleet.store.local.journal import Entry, Journal, Phase
from peer.tasks import Cancel, Loop, Scope
from peer.tasks.scope import Closing
from tracker_raft.errors import Conflict, LocalError, NotFound
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.support.system import real_time as time

GATHER_S: Final = 5.0
"""How long workers may take to connect after the agent has started."""
LOOK_S: Final = 2.0
"""What time alone changes is reported within this time."""
IDLE_S: Final = 60.0
"""The longest time between two looks, while this host has a server."""


class Workers:
    """Implements :class:`SwitchCommands` with workers, followed by ``shell``, and
    :class:`~peer.fleet.agent.switching.Witnesses`. Any thread may call it. ``marks`` is a directory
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
        self._paths, self._limit_s, self._now_s = paths, limit_s, now_s
        self._marks = Marks(marks, disk)
        self._shell = ShellServers(shell, self._marks)
        self._changed = threading.Condition()
        self._workers: dict[str, Worker] = {}
        self._servers: dict[str, Server] = {}
        self._names: Mapping[str, Name] | None = None
        self._is_closed = False
        self._loop: Loop | None = None

    def start(self, journal: Journal, on_changed: Callable[[], object]) -> None:
        """Resume from ``journal``. ``on_changed`` is called when the evidence may have changed."""
        self._journal, self._on_changed, self._started_s = journal, on_changed, self._now_s()
        self._marks.load()

    def look_in(self, scope: Scope) -> None:
        """Run :meth:`look` in ``scope`` after each event, and when a deadline has passed."""
        self._loop = scope.every("agent-workers", self.look, first_s=LOOK_S)

    def _look_soon(self) -> None:
        if self._loop is not None and self._servers:
            self._loop.wake(LOOK_S)

    def _tell(self) -> None:
        self._look_soon()
        self._on_changed()

    def close(self) -> None:
        """Stop judging, because the agent is about to end all connections."""
        with self._changed:
            self._is_closed = True

    def _server(self, reference: str) -> Server | None:
        server = self._servers.get(reference)
        if server is None and (mark := self._marks.get(_load_command(reference))) is not None:
            known = (one for one in Mark if one.value == mark)
            server = self._add(reference, self._started_s, next(known, Mark.PRESENT))
            missing = mark.decode(errors="replace").split("\n")[:-1]  # release 0.8.0 lists them
            server.left.update(dict.fromkeys(missing, self._started_s))
        return server

    def _add(self, reference: str, since_s: float, mark: Mark = Mark.ABSENT) -> Server:
        has_shell = partial(self._shell.has_server, reference)
        server = Server(self._limit_s(reference), since_s, mark, has_shell)
        server = self._servers.setdefault(reference, server)
        self._look_soon()
        return server

    # -- for the agent ----------------------------------------------------------------------------

    def command_for(self, name: str) -> str | None:
        return self._shell.command_for(name) or (
            _load_command(name) if self._server(name) else None
        )

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        loaded, shell = self._load(switch, cancel), self._shell
        if loaded not in (None, NO_SERVER) or not shell.command_for(switch.name):
            return loaded
        assert shell.commands is not None  # it has a command
        outcome = shell.commands.run(switch, cancel)
        with self._changed:
            shell.ran(switch.name, outcome, has_workers=loaded is None)
        if outcome is None and loaded == NO_SERVER:
            self._soak(switch, cancel)
        return loaded if outcome == NO_SERVER else outcome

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
            is_repeat = is_same(server.running, switch.record)
            server.begin(switch.record, self._now_s(), switch.terms, is_return=switch.is_return)
            outcome = "the switch was stopped"
            try:
                outcome = self._outcome(server, cancel)
            finally:
                server.end(self._now_s(), has_succeeded=outcome in ("", NO_SERVER))
                self._record(switch.name)
                self._look_soon()
            if outcome == NO_SERVER and is_repeat and self._is_down_if_absent(switch.name, server):
                return "its server is away"  # only a failure ends a wait for this host
            return cut_message(outcome) or None

    def _is_down_if_absent(self, reference: str, server: Server) -> bool:
        name = (self._names or {}).get(reference)
        is_old = name is not None and bool(name.turn.runs) and name.turn.proved is None
        return is_old and not (server.is_retired or server.has_shell())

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
            server = self._server(reference)
            seen = Sight() if server is None else self._sight_of_workers(reference, server, entry)
            goes_by_shell = server is None or (server.has_shell() and not server.workers)
        name = (self._names or {}).get(reference)
        is_unproved = name is not None and is_untried(name._replace(entry=entry))
        if is_unproved and goes_by_shell and not self._shell.is_retired(reference):
            return seen._replace(report=seen.report._replace(presence=Presence.ABSENT.value))
        return seen

    def _sight_of_workers(self, reference: str, server: Server, entry: Entry | None) -> Sight:
        seen = server.sight(entry.good if entry else None, now_s := self._now_s())
        evidence, presence = seen.evidence, seen.report.presence
        if presence == Presence.ABSENT and self._is_down_if_absent(reference, server):
            evidence, seen = evidence and Evidence.DOWN, seen._replace(is_lost=True)
        if self._is_closed or (evidence is Evidence.SERVES and now_s < self._started_s + GATHER_S):
            evidence = None
        if presence == Presence.SERVING and (entry is None or entry.no_server):
            presence = Presence.STARTING.value
        if server.has_shell():  # workers cannot show that its own server is up
            evidence = evidence if evidence is Evidence.DOWN else None
            presence = presence if seen.is_lost or presence == Presence.CRASHING else ""
        return seen._replace(evidence=evidence, report=seen.report._replace(presence=presence))

    def follow(self, names: Mapping[str, Name]) -> None:
        with self._changed:
            self._names = names
            for reference, server in self._servers.copy().items():
                name = names.get(reference)
                if server.want(name is not None and name.wanted is not None):
                    self._changed.notify_all()
                if self._paths.is_placed(reference) is False:
                    server.write_off()
                elif name is not None and name.is_coming:
                    server.hold_on(self._now_s())
            for worker in self._workers.values():
                if bool(self._paths.is_placed(worker.reference)) != worker.order.is_placed:
                    worker.wake()
        self._look_soon()

    def look(self, now_s: float) -> float | None:
        """Report what time alone has changed, and return the time until the next look."""
        with self._changed:
            sights = {reference: self.sight(reference) for reference in self._servers.copy()}
            for reference in sights:
                self._record(reference)
            times_s = [at_s for one in self._servers.copy().values() for at_s in one.deadlines_s()]
        names = (self._names or {}).items()
        if any(sights.get(key, one.workers) != one.workers for key, one in names if one.command):
            self._on_changed()
        if not sights:
            return None
        coming_s = (at_s - now_s for at_s in (*times_s, self._started_s + GATHER_S) if at_s > now_s)
        return max(min([IDLE_S, *coming_s]), LOOK_S) if self._marks.are_saved else LOOK_S

    def contents(self) -> set[bytes]:
        with self._changed:
            return {one for server in self._servers.copy().values() for one in server.contents()}

    def retire(self, reference: str) -> None:
        """Let this host have no server for ``reference``, until a worker connects again. Beside
        other workers, only the programs that have left are forgotten. Raises :class:`NotFound`,
        :class:`Conflict` and :class:`OSError`."""
        with self._changed:
            server = self._server(reference)
            if server is None and not self._shell.is_known(reference):
                known = ", ".join(sorted(self._servers)) or "none"
                raise NotFound(f"no program of this host has loaded {reference}; it has: {known}")
            if server is not None and server.workers and not server.left:
                process = next(iter(server.workers.values())).process
                raise Conflict(
                    f"process {process} still follows {reference}; stop its server first"
                )
            if server is None or not server.workers:
                self._shell.retire(reference)
            if server is not None:
                mark = Mark.PRESENT if server.workers else Mark.RETIRED
                self._marks.put(_load_command(reference), mark.value)
                server.write_off()
                server.is_retired = not server.workers
            self._changed.notify_all()
        self._tell()

    # -- for the workers --------------------------------------------------------------------------

    def join(self, worker: Worker) -> None:
        with self._changed:
            self._workers[worker.id] = worker

    def order_of(self, worker: Worker) -> Order | None:
        """Return the worker's order, or None while the agent does not know its placements."""
        reference, now_s = worker.reference, self._now_s()
        if self._names is None and now_s < self._started_s + GATHER_S:
            return None
        with self._changed:
            if worker.id not in self._workers:  # it has closed
                return worker.order
            server = self._server(reference)
            if not self._paths.is_placed(reference):
                if server is not None:
                    server.lose(worker, now_s, has_closed=True)
                    self._look_soon()
                worker.order, worker.verdict, worker.loads = Order(), None, None
                return worker.order
            if worker.order.record is None:
                server = server or self._add(reference, now_s)
                self._refresh(reference, server)
                before = worker.order
                server.admit(worker, now_s, self._start_of(worker, server))
                if worker.order != before:
                    self._changed.notify_all()
                    self._tell()
            self._record(reference)
            return worker.order

    def is_waiting(self, order: Order | None) -> bool:
        """Return whether :meth:`order_of` may replace ``order`` without waking its worker."""
        if order is None or self._names is None:
            return True
        return order.is_placed and order.record is None

    def _start_of(self, worker: Worker, server: Server) -> Start:
        name = (self._names or {}).get(reference := worker.reference)
        if name is None or server.has_shell():
            return Start.AT_ONCE
        name = name._replace(entry=self._journal.get(reference))
        return start_for(name, server.running, is_bare=worker.is_bare)

    def _record(self, reference: str) -> None:
        """Mark a server. After a failure, the next look tries again."""
        if (server := self._server(reference)) is not None:
            self._marks.note(_load_command(reference), server.mark(self._now_s()).value, reference)
            if not self._marks.are_saved:
                self._look_soon()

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
                self._tell()

    def lose(self, worker: Worker, *, has_closed: bool = False) -> None:
        """Forget a worker whose connection has ended."""
        with self._changed:
            if self._is_closed or self._workers.pop(worker.id, None) is None:
                return
            if (server := self._server(worker.reference)) is not None:
                gap_s = AWAY_S if self._is_down_if_absent(worker.reference, server) else GAP_S
                server.lose(worker, self._now_s(), has_closed=has_closed, gap_s=gap_s)
                self._record(worker.reference)
                self._changed.notify_all()
                self._tell()


def _load_command(reference: str) -> str:
    return f"load {reference}"
