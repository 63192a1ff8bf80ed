"""Decides what the workers of one placed reference show about its server. Pure.

A *worker* is one follower with a ``load`` function (:mod:`peer.following.orders`). It has one order
at a time: the version that it should have. All workers of a reference are its *server*.

Rules
-----
* A switch succeeds when there is a worker, and all workers have loaded its version and lived on for
  a moment. It fails as soon as one raises an error or dies. A worker that closes has no say, and
  neither has the end of a forked child whose parent is a worker, unless that child serves.
* A parent gets a new version only when one of its serving children has loaded it, or all have
  left. So a version that kills or hangs them spares the process that replaces them.
* A worker without a version begins with the one that its host runs. Once its program has loaded
  the version of a switch, it begins with that instead, and the switch does not wait for it.
* A server without workers is *away*. A switch waits for it for a while, and then fails. Only a
  server that the operator has *retired* counts as none.
* A program whose last worker has died beside another program is *missing*. The server counts as
  away until that program answers again, or is retired. A parent does not stand for the children
  that serve for it, neither here nor in a crash loop.
* Each load has the time limit. A worker that has exceeded it *hangs*. Until it answers, nothing
  waits for it again.
* A version *crashes* if one worker after another dies soon after it has loaded it. While it does,
  no switch to it succeeds, and it fails no switch to another one.
* Between switches, the server is down if a worker has refused or hangs, if its version crashes, or
  if none has served for a while. It is up again once all workers have the version that the host
  runs.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from peer.agent.switch_commands import NO_SERVER, Evidence
from peer.agent.switching import is_same
from peer.support.agent_socket.events import Order
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.output.hints import quoted_command

AWAY_S: Final = 60.0
"""How long a server may be without a worker, as during a restart, before it is down."""
LOADS_MAX: Final = 3
"""A switch lasts this many time limits at most: one load, and two of a worker that came
meanwhile."""
SETTLE_S: Final = 1.0
"""How long the workers must outlive their loads, so that the first requests count too."""
NEWCOMERS_MAX: Final = 4
"""Only this many workers that come during a switch begin that time anew. A server may replace all
its workers every second."""
YOUNG_S: Final = 30.0
CRASHES: Final = 3
"""A version crashes after this many deaths in a row, each within ``YOUNG_S`` of a load. That lasts
until one has lived longer, or none has died for ``AWAY_S``."""
ON_PURPOSE: Final = "; a worker that is stopped on purpose must close its follower first"


@dataclass(eq=False)
class Worker:
    id: str
    reference: str
    process: str
    wake: Callable[[], object]
    """Reports that the worker has a new order."""
    parent: str = ""
    """The process from which it has inherited its follower, if any."""
    is_bare: bool = False
    """Whether it has connected without a version."""
    program: str = ""
    """It is empty for a follower of release 0.7.0."""
    is_awaited: bool = True
    is_left_over: bool = False
    """Whether its parent has closed, so that its program has ended on purpose."""
    order: Order = field(default_factory=Order)
    verdict: str | None = None
    """Why its order has failed. Empty text is a success, and None means no answer yet."""
    loaded: FileRecord | None = None
    joined_s: float = 0.0
    loaded_s: float = 0.0
    loads: tuple[int, float] | None = None
    """The version of the oldest order that it has not answered, and when that answer is due."""
    serves: bool = False
    """Whether a server has forked it as its worker, so that it closes when it ends on purpose."""

    @property
    def kind(self) -> tuple[str, bool]:
        return self.program, self.serves

    def is_young(self, now_s: float) -> bool:
        return self.loaded is None or now_s < self.loaded_s + YOUNG_S


class Deaths(NamedTuple):
    """One program's latest series of early deaths. Workers that lived side by side count once."""

    version: FileRecord | None = None
    times: int = 0
    counted_s: float = 0.0
    last_s: float = 0.0

    def after(self, worker: Worker, now_s: float) -> Deaths:
        if worker.loaded is None or not worker.is_young(now_s):
            return Deaths() if worker.loaded else self
        if not is_same(self.version, worker.loaded) or worker.joined_s >= self.last_s + AWAY_S:
            return Deaths(worker.loaded, 1, now_s, now_s)
        if worker.joined_s < self.counted_s:
            return self._replace(last_s=now_s)
        return Deaths(self.version, self.times + 1, now_s, now_s)

    def go_on(self, version: FileRecord | None, now_s: float) -> bool:
        is_recent = self.times >= CRASHES and now_s < self.last_s + AWAY_S
        return is_recent and is_same(self.version, version)


