"""Draws what the workers of Python servers do during releases, and checks what ``rollout`` says.

The agents, their :class:`~peer.fleet.agent.workers.Workers`, the followers' plan and the trackers
are real. A process is modelled: its connection is a call, and its ``load`` takes time as its
version says.
"""

import tempfile
from collections import defaultdict
from contextlib import ExitStack, suppress
from itertools import count
from math import inf
from pathlib import Path

from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule
from in_memory import MEMORY

from peer.fleet.agent.switch_commands import NO_SERVER
from peer.fleet.agent.worker import AWAY_S, Worker
from peer.fleet.agent.workers import Workers
from peer.fleet.following.loading import FIRST_ORDER_S
from peer.fleet.following.plan import Action, Proof, Seen, next_step, version_of
from tests.sim.fleet.host import Host
from tests.sim.fleet.losses.commands import ANY, of, pick
from tests.sim.fleet.losses.world import Server, World
from tests.sim.fleet.turns import wait_until
from tracker_raft.errors import Conflict, NotFound
from tracker_raft.fleet.client.rollout_wait import Wait
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.versions import NEWEST

REFERENCE = "m@stable"
LIMIT_S, LOAD_S, SLOW_S, HANG_S = 20.0, 2.0, 14.0, 50.0
WAIT_S = 700.0
BAD = "refused", "deadly", "fatal", "late"
LIVES_S = {"fatal": 0.5, "late": 3.5, "crashing": 8.0}
"""How long a worker lives once it has confirmed a version of this kind."""
NAMES = count(1)


class Untrue(AssertionError):
    pass


def require(holds, promise, *details):
    if not holds:
        raise Untrue(f"{promise}: {details}")


class WorkersInTurns(Workers):
    """It waits on the clock of the fleet."""

    notices = 0

    def _notify(self):
        self.notices += 1

    def _wait(self, seconds):
        until_s, notices = self._now_s() + min(seconds, 0.1), self.notices
        self._changed.release()
        try:
            wait_until(lambda: self._now_s() >= until_s or self.notices != notices)
        finally:
            self._changed.acquire()


class Shell:
    """A host's shell command, once ``is_set``. Its server loads in no time, and never dies."""

    def __init__(self, host):
        self.host, self.is_set, self.has_server = host, False, True
        self.model, self.tried = None, []

    def command_for(self, _):
        return "reload" if self.is_set else None

    def run(self, switch, _):
        if not self.has_server:
            return NO_SERVER
        self.tried.append(switch.version)
        if self.host.fleet.kind_of(switch.record) in BAD:
            self.host.fleet.reached(switch.record, self.host)
            return "exit status 1"
        self.model = switch.record
        return None


class ServerHost(Host):
    places_of = Server.places_of

    def __init__(self, fleet, peer):
        super().__init__(fleet, peer, zone=peer)
        self.processes, self.kept, self.is_retired = [], None, False
        self.shell = Shell(self)

    def switch_commands(self):
        marks, clock = self.directory / "marks", self.fleet.now_s
        self.workers = WorkersInTurns(
            self.paths, marks, self.shell, lambda _: LIMIT_S, self.disk, clock
        )
        return {"commands": self.workers, "witnesses": self.workers}

    def before_start(self, core):
        self.workers.start(core.journal, core.wakeups.reconciler.set)
        self.workers.look_in(self._scope)


