"""Rollouts with faults: at each call of a host in turn, and as a seed draws them."""

from __future__ import annotations

import errno
from random import Random

from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.seeded_run import SeededRun
from tests.sim.fleet.servers import FAILS, HANGS
from tests.sim.fleet.sweep import FAULTS, LASTS_S
from tests.sim.fleet.switch_stories import NAME, all_run, serving
from tests.sim.fleet.trackers import FAILURES

EVENTS = 40
NAMES = "m", "n"
VERSIONS_MAX = 8
"""Of one name. The trackers drop none of so few."""
HOSTS_MAX = 5


def sweep(fleet, fault, at):
    """A good version and a broken one, with ``fault`` at call number ``at`` of the first host.
    Returns that call; nothing if there are fewer."""
    host, _ = serving(fleet, 2, takes_s=0.5, places=3)
    hit = FAULTS[fault](host, at)
    for failure in (None, FAILS):
        fleet.release(failure=failure)
        fleet.run(LASTS_S, lambda: hit() or not any(fleet.checks.lacking()))
        if hit():
            fleet.run(LASTS_S, lambda: not any(fleet.checks.lacking()))
            fleet.heal()
        fleet.settle()
        all_run(fleet, fleet.versions["m@v2"].content)
    require(fleet.operator.rollout(NAME).halted, Promise.HALTS, "a broken version halts nothing")
    return hit()


def play(fleet, seed):
    SwitchRun(fleet, seed).play()


class SwitchRun(SeededRun):
    HOSTS_MIN, DOWN_S = 3, (0, 0, 5, 90)
    DISK_ERRORS, FAILS_WITHIN, CUT_WITHIN = (errno.ENOSPC, errno.ENOSPC, errno.EIO), 10, 15

    def __init__(self, fleet, seed):
        super().__init__(fleet, seed)
        self._names = NAMES[: self._random.choice((1, 1, 2))]
        paces = 1, 1, 1, 2, "50%", None
        self._at_once = {f"{name}@stable": self._random.choice(paces) for name in self._names}

    def play(self):
        fleet, choice = self._fleet, self._random.choice
        for _ in range(3):
            self.join()
        for name in self._names:
            fleet.release(name)
        fleet.note(self.place())
        fleet.run(choice((1, 10, 10)))
        work = [self.release] * 4 + [self.tag, self.retry, self.place, self.heal] * 2
        changes = [self.unplace, self.join, self.job, self.job, fleet.trackers.load_snapshot]
        crashes = [self.kill, self.kill, self.power_cut, self.power_cut, self.restart, self.lose]
        trackers = [self.kill_leader, self.kill_leader, self.cut, self.lose_calls, self.slow_down]
        others = [self.break_disk, self.exhaust, fleet.trackers.deliver, fleet.trackers.deliver]
        for _ in range(EVENTS):
            event = choice([*work, *changes, *crashes, *trackers, *others])
            fleet.note("*", event.__name__, event() or "")
            fleet.run(choice((0.5, 0.5, 1, 1, 2, 2, 4) * 4 + (20, 70)))
        fleet.note("* the faults end")
        fleet.heal()
        self.place()
        for host in fleet.hosts.values():
            if host.server is not None:
                host.server.takes_s = min(host.server.takes_s, 3)
        fleet.settle()
        fleet.note("* a good version follows")
        contents = {name: fleet.release(name) for name in self._names}
        fleet.settle()
        for name, content in contents.items():
            all_run(fleet, content, f"{name}@stable")
        fleet.trackers.load_snapshot()

    def _host(self):
        """Most often one whose command is running."""
        hosts = [*self._fleet.hosts.values()]
        busy = [one for one in hosts if one.server is not None and one.server.running]
        return self._random.choice(busy if busy and self._random.random() < 0.7 else hosts)

    def _versions(self, name):
        return [one for one in self._fleet.versions if one.startswith(f"{name}@")]

    # -- work -------------------------------------------------------------------------------------

    def release(self):
        random, name = self._random, self._random.choice(self._names)
        if len(self._versions(name)) == VERSIONS_MAX - 1:
            return self.tag()
        content = self._fleet.release(name, failure := random.choice((*[None] * 5, FAILS, HANGS)))
        if random.random() < 0.3 and (server := self._host().server) is not None:
            server.rejects[content] = FAILS
        return self._versions(name)[-1], failure

    def tag(self):
        versioned = self._random.choice(self._versions(self._random.choice(self._names))[-3:])
        self._fleet.tag(versioned)
        return versioned

    def retry(self):
        """Sometimes the cause was mended before, or what ran before now fails."""
        fleet = self._fleet
        for server in filter(None, (host.server for host in fleet.hosts.values())):
            if self._random.random() < 0.5:
                server.rejects.clear()
            elif self._random.random() < 0.1:
                server.rejects |= dict.fromkeys(filter(None, server.serves.values()), FAILS)
        return [(name, fleet.retry(name)) for name in fleet.placed]

    def place(self):
        for name, at_once in self._at_once.items():
            self._fleet.place(name, at_once)
        return self._at_once

    def unplace(self):
        if self._fleet.placed:
            self._fleet.unplace(name := self._random.choice([*self._fleet.placed]))
            if self._random.random() < 0.5:
                self._fleet.run(0.5)
                self.place()
            return name
        return None

    def join(self):
        if len(self._fleet.hosts) == HOSTS_MAX:
            return None
        self._joined += 1
        takes_s = self._random.choice((None, 0.5, 1, 1, 3, 3, 3, 8, 8, 70))
        places = self._random.choice((None, 3 * len(self._names)))
        host = self._fleet.join(f"x{self._joined}", takes_s=takes_s, places=places)
        return host, takes_s, places

    def job(self):
        """It fills a store."""
        for _ in range(2):
            (host := self._host()).get(self._fleet.push(f"cached{len(self._fleet.versions)}"))
        return host

    # -- faults -----------------------------------------------------------------------------------

    def heal(self):
        self._fleet.heal()

    def kill(self):
        return self._crash(self._host(), None)

    def power_cut(self):
        keep = Random(self._random.random())
        return self._crash(self._host(), keep)

    def kill_leader(self):
        how = self._random.choice(FAILURES), self._random.choice((1, 1, 4, 10))
        self._fleet.kill_leader(*how)
        return how

    def slow_down(self):
        client = (host := self._host()).client
        client.delay_s, client.lag_s = self._random.choice((0, 2, 4)), self._random.choice((0, 5))
        return host, client.delay_s, client.lag_s

    def exhaust(self):
        if (server := (host := self._host()).server) is not None:
            server.cannot_start = True
        return host
