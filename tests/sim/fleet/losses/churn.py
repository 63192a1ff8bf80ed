"""Draws a month in which servers come and go outside their turns, with a release on each day.

What must never happen: a version that fails within the soak becomes good, or reaches more hosts
than the limit; a rollback is reversed. What must succeed: every good release and every rollback,
without an operator. A supervisor restarts the servers that a version has killed. Some hosts have
a shell command in place of workers, which exits with 119 while their server is away. If only such a
server starts beside a pending release, the operator retries that.
"""

import random
import tempfile
from itertools import count
from pathlib import Path

from in_memory import MEMORY

from peer.fleet.agent.crash_loops import YOUNG_S
from peer.fleet.agent.worker import AWAY_S
from tests.sim.fleet.losses.workers import BAD, REFERENCE, Process, ServerHost, ServerWorld, require
from tracker_raft.fleet.client.verdict import Status

HOSTS_MAX = 5


def run_month(seed, days=30):
    draw = random.Random(seed)
    top = Path(tempfile.mkdtemp(dir=MEMORY))
    with ServerWorld(top, 3, draw.choice([1, 1, 2, None])) as world:
        month = Month(world, draw)
        try:
            for _ in range(days):
                month.day()
        except Exception as error:
            error.add_note(f"at once: {world.at_once}; " + ", ".join(month.story[-25:]))
            raise


class Month:
    def __init__(self, world, draw):
        self.world, self.draw, self.story, self.good = world, draw, [], 1
        self._names, self._supervised = count(len(world.hosts)), {*world.hosts}

    def day(self):
        events = [self.scale_down, self.scale_up, self.deploy, self.script, self.restart_agent]
        events += [self.vanish, self.add_host, self.reboot, self.scale_to_zero, self.place_anew]
        for event in self.draw.sample(events, self.draw.randrange(4)):
            host = self.draw.choice([one for one in self.world.hosts.values() if one.is_up])
            pause_s = self.draw.choice([0, 1, 8, 70])
            self.story.append(f"{event.__name__} {host.peer} +{pause_s}")
            event(host)
            self.world.run(pause_s)
        self.story.append(kind := self.draw.choice(["good"] * 4 + ["slow", "undo", *BAD]))
        self.undo() if kind == "undo" else self.release(kind)

    # -- between releases -------------------------------------------------------------------------

    def _end(self, processes):
        closes = self.draw.random() < 0.3
        for process in [*processes]:
            process.end(closes=closes)

    def scale_down(self, host):
        self._supervised.discard(host.peer)
        host.shell.has_server, host.shell.model = False, None
        self._end(host.processes)

    def scale_to_zero(self, _):
        for host in self.world.hosts.values():
            self.scale_down(host)

    def scale_up(self, host, program="app"):
        self._supervised.add(host.peer)
        if host.shell.is_set:
            return self._start_shell_server(host)
        host.kept = None
        return Process(host, program=program)

    def _start_shell_server(self, host):
        """It reads the link, and its agent learns nothing of its start."""
        shell = host.shell
        if not shell.has_server:
            shell.has_server = True
            shell.model = host.paths.record(REFERENCE) if host.is_up else None
            shell.tried = [shell.model.version] if shell.model else []
        return shell

    def deploy(self, host):
        old = [*host.processes]
        self.scale_up(host, self.draw.choice(["app", "renamed"]))
        self.world.run(self.draw.choice([0, 4]))
        self._end(old)

    def script(self, host):
        """One that keeps dying is a crash loop, unless a server that has lasted runs beside it."""
        runs = self.draw.choice([1, 4])
        self.world.run(YOUNG_S * (runs > 1))
        for _ in range(runs):
            script = Process(host, program="script")
            self.world.run(self.draw.choice([1, 4]))
            self._end([script])
        self.world.run(AWAY_S * (runs > 1 and not host.processes))

    def restart_agent(self, host):
        host.crash(None)
        self.world.run(2)

    def reboot(self, host):
        host.crash(None, 5)
        self._end(host.processes)
        self.world.run(7)

    def vanish(self, host):
        self.add_host(host)
        host.stop()
        self.scale_down(host)
        del self.world.hosts[host.peer]

    def add_host(self, _):
        if len(hosts := self.world.hosts) < HOSTS_MAX:
            name = f"h{next(self._names)}"
            hosts[name] = host = ServerHost(self.world, name)
            host.shell.is_set, host.shell.has_server = self.draw.random() < 0.3, False
            if host.shell.is_set or self.draw.random() < 0.6:
                self.scale_up(host)
            self.world.run(self.draw.choice([2, 30]))

    def place_anew(self, _):
        """The trackers forget the releases, and the running servers prove the version again."""
        if any(one.processes for one in self.world.hosts.values()):
            self.world.operator.unplace(REFERENCE)
            self.world.run(self.draw.choice([1, 20]))
            self.world.place()
            require(self._wait().status is Status.COMPLETE, "a new placement failed")

    # -- releases ---------------------------------------------------------------------------------

    def _servers(self):
        hosts = self.world.hosts.values()
        shells = [one.shell for one in hosts if one.shell.is_set and one.shell.has_server]
        return shells + [one for host in hosts for one in host.processes]

    def _missed(self):
        hosts = (one for one in self.world.hosts.values() if one.peer in self._supervised)
        return [one for one in hosts if not (one.processes or one.shell.is_set)]

    def _supervise(self):
        for host in self._missed() if self.world.now_s() % 5 < 0.5 else ():
            Process(host)

    def _run_until(self, condition, promise):
        has_come = self.world.run(400, lambda: self._supervise() or condition())
        require(has_come, promise, self.world.rollout().hosts)

    def _wait(self):
        return self.world.wait(self._supervise)

    def _all_serve_the_good_version(self):
        def do():
            models = {one.model and one.model.version for one in self._servers()}
            return not self._missed() and models <= {self.good}

        self._run_until(do, "a server lacks the good version")
        self.world.run(7)

    def release(self, kind):
        world = self.world
        world.release(kind)
        version, verdict = world.rollout().file.version, self._wait()
        if not self._supervised:
            require(world.rollout().unproven, "a release without servers is not pending", verdict)
            new = self.scale_up(self.draw.choice([*world.hosts.values()]))
            if new is new.host.shell:  # no agent sees it start
                world.operator.retry_rollout(REFERENCE)
            else:
                self._run_until(lambda: version in new.tried, "a new server takes no turn")
                require(new.tried == [self.good, version], "a server began untested", new.tried)
            verdict = self._wait()
        if kind in BAD:
            require(verdict.is_failure, "a broken release did not fail", verdict)
            self.undo()
            world.run(YOUNG_S)  # so that a restarted server is more than a passing script
        else:
            require(verdict.status is Status.COMPLETE, "a good release failed", verdict)
            self.good = version
            self._all_serve_the_good_version()

    def undo(self):
        if not (goal := self.world.rollout().undo):
            return
        self.world.operator.undo_rollout(REFERENCE)
        self.world.run(1)
        for server in self._servers():
            server.tried.clear()
        self.good, verdict = goal, self._wait()
        require(verdict.status is Status.COMPLETE, "a rollback failed", verdict)
        self._all_serve_the_good_version()
        for tried in (one.tried for one in self._servers() if goal in one.tried):
            require({*tried[tried.index(goal) :]} == {goal}, "a rollback was reversed", tried)