class Process:
    """One worker. ``is_picky``: it refuses every version that it does not have."""

    def __init__(self, host, model=None, *, is_picky=False, parent="", program="app"):
        self.name, self.parent, self.program = str(next(NAMES)), parent, program
        self.host, self.model, self.is_picky = host, model, is_picky
        self.children, self.loading, self.agent, self.dies_s = [], None, None, inf
        self.seen, self.tried, self.ordered_s = Seen(None, Proof(), False, {}), [], 0.0
        host.processes.append(self)
        host.is_retired = False

    def step(self):
        host, world = self.host, self.host.fleet
        if not host.is_up:
            return
        if world.now_s() >= self.dies_s:
            self.end(closes=False)
            return
        if self.agent is not host.workers:
            is_bare = self.model is None
            self.agent = host.workers
            link = str(next(NAMES))  # each connection has an id of its own
            self.worker = Worker(
                link, REFERENCE, self.name, lambda: None, self.parent, is_bare, self.program
            )
            self.agent.join(self.worker)
        order = self.agent.order_of(self.worker)
        if self.loading is not None:
            if world.now_s() < self.loading[1]:
                return
            self._finish(self.loading[0])
        if self in host.processes:
            if order != self.seen.order:
                self.seen, self.ordered_s = Seen(order, Proof(), False, {}), world.now_s()
            self.seen = self.seen._replace(has_version=self.model is not None)
            self._take(*next_step(self.seen))

    def _take(self, action, record):
        seen, world = self.seen, self.host.fleet
        if action is Action.LOAD and self.model and version_of(self.model) == version_of(record):
            self._verdict(record, "")
        elif action is Action.LOAD:
            self._begin(record)
        elif action is Action.REPORT and all(one.is_known() for one in self.children):
            self.agent.report(self.worker.id, seen.order.number, seen.verdicts[version_of(record)])
            self.seen = seen._replace(has_reported=True)
            if self.model:
                self.dies_s = world.now_s() + LIVES_S.get(world.kind_of(self.model), inf)
        elif action is Action.FALL_BACK and (
            record or world.now_s() >= self.ordered_s + FIRST_ORDER_S
        ):
            self.seen = seen._replace(has_fallen_back=True)
            if self.host.kept and version_of(self.host.kept) not in seen.verdicts:
                self._begin(self.host.kept)
        elif action is Action.RETRY and int(world.now_s()) % 5 == 0:
            self.seen = Seen(seen.order, Proof(), False, {})

    def is_known(self):
        return self.agent is not None or self not in self.host.processes

    def _begin(self, record):
        world = self.host.fleet
        kind = world.kind_of(record)
        self.tried.append(record.version)
        self.loading = record, world.now_s() + {"hanging": HANG_S, "slow": SLOW_S}.get(kind, LOAD_S)
        if kind in BAD:
            world.reached(record, self.host)

    def _finish(self, record):
        kind, self.loading = self.host.fleet.kind_of(record), None
        if kind == "deadly":
            self.end(closes=False)
        elif kind == "refused" or self.is_picky:
            self._verdict(record, "load() raised ValueError")
        else:
            self.model = self.host.kept = record
            self._verdict(record, "")

    def _verdict(self, record, text):
        self.seen = self.seen._replace(verdicts={**self.seen.verdicts, version_of(record): text})

    def fork(self):
        self.children.append(
            Process(
                self.host,
                None if self.loading else self.model,
                parent=self.name,
                program=self.program,
            )
        )

    def end(self, *, closes):
        self.host.processes.remove(self)
        if self.host.is_up and self.agent is self.host.workers:
            self.agent.report(self.worker.id, 0, None) if closes else self.agent.lose(self.worker)


