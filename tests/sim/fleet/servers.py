"""Hosts whose switch commands reload a modelled server, and the fleet that has them."""

from __future__ import annotations

import logging
import math
from collections import deque
from contextlib import suppress
from dataclasses import dataclass

from peer.fleet.agent.switch_commands import Switch
from peer.tasks.scope import Closing
from tests.sim.fleet.host import Host
from tests.sim.fleet.promises import Broken, Promise
from tests.sim.fleet.switch_checks import SwitchChecks
from tests.sim.fleet.trackers import Client, Trackers
from tests.sim.fleet.turns import is_in_job, wait_until
from tests.sim.fleet.world import SETTLE_S, Fleet
from tracker_raft.errors import LocalError
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.protocol.turns import ReportTurn
from tracker_raft.protocol.operation_list import WRITES
from tracker_raft.versions import SERVED

FAILS, HANGS = "exit status 1: shape mismatch", "it did not end within its time limit"
CRASHES = "exit status 52: the server has crashed"
"""Every later command fails too, until somebody mends the server."""
KILLS = "the machine has died"
KILLS_AGENT = "the agent was killed for lack of memory"
SICK = "exit status 7: connection refused"

_log = logging.getLogger(__name__)


@dataclass(eq=False)
class Run:
    """One run of a command."""

    switch: Switch
    until_s: float
    failure: str | None
    has_ended: bool = False

    @property
    def content(self):
        return bytes.fromhex(self.switch.path.name)


class Server:
    """The :class:`~peer.fleet.agent.switch_commands.SwitchCommands` of a host: one command for all
    names.

    Like the real runner it starts one run at a time, and ends a run with its agent.
    """

    def __init__(self, host, takes_s):
        self._host, self._fleet = host, host.fleet
        self.takes_s = takes_s
        self.rejects: dict[bytes, str] = {}
        """Contents that fail only here, and how."""
        self.cannot_start = False
        self.is_sick = False
        """It serves nothing, and every command fails."""
        self.boots_at_s = math.inf
        """Then it is well again, and loads what its links lead to."""
        self.serves: dict[str, bytes | None] = {}
        """By name. None: it is loading, or has failed to."""
        self.runs: list[Run] = []
        self.running: Run | None = None

    def command_for(self, name):
        return "reload"

    def run(self, switch, cancel):
        with self._fleet.checks.calling(self._host, switch):
            if self.running is not None:
                wait_until(lambda: self.running is None or cancel.is_set())
            if cancel.is_set():
                raise Closing("the agent is stopping")
            if self.cannot_start:
                raise LocalError("cannot start the command: too many processes")
            run = self._start(switch)
            wait_until(lambda: run.has_ended or cancel.is_set())
            if not run.has_ended:
                self.interrupt()
                raise Closing("the agent is stopping")
            self._fleet.checks.after_verdict(self._host, run)
            return run.failure

    def _start(self, switch):
        content = bytes.fromhex(switch.path.name)
        failure = self.rejects.get(content) or self._fleet.broken.get(content)
        if self.is_sick:
            failure = SICK
        takes_s = self._fleet.LIMIT_S if failure == HANGS else self.takes_s
        run = Run(switch, self._fleet.now_s() + takes_s, failure)
        self._fleet.note(self._host, "loads", switch.name, f"v{switch.version}", failure or "")
        self._fleet.checks.before_run(self._host, run)
        self.runs.append(run)
        self.running, self.serves[switch.name] = run, None
        return run

    def advance(self):
        now_s, run = self._fleet.now_s(), self.running
        if run is None and now_s >= self.boots_at_s:
            self.mend()
        elif run is None or now_s < run.until_s:
            return
        elif run.failure == KILLS:
            self._host.reboot(down_s=self._fleet.dead_s)
        elif run.failure == KILLS_AGENT:
            self._host.crash(None)
        else:
            run.has_ended, self.running = True, None
            self.is_sick |= run.failure == CRASHES
            if self.is_sick:
                run.failure = run.failure or SICK
            self.serves[run.switch.name] = None if run.failure else run.content
            self._fleet.checks.after_run(self._host, run)

    def fall_sick(self, for_s=math.inf):
        self.is_sick, self.boots_at_s = True, self._fleet.now_s() + for_s
        self.serves = dict.fromkeys(self.serves)

    def mend(self):
        """It starts again, and loads what its links lead to if that can be loaded."""
        self.is_sick, self.boots_at_s = False, math.inf
        for name in self.serves:
            content = self._host.linked(name)
            is_broken = content in self.rejects or content in self._fleet.broken
            self.serves[name] = None if is_broken else content

    def interrupt(self):
        if self.running is not None:
            self._fleet.checks.reached.add("interrupted")
        self.running = None

    def loaded(self, name="m@stable"):
        """The versions that the command was run for."""
        return [one.switch.version for one in self.runs if one.switch.name == name]


