"""Rollouts at the present cluster version, with faults at each call in turn or as a seed draws."""

from __future__ import annotations

import math
from contextlib import suppress

from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.rollout_checks import NAME
from tests.sim.fleet.rollout_stories import serving
from tests.sim.fleet.servers import CRASHES, FAILS, HANGS, KILLS, KILLS_AGENT
from tests.sim.fleet.sweep import FAULTS, LASTS_S
from tests.sim.fleet.switch_runs import SwitchRun
from tests.sim.fleet.switch_stories import all_run
from tracker_raft.errors import NotFound

EVENTS = 40
HOSTS_MAX = 6
VERSIONS_MAX = 12
FAILURES = FAILS, HANGS, CRASHES, KILLS, KILLS_AGENT


def sweep(fleet, fault, at):
    """A broken version, the way back, and a good version, with ``fault`` at call number ``at`` of
    the first host. Returns that call; nothing if there are fewer."""
    (host, _), good = serving(fleet, 2, takes_s=0.5, places=3)
    hit = FAULTS[fault](host, at)
    for move in (lambda: fleet.release(FAILS) and good, fleet.undo, fleet.release):
        expected = move()
        fleet.run(LASTS_S, lambda: hit() or not any(fleet.checks.lacking()))
        if hit():
            fleet.run(LASTS_S, lambda: not any(fleet.checks.lacking()))
            fleet.heal()
        fleet.settle()
        all_run(fleet, expected)
    return hit()


def play(fleet, seed):
    RolloutRun(fleet, seed).play()


class RolloutRun(SwitchRun):
    """Hosts in the zones x and y are members. Those in the zone "spare" are only preheated."""

    def play(self):
        fleet, choice = self._fleet, self._random.choice
        self._copies = choice((0, 0, 2))
        self._limit = choice((1, 1, 1, 2, "50%"))
        for _ in range(3):
            self.join("x")
        fleet.release()
        fleet.note(self.place())
        fleet.run(choice((1, 30, 30, 30)))
        work = [self.release] * 5 + [self.undo, self.retry, self.skip, self.heal] * 2
        changes = [self.join, self.tag, self.drain, self.relabel, self.unplace, self.place]
        changes += [self.remove, self.retention, self.preheat, fleet.trackers.load_snapshot]
        hosts = [self.kill, self.reboot, self.restart, self.lose, self.sicken, self.mend]
        trackers = [self.kill_leader, self.cut, self.lose_calls, self.slow_down]
        others = [self.break_disk, self.exhaust, fleet.trackers.deliver]
        for _ in range(EVENTS):
            event = choice([*work, *changes, *hosts, *trackers, *others])
            fleet.note("*", event.__name__, event() or "")
            fleet.run(choice((0.5, 1, 1, 2, 4, 8, 20) * 3 + (70, 100)))
        self._end()

    def _end(self):
        fleet = self._fleet
        fleet.note("* the faults end")
        fleet.dead_s = 5
        self.heal()
        for host in fleet.hosts.values():
            if host.server is not None:
                host.server.takes_s = min(host.server.takes_s, 3)
                host.server.rejects.clear()
                host.server.mend()
            if host.peer in fleet.drained:
                fleet.drain(host, undo=True)
        fleet.note("* a good version follows")
        content = fleet.release()
        for _ in range(2 * HOSTS_MAX):
            fleet.settle()
            shown = fleet.rollout()
            if not (obstacle := shown.halted or shown.blocked):
                break
            is_gone = obstacle.peer not in fleet.hosts or not shown.halted
            require(is_gone, Promise.FINISHES, f"a good version halts: {obstacle}")
            fleet.skip(obstacle.peer)
        for row in fleet.rollout().hosts:
            host = fleet.hosts.get(row.peer)
            if host is not None and host.zone != "spare" and host.linked() is not None:
                runs_it = host.server is None or host in fleet.serving(content)
                require(runs_it, Promise.FINISHES, f"{host} does not run the good version")
        fleet.trackers.load_snapshot()

    # -- the operator -----------------------------------------------------------------------------

    def _published(self):
        with suppress(NotFound):
            return [one.versioned for one in self._fleet.operator.versions("m")]
        return []

    def release(self):
        fleet, random = self._fleet, self._random
        if len(fleet.versions) >= VERSIONS_MAX:
            return self.tag()
        fleet.dead_s = random.choice((5, 200, math.inf))
        content = fleet.release(failure := random.choice((*[None] * 6, *FAILURES)))
        if random.random() < 0.3 and (server := self._host().server) is not None:
            server.rejects[content] = random.choice(FAILURES)
        return fleet.tags[NAME], failure

    def tag(self):
        return self._fleet.tag(self._random.choice(self._published()[-3:]))

    def undo(self):
        self._fleet.undo()
        return self._fleet.tags.get(NAME)

    def retry(self):
        return self._fleet.retry()

    def skip(self):
        shown = self._fleet.rollout()
        if obstacle := shown.halted or shown.blocked:
            self._fleet.skip(obstacle.peer)
        return obstacle

    def place(self):
        fleet = self._fleet
        if NAME not in fleet.tags:  # its version was removed
            return None
        if self._copies:
            fleet.place(self._limit, "zone=x", self._copies)
        else:
            fleet.place(self._limit, "zone=x")
            fleet.place(on="zone=y")
        return self._limit, self._copies

    def unplace(self):
        """The placement that has the limit goes, and the other one stays."""
        if len(self._fleet.placements) > 1:
            self._fleet.unplace("zone=x")

    def preheat(self):
        reference = self._random.choice((NAME, *self._published()[-2:]))
        with suppress(NotFound):
            self._fleet.preheat(reference, on="zone=spare" if reference == NAME else "")
        return reference

    def drain(self):
        host = self._host()
        with suppress(NotFound):
            self._fleet.drain(host, undo=host.peer in self._fleet.drained)
        return host

    def relabel(self):
        self._fleet.relabel(host := self._host(), self._random.choice(("x", "y", "spare")))
        return host, host.zone

    def remove(self):
        """The newest version stays, so that no number is used twice."""
        if older := self._published()[:-1]:
            self._fleet.remove(versioned := self._random.choice(older))
            return versioned
        return None

    def retention(self):
        self._fleet.operator.set_retention(versions_kept=self._random.choice((1, 2)))

    def join(self, zone=None):
        if len(self._fleet.hosts) == HOSTS_MAX:
            return None
        self._joined += 1
        zone = zone or self._random.choice(("x", "y", "spare"))
        takes_s = self._random.choice((None, 0.5, 1, 1, 3, 3, 3, 8, 8, 70))
        return self._fleet.join(f"h{self._joined}", zone, takes_s=takes_s), zone, takes_s

    # -- faults -----------------------------------------------------------------------------------

    def reboot(self):
        times_s = self._random.choice(self.DOWN_S), self._random.choice((0, 30))
        (host := self._host()).reboot(*times_s)
        return host, times_s

    def sicken(self):
        if (server := (host := self._host()).server) is not None:
            server.fall_sick()
        return host

    def mend(self):
        for host in self._fleet.hosts.values():
            if host.server is not None and host.server.is_sick and not host.server.running:
                host.server.mend()
