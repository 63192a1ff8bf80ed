"""Fails each call of one host in turn, to its disk and to the trackers, as SQLite's tests do.

The host has a placed name, and room for two versions. The tag moves, so it evicts a cached version,
fetches the new one, switches its path and reports. Then it restarts.
"""

from __future__ import annotations

import errno
from functools import partial
from itertools import count
from random import Random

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


def play(fleet, fault, at):
    """With ``fault`` at call number ``at``. Returns that call; nothing if there are fewer."""
    (host,) = join(fleet, "x1", places=2)
    release(fleet, "m")
    cache(fleet, host, "cached")
    hit = FAULTS[fault](host, at)
    fleet.tag(fleet.push("m", 1))
    for then in (host.stop, lambda: None):
        fleet.run(LASTS_S, lambda: not any(fleet.checks.lacking()))
        if hit():
            break
        then()
    if any(fleet.checks.lacking()):
        fleet.heal()
        fleet.settle()
    # What the host says after the fault must be as durable as ever.
    host.crash("none" if at % 2 else "names")
    return hit()
