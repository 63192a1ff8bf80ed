"""Draws a month in which servers come and go outside their turns, with a release on each day.

What must never happen: a version that fails within the soak becomes good, or reaches more hosts
than the limit; a rollback is reversed. What must succeed: every good release and every rollback,
without an operator. A supervisor restarts the servers that a version has killed.
"""

import random
import tempfile
from itertools import count
from pathlib import Path

from in_memory import MEMORY

from tests.sim.losses.workers import BAD, REFERENCE, Process, ServerHost, ServerWorld, require
from tracker_raft.client.verdict import Status, judge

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
        events += [self.vanish, self.add_host, self.reboot, self.scale_to_zero]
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
        self._end(host.processes)

    def scale_to_zero(self, _):
        for host in self.world.hosts.values():
            self.scale_down(host)

    def scale_up(self, host, program="app"):
        self._supervised.add(host.peer)
        host.kept = None
        return Process(host, program=program)

    def deploy(self, host):
        old = [*host.processes]
        self.scale_up(host, self.draw.choice(["app", "renamed"]))
        self.world.run(self.draw.choice([0, 4]))
        self._end(old)

    def script(self, host):
        for _ in range(self.draw.choice([1, 4])):
            script = Process(host, program="script")
            self.world.run(self.draw.choice([1, 4]))
            self._end([script])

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
            hosts[name] = ServerHost(self.world, name)
            if self.draw.random() < 0.6:
                self.scale_up(hosts[name])
            self.world.run(self.draw.choice([2, 30]))

    # -- releases ---------------------------------------------------------------------------------

    def _processes(self):
        return [one for host in self.world.hosts.values() for one in host.processes]

    def _run_until(self, condition, promise):
        def has_ended():
            for host in self.world.hosts.values():
                is_missed = host.peer in self._supervised and not host.processes
                if is_missed and self.world.now_s() % 5 < 0.5:
                    Process(host)
            return condition()

        require(self.world.run(400, has_ended), promise, self.world.rollout().hosts)

    def _wait(self):
        def has_ended():
            verdict = judge(self.world.rollout())
            return verdict.obstacle or verdict.status is Status.COMPLETE

        self._run_until(has_ended, "a wait does not end")
        return judge(self.world.rollout())

    def _all_serve_the_good_version(self):
        def do():
            models = {one.model and one.model.version for one in self._processes()}
            have_come = all(self.world.hosts[one].processes for one in self._supervised)
            return have_come and models <= {self.good}

        self._run_until(do, "a server lacks the good version")
        self.world.run(7)

    def release(self, kind):
        world = self.world
        world.release(kind)
        version, verdict = world.rollout().file.version, self._wait()
        if not self._supervised:
            require(world.rollout().unproven, "a release without servers is not pending", verdict)
            new = self.scale_up(self.draw.choice([*world.hosts.values()]))
            self._run_until(lambda: version in new.tried, "a new server takes no turn")
            require(new.tried == [self.good, version], "a server began untested", new.tried)
            verdict = self._wait()
        if kind in BAD:
            require(verdict.is_failure, "a broken release did not fail", verdict)
            self.undo()
        else:
            require(verdict.status is Status.COMPLETE, "a good release failed", verdict)
            self.good = version
            self._all_serve_the_good_version()

    def undo(self):
        if not (goal := self.world.rollout().undo):
            return
        self.world.operator.undo_rollout(REFERENCE)
        self.world.run(1)
        for process in self._processes():
            process.tried.clear()
        self.good, verdict = goal, self._wait()
        require(verdict.status is Status.COMPLETE, "a rollback failed", verdict)
        self._all_serve_the_good_version()
        for tried in (one.tried for one in self._processes() if goal in one.tried):
            require({*tried[tried.index(goal) :]} == {goal}, "a rollback was reversed", tried)
