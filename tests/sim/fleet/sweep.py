"""Fails each call of one host in turn, to its disk and to the trackers, as SQLite's tests do."""

from __future__ import annotations

import errno
from functools import partial
from itertools import count
from random import Random

from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.stories import cache, join, release
from tests.sim.fleet.trackers import FAILURES

LASTS_S = 8.0
"""How long a fault lasts that is not for one call."""


def _fail_disk(number, calls, host, at):
    fault = host.disk.fail(number, at=at, count=calls)
    return lambda: fault.hit


def _cut(keep, host, at):
    host.after_cut = Random(at) if keep == "any" else keep
    fault = host.disk.cut_at(at)
    return lambda: fault.hit


def _fail_trackers(failure, lasts, host, at):
    numbers, hit = count(), []

    def fails(operation):
        if next(numbers) == at or (hit and lasts):
            hit.append(operation.op)
            return failure
        return None

    host.client.fails = fails
    return lambda: hit and hit[0]


_ERRORS = {"ENOSPC": errno.ENOSPC, "EROFS": errno.EROFS, "EIO": errno.EIO}
FAULTS = {
    **{name: partial(_fail_disk, number, 1) for name, number in _ERRORS.items()},
    **{f"lasting-{name}": partial(_fail_disk, number, None) for name, number in _ERRORS.items()},
    **{f"cut-{keep}": partial(_cut, keep) for keep in ("names", "none", "any")},
    "kill": partial(_cut, None),
    **{failure: partial(_fail_trackers, failure, False) for failure in FAILURES},
    "outage": partial(_fail_trackers, "unsent", True),
}


def _release(fleet, arm):
    """The tag moves: the host evicts, fetches, switches its path and reports. Then it restarts."""
    (host,) = join(fleet, "x1", places=2)
    release(fleet, "m")
    cache(fleet, host, "cached")
    hit = arm(host)
    fleet.tag(fleet.push("m", 1))
    _go_on(fleet)
    if not hit():
        host.stop()
        _go_on(fleet)
    _recover(fleet)
    return host, hit


def _repair(fleet, arm):
    """A bit rots: ``store verify`` finds it, and the agent mends file and path."""
    (host,) = join(fleet, "x1")
    fleet.place(fleet.tag(versioned := fleet.push("m", 1)))
    fleet.settle()
    host.rot(fleet.versions[versioned], 1)
    host.received.clear()
    hit = arm(host)
    host.verify()
    _go_on(fleet)
    if any(fleet.checks.lacking()):
        fleet.heal()
        host.verify()
    _recover(fleet)
    # A file that the disk refuses to show counts as missing, so its piece may be fetched as well.
    is_hidden = getattr(hit(), "op", "") == "stat"
    is_cheap = host.received == {1} or (is_hidden and host.received == {0, 1})
    require(is_cheap, Promise.HEALS, f"the pieces {host.received} were fetched")
    return host, hit


def _bound(fleet, arm):
    """A bound name is placed: the host reads its origin, publishes it and makes its path."""
    (host,) = join(fleet, "x1", places=1)
    cache(fleet, host, "cached")
    hit = arm(host)
    fleet.place_bound("b")
    _go_on(fleet)
    _recover(fleet)
    return host, hit


def _repository(fleet, arm):
    """A repository of the Hub is placed: the host stores its files, and reports that it has all."""
    (host,) = join(fleet, "x1")
    hit = arm(host)
    fleet.place_repo("org/model")
    _go_on(fleet)
    _recover(fleet)
    return host, hit


def _go_on(fleet):
    fleet.run(LASTS_S, lambda: not any(fleet.checks.lacking()))


def _recover(fleet):
    fleet.heal()
    fleet.settle()


SCENES = {"release": _release, "repair": _repair, "bound": _bound, "repository": _repository}


def play(fleet, scene, fault, at):
    """With ``fault`` at call number ``at``. Returns that call; nothing if there are fewer."""
    host, hit = SCENES[scene](fleet, partial(FAULTS[fault], at=at))
    # What the host says after the fault must be as durable as ever.
    host.ever_damaged.clear()
    host.crash("none" if at % 2 else "names")
    return hit()
