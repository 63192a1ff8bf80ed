"""The faults that all runs draw from their seed, and the loop over the seeds of a test."""

from __future__ import annotations

import errno
from random import Random

from tests.sim.fleet.trackers import FAILURES


def play_seeds(world, play, seeds, directory, command, outcome):
    """``outcome(fleet)`` for each seed. ``command`` of ``tests.sim.fleet`` replays a failure."""
    outcomes = []
    for seed in seeds:
        print(f"python -m tests.sim.fleet -v {command} --first {seed} --seeds 1")
        with world(directory / "fleet") as fleet:
            play(fleet, seed)
            outcomes.append(outcome(fleet))
    return outcomes


class SeededRun:
    """Each fault returns what the log shows of it. The order of the draws is part of a seed."""

    HOSTS_MIN: int
    DOWN_S: tuple[int, ...]
    """How long a host stays away after a crash or a stop."""
    DISK_ERRORS: tuple[int, ...]
    FAILS_WITHIN: int
    CUT_WITHIN: int
    """The disk fails, or loses power, within so many calls."""

    def __init__(self, fleet, seed):
        self._fleet, self._random = fleet, Random(seed)
        self._joined = 0

    def _host(self):
        return self._random.choice([*self._fleet.hosts.values()])

    def lose(self):
        if len(self._fleet.hosts) <= self.HOSTS_MIN:
            return None
        self._fleet.lose(host := self._host())
        return host

    def _crash(self, host, keep):
        """Now, or in the middle of a step."""
        if self._random.random() < 0.5:
            host.crash(keep, self._random.choice(self.DOWN_S))
            return host, "now"
        host.after_cut = keep
        host.disk.cut_at(self._random.randrange(self.CUT_WITHIN))
        return host

    def restart(self):
        (host := self._host()).stop(self._random.choice(self.DOWN_S))
        return host

    def break_disk(self):
        host, number = self._host(), self._random.choice(self.DISK_ERRORS)
        at, count = self._random.randrange(self.FAILS_WITHIN), self._random.choice((1, 10, None))
        host.disk.fail(number, at=at, count=count)
        return host, errno.errorcode[number], at, count

    def cut(self):
        (host := self._host()).client.is_cut = True
        return host

    def lose_calls(self):
        host, random = self._host(), Random(self._random.random())
        host.client.fails = lambda operation: random.choice((None, None, None, *FAILURES))
        return host