class ServerWorld(World):
    """Each host has a server with one worker, which has loaded v1."""

    def __init__(self, directory, hosts, at_once, version=NEWEST):
        super().__init__(directory, [], version)
        self.hosts = {f"h{at}": ServerHost(self, f"h{at}") for at in range(hosts)}
        self.at_once, self._numbers, self._reached = at_once, count(), defaultdict(set)

    def __enter__(self):
        super().__enter__()
        self.place()
        for host in self.hosts.values():
            Process(host)
        self.release("good")
        assert self.run(60, lambda: self.rollout().last_good and self.rollout().is_complete)
        return self

    def place(self):
        pace = {"at_once": self.at_once} if self.at_once else {"soak_s": 5}  # the same soak
        self.operator.place(REFERENCE, ahead=True, **pace)

    def release(self, kind):
        files = {"kind": kind.encode(), "number": b"%d" % next(self._numbers)}
        return self.start(files, "m", tag="stable", copies=1).pushed

    def kind_of(self, record):
        return self.contents[record.content].files["kind"].decode()

    def rollout(self):
        return self.operator.rollout(REFERENCE)

    def row(self, host):
        return next(one for one in self.rollout().hosts if one.peer == host.peer)

    def step(self, *seconds):
        super().step(*seconds)
        for host in self.hosts.values():
            for process in [*host.processes]:
                process.step()

    def run(self, seconds, until=lambda: False):
        """Its steps are short enough for the workers."""
        until_s = self.now_s() + seconds
        while not until():
            if self.now_s() >= until_s:
                return False
            self.step(0.5)
        return True

    def wait(self, meanwhile=lambda: None):
        """Do what ``rollout --wait`` does, and return its verdict."""

        def has_ended():
            meanwhile()
            wait.update(self.rollout(), self.now_s())
            return wait.obstacle or wait.is_complete

        wait = Wait(self.rollout(), self.now_s())
        require(self.run(WAIT_S, has_ended), "a wait does not end", wait.found.hosts)
        is_good = wait.found.release.state is ReleaseState.COMPLETE
        require(is_good or wait.obstacle, "a wait succeeds before its release", wait.found.hosts)
        return wait.verdict

    # -- the oracle -------------------------------------------------------------------------------

    def reached(self, record, host):
        """A server begins to load a broken version. One that is down has no limit."""
        row = self.row(host)
        if self.at_once and not row.down:
            (hosts := self._reached[record.version]).add(host.peer)
            require(len(hosts) <= self.at_once, "a broken version reached too many", record, hosts)

    def forget_reach(self):
        self._reached.clear()

    def _after_write(self, sent, reply):
        super()._after_write(sent, reply)
        self._looked = False

    def look(self):
        if self._looked:
            return
        self._looked = True
        with suppress(NotFound):
            found = self.rollout()
            if found.last_good and any(one.server for one in found.hosts):
                kind = self.kind_of(self.operator.lookup(f"m@v{found.last_good}"))
                require(kind not in BAD, "a broken version is the last good one", found.last_good)

    def check_at_rest(self):
        """Once nothing happens, ``rollout`` says what the workers serve."""
        self.run(AWAY_S + HANG_S + 10)
        if not self.run(3 * HANG_S, lambda: not any(map(self._untruth, self.hosts.values()))):
            require(False, *next(filter(None, map(self._untruth, self.hosts.values()))))

    def _untruth(self, host):
        row, models = self.row(host), {one.model and one.model.version for one in host.processes}
        if host.is_retired:
            return row.down and ("a retired server is down", row)
        if not models:
            return row.presence != "absent" and ("rollout hides an absent server", row)
        says_up = not row.down and (row.runs or row.state is RolloutState.HAS)
        if says_up and models != {row.runs}:
            return "rollout says what the workers do not serve", row, models
        is_calm = not any(one.loading or one.is_picky for one in host.processes)
        return (
            is_calm and models == {row.runs} and row.down and ("a server that serves is down", row)
        )


class ServerEvents(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self._ends = ExitStack()

    def teardown(self):
        with self._ends:
            if hasattr(self, "world"):
                self.world.check_at_rest()

    @initialize(hosts=of([1, 2, 3]), at_once=of([1, 1, 2, None]))
    def set_up(self, hosts, at_once):
        top = Path(tempfile.mkdtemp(dir=MEMORY))
        self.world = self._ends.enter_context(ServerWorld(top, hosts, at_once))

    def _host(self, number):
        return pick(self.world.hosts.values(), number)

    @rule(
        kind=of(["good", "slow", "refused", "late", "deadly", "fatal", "hanging"]),
        then_s=of([0, 1, 2, 3, 30]),
    )
    def release(self, kind, then_s):
        self.world.release(kind)
        self.world.run(then_s)

    @rule(
        host=ANY,
        is_picky=of([False, False, False, True]),
        program=of(["app", "app", "other"]),
        then_s=of([0, 1, 5]),
    )
    def start_worker(self, host, is_picky, program, then_s):
        Process(self._host(host), is_picky=is_picky, program=program)
        self.world.run(then_s)

    @rule(host=ANY, worker=ANY, what=of(["closes", "dies", "forks"]), then_s=of([0, 1, 8, 70]))
    def worker(self, host, worker, what, then_s):
        if processes := self._host(host).processes:
            process = pick(processes, worker)
            process.fork() if what == "forks" else process.end(closes=what == "closes")
        self.world.run(then_s)

    @rule(host=ANY, closes=st.booleans(), gap_s=of([0, 8, 70]))
    def replace_workers(self, host, closes, gap_s):
        for process in [*(host := self._host(host)).processes]:
            process.end(closes=closes)
        self.world.run(gap_s)
        Process(host)

    @rule(host=ANY)
    def retire(self, host):
        if (host := self._host(host)).is_up and not host.processes:
            host.workers.retire(REFERENCE)
            host.is_retired = True

    @rule(host=ANY)
    def restart_agent(self, host):
        if (host := self._host(host)).is_up:
            host.crash(None)
            self.world.run(3)

    @rule(undoes=st.booleans())
    def steer(self, undoes):
        operator = self.world.operator
        self.world.forget_reach()
        with suppress(Conflict):
            (operator.undo_rollout if undoes else operator.retry_rollout)(REFERENCE)
        self.world.run(2)