class Server:
    """The workers of ``reference``, which have ``limit_s`` for a load. Times are monotonic."""

    def __init__(self, reference: str, limit_s: float, now_s: float, *, is_retired: bool) -> None:
        self._reference, self._limit_s, self.is_retired = reference, limit_s, is_retired
        self.workers: dict[str, Worker] = {}
        self.missing: dict[str, float] = {}
        """The time at which each missing program has died."""
        self.running: FileRecord | None = None
        self._switch: FileRecord | None = None
        self._orders, self._began_s, self._failure = 0, now_s, ""
        self._left_s = self._served_s = now_s
        self._deaths, self._is_return = dict[tuple[str, bool], Deaths](), False
        self._settled_s: float | None = None
        self._newcomers = 0
        self._spared: dict[str, Worker] = {}
        """The parents that wait for a child to try the version of the switch, by id."""

    # -- what happens -----------------------------------------------------------------------------

    def admit(self, worker: Worker, now_s: float) -> None:
        """Give a worker its first order, and another one once the host has a version."""
        is_new, self.is_retired = worker.id not in self.workers, False
        self.workers[worker.id], worker.joined_s = worker, now_s if is_new else worker.joined_s
        if is_new or (worker.order.record is None and self.running is not None):
            is_late = is_new and worker.is_bare and not worker.parent and self._is_proved(worker)
            self._order(worker, now_s, is_awaited=not is_late)

    def _is_proved(self, worker: Worker) -> bool:
        """Whether the program of ``worker`` has loaded the version of the running switch."""
        asked = (one for one in self.workers.values() if one.id not in self._spared)
        verdicts = (one.verdict for one in asked if one.program == worker.program)
        return self._switch is not None and "" in verdicts

    def _order(self, worker: Worker, now_s: float, *, is_awaited: bool = True) -> None:
        self._note_service(now_s)
        self._orders, record = self._orders + 1, self._switch or self.running
        is_usable = is_awaited and not self._crashing(self.running, now_s)
        first = self.running if is_usable else record
        worker.order = Order(worker.id, self._orders, record, self._switch is not None, first)
        worker.verdict, worker.is_awaited = None, is_awaited
        if worker.loads is None and record is not None:
            is_bare = worker.is_bare and worker.loaded is None
            loads = 2 if is_bare and first is not None and not is_same(first, record) else 1
            worker.loads = record.version, now_s + loads * self._limit_s
        elif worker.loads and now_s < worker.loads[1]:
            version, due_s = worker.loads  # it ends that load first
            worker.loads = version, min(due_s, now_s + self._limit_s) + self._limit_s
        worker.wake()

    def report(self, worker: Worker, number: int, failure: str, now_s: float) -> None:
        if worker.order.number == number:
            self._note_service(now_s)
            worker.verdict, worker.loads = failure, None
            if not failure and not is_same(worker.loaded, worker.order.record):
                worker.loaded, worker.loaded_s = worker.order.record, now_s
                is_new = worker.joined_s > self._began_s
                self._newcomers += is_new
                is_recycled = is_new and (worker.parent or self._newcomers > NEWCOMERS_MAX)
                if self._settled_s is None or (worker.is_awaited and not is_recycled):
                    self._settled_s = now_s + SETTLE_S
            self._failure = self._failure or failure
            self.missing.pop(worker.program, None)
            self._order_parent(worker, now_s)

    def _order_parent(self, child: Worker, now_s: float) -> None:
        for one in [*self._spared.values()]:
            if child.serves and one.process == child.parent and not self._failure:
                self._order(self._spared.pop(one.id), now_s)

    def lose(self, worker: Worker, now_s: float, *, has_closed: bool) -> None:
        if self._spared.pop(worker.id, None) and not has_closed:
            self._failure = self._failure or f"process {worker.process} has died{ON_PURPOSE}"
        self._remove(worker, now_s, has_closed=has_closed)
        siblings = (o for o in self.workers.values() if o.serves and o.parent == worker.parent)
        if all(one.joined_s > self._began_s for one in siblings):
            self._order_parent(worker, now_s)

    def _remove(self, worker: Worker, now_s: float, *, has_closed: bool) -> None:
        self._note_service(now_s)
        if self.workers.pop(worker.id, None) is None:
            return
        self._left_s, others = now_s, self.workers.values()
        if has_closed:
            self.missing.pop(worker.program, None)
            for child in (one for one in others if one.parent == worker.process):
                child.is_left_over = True
            return
        heirs = (one for one in others if one.serves or not worker.serves)
        is_last = worker.program not in {"", *(one.program for one in heirs)}
        if is_last and (others or self.missing) and not worker.is_left_over:
            self.missing.setdefault(worker.program, now_s)
        if worker.serves or not any(one.process == worker.parent for one in others):
            self._note_death(worker, now_s)

    def _note_death(self, worker: Worker, now_s: float) -> None:
        if not worker.is_left_over:
            before = self._deaths.get(worker.kind, Deaths())
            self._deaths[worker.kind] = before.after(worker, now_s)
        if not worker.order.is_switch or self._switch is None or self._failure:
            return
        if self._is_return and (worker.loaded or worker.joined_s < self._began_s):
            return  # the version that has failed may have killed it
        if worker.verdict is None and not self._crashing(worker.loaded, now_s):
            self._failure = f"process {worker.process} has died in load(){ON_PURPOSE}"
        elif worker.verdict == "" and not (self._is_return or worker.is_left_over):
            self._failure = f"process {worker.process} has died just after load(){ON_PURPOSE}"

    def _note_service(self, now_s: float) -> None:
        if any(one.loaded is not None for one in self.workers.values()):
            self._served_s = now_s

    # -- a switch ---------------------------------------------------------------------------------

    def begin(self, record: FileRecord, now_s: float, *, is_return: bool) -> None:
        self._switch, self._began_s, self._failure = record, now_s, ""
        self.running = record if is_return else self.running
        self._is_return, self._settled_s, self._newcomers = is_return, None, 0
        parents = {one.parent for one in self.workers.values() if one.serves and not is_return}
        for worker in self.workers.values():
            if worker.process in parents and worker.verdict == "" and not worker.serves:
                self._spared[worker.id] = worker
            else:
                self._order(worker, now_s)

    def outcome(self, now_s: float) -> str | float:
        """Return the time until which the switch waits, or else how it has ended: with empty text,
        with :data:`NO_SERVER`, or with a failure."""
        if failure := self._crashing(self._switch, now_s) or self._failure or self._hanging(now_s):
            return failure
        if self.workers:
            workers, longest_s = self.workers.values(), LOADS_MAX * self._limit_s
            awaited = (one for one in workers if one.is_awaited or not self._is_proved(one))
            due_s = [one.loads[1] for one in awaited if one.loads]
            if due_s and now_s >= self._began_s + longest_s:
                return f"new workers were still loading after {longest_s:g} s"
            if due_s:
                return min(*due_s, self._began_s + longest_s)
            if not self.missing:
                settled_s = 0.0 if self._is_return else self._settled_s or 0.0
                return settled_s if now_s < settled_s else ""
        if self.is_retired:
            return NO_SERVER
        left_s = min(self.missing.values()) if self.workers else self._left_s
        until_s = min(left_s + AWAY_S, self._began_s + self._limit_s)
        return until_s if now_s < until_s else self._away()

    def end(self, *, has_succeeded: bool) -> None:
        self.running, self._switch = self._switch if has_succeeded else self.running, None
        self._spared.clear()

    def _crashing(self, version: FileRecord | None, now_s: float) -> str:
        workers = self.workers.values()
        lasting = {o.kind for o in workers if is_same(o.loaded, version) and not o.is_young(now_s)}
        series = (one for kind, one in self._deaths.items() if kind not in lasting)
        if version is None or not any(one.go_on(version, now_s) for one in series):
            return ""
        undo = quoted_command("rollout", self._reference, "--undo")
        return (
            f"its workers keep dying soon after they load v{version.version}, so no retry helps "
            f"until one lives for {YOUNG_S:g} s. To go back, run {undo}"
        )

    def _hanging(self, now_s: float) -> str:
        for one in self.workers.values():
            if one.loads is not None and now_s >= one.loads[1]:
                return (
                    f"process {one.process} is still in load(), and lacks v{one.loads[0]} after "
                    f"{self._limit_s:g} s; no retry helps until you restart the server. If its "
                    f"load is only slow, raise --switch-timeout"
                )
        return ""

    def _away(self) -> str:
        retire = quoted_command("agent", "--retire", self._reference)
        if self.workers:
            return f"its server was away; start {min(self.missing)}, or run {retire} on this host"
        return f"its server was away, or lacked the --server-group; start it, or run {retire} there"

    # -- between switches -------------------------------------------------------------------------

    def evidence(self, good: FileRecord | None, now_s: float) -> Evidence | None:
        """Return what the workers show about the version ``good``, or None if that is open."""
        if self.is_retired or self._switch is not None:
            return Evidence.RETIRED if self.is_retired else None
        if self._crashing(good, now_s):
            return Evidence.DOWN
        workers = [*self.workers.values()]
        verdicts = {one.verdict if is_same(one.order.record, good) else None for one in workers}
        if verdicts == {""} and not self.missing:
            return Evidence.SERVES
        return Evidence.DOWN if any(verdicts) or self.is_overdue(now_s) else None

    def is_overdue(self, now_s: float) -> bool:
        """Whether a worker hangs, the version crashes, or for too long a program is missing or none
        has a version."""
        since_s = [*self.missing.values()]
        if all(one.loaded is None for one in self.workers.values()):
            since_s.append(self._served_s)
        return any(now_s >= one + AWAY_S for one in since_s) or bool(
            self._hanging(now_s) or self._crashing(self.running, now_s)
        )

    def contents(self) -> set[bytes]:
        """Return the contents whose files the workers may be reading."""
        records = (one for w in self.workers.values() for one in (w.loaded, w.order.record))
        return {bytes(one.content) for one in records if one is not None}