class _Connection(Client):
    """Its replies may be slow, and its assignments may come from a tracker that lags."""

    def __init__(self, host):
        super().__init__(host.fleet.trackers)
        self._host, self._fleet = host, host.fleet
        self.delay_s = self.lag_s = 0.0
        self.answers = deque()

    def call(self, operation, **options):
        reply, now_s = super().call(operation, **options), self._fleet.now_s
        if isinstance(operation, AwaitAssignments):
            self.answers.append((now_s(), reply))
            while len(self.answers) > 1 and self.answers[1][0] <= now_s() - self.lag_s:
                self.answers.popleft()
            self.failures += bool(self.lag_s)
            return self.answers[0][1]
        if self.delay_s and is_in_job() and isinstance(operation, ReportTurn):
            since_s, agent = now_s(), self._host.core
            wait_until(lambda: now_s() >= since_s + self.delay_s or self._host.stopping is agent)
        return reply


class ServingHost(Host):
    """``takes_s``: how long its command runs. None: it has no command."""

    def __init__(self, fleet, peer, zone, takes_s=1.0, **room):
        super().__init__(fleet, peer, zone, **room)
        self.client, self.stopping = _Connection(self), None
        self.server = self.commands = None if takes_s is None else Server(self, takes_s)
        self.disk.after_rename = lambda: fleet.checks.look_at_links(self)

    def linked(self, name="m@stable"):
        """The content that its link leads to."""
        with suppress(OSError):
            return bytes.fromhex(self.link(name).readlink().name)
        return None

    @property
    def has_fault(self):
        """Whether its disk or its runner may fail."""
        return bool(self.disk._faults) or self.server.cannot_start

    def stop(self, down_s=0.0):
        self.stopping = self.core
        super().stop(down_s)

    def crash(self, keep, down_s=0.0):
        self.fleet.note(self, "ends" if keep is None else "loses its power")
        self.client.answers.clear()
        if self.server is not None:
            self.server.interrupt()
        self.fleet.checks.after_exit(self)
        super().crash(keep, down_s)

    def reboot(self, down_s=0.0, late_s=0.0):
        """The server starts ``late_s`` after the agent."""
        self.crash("none", down_s)
        if self.server is not None:
            self.server.fall_sick(down_s + late_s)

    def heal(self):
        super().heal()
        self.client.delay_s = self.client.lag_s = 0.0
        if self.server is not None:
            self.server.cannot_start = False


class SwitchFleet(Fleet):
    """Its trackers are at the oldest cluster version that agents work with. :mod:`.rollout_fleet`
    has the present version."""

    VERSION, CHECKS = SERVED, SwitchChecks
    LIMIT_S = 20.0
    """The time limit of a command that hangs."""

    def __init__(self, directory):
        super().__init__(directory)
        self.trackers = Trackers(self.now_s, self.VERSION)
        self.operator = Client(self.trackers)
        self.dead_s = math.inf
        """How long a machine stays off that a version has killed."""
        self.broken: dict[bytes, str] = {}
        """Contents that fail on every server, and how."""
        self.at_once: dict[str, int | str | None] = {}
        self.checks = self.CHECKS(self)
        self.trackers.after_write = self.checks.after_write
        self._leaderless_until_s = math.inf

    def note(self, *words):
        _log.info("%6.1f s: %s", self.now_s(), " ".join(map(str, words)))

    def step(self, *seconds):
        if self.now_s() >= self._leaderless_until_s:
            self._leaderless_until_s = math.inf
            for host in self.hosts.values():
                host.client.fails = lambda operation: None
        super().step(*seconds)

    def pass_time(self, seconds):
        super().pass_time(seconds)
        self.checks.look_at_leases()
        for host in self.hosts.values():
            if host.server is not None:
                host.server.advance()

    def settle(self, seconds=SETTLE_S, promise=Promise.FINISHES):
        """Each rollout is complete or halted, and each server runs what its link leads to."""
        super().settle(seconds, promise)
        self.run(seconds, lambda: not any(self.checks.flaws()))
        for promise, detail in self.checks.flaws():
            raise Broken(promise, detail)

    def join(self, peer, zone="x", **options):
        self.hosts[peer] = ServingHost(self, peer, zone, **options)
        return self.hosts[peer]

    def kill_leader(self, failure, away_s):
        """The next write of each host fails so, and all other calls find no leader meanwhile."""
        self._leaderless_until_s = self.now_s() + away_s
        for host in self.hosts.values():
            first = [failure]
            host.client.fails = lambda operation, first=first: (
                first.pop() if first and isinstance(operation, WRITES) else "unsent"
            )

    # -- the operator -----------------------------------------------------------------------------

    def release(self, name="m", failure=None):
        """Push a version and tag it. Returns its content."""
        content = self.versions[versioned := self.push(name)].content
        if failure:
            self.broken[content] = failure
        self.tag(versioned)
        return content

    def tag(self, versioned):
        reference = f"{versioned.partition('@')[0]}@stable"
        if self.tags.get(reference) != versioned:
            self.checks.begin_rollout(reference)
        return super().tag(versioned)

    def place(self, reference="m@stable", at_once=None):
        self.at_once[reference] = at_once
        super().place(reference, at_once=at_once)

    def unplace(self, reference):
        self.checks.forget(reference)
        super().unplace(reference)

    def retry(self, reference="m@stable"):
        self.checks.begin_rollout(reference)
        return self.operator.retry_rollout(reference)
