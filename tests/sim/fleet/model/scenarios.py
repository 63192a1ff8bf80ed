"""Lists the fleets that are explored. Their budgets, and no clock, bound the work."""

from __future__ import annotations

from typing import Final, NamedTuple

from tests.sim.fleet.model.world import Budget, Kind

GOOD, BROKEN, CRASHING = Kind


class Scenario(NamedTuple):
    releases: tuple[Kind, ...]
    """One job releases each of these."""
    budget: Budget = Budget()
    hosts: str = "abs"
    """A letter for each host. All have a switch command, except ``s``. Host ``l`` is slow."""
    at_once: int = 1
    """0: there is no limit."""
    history: int = 1
    """So many good releases have completed before."""
    style: str = "flag"
    """How the jobs release (:class:`~.world.Job`). Below cluster version 7, they use the script."""


SCENARIOS: Final = {
    "two-jobs": Scenario((GOOD, GOOD)),
    "two-jobs-broken": Scenario((BROKEN, GOOD)),
    "two-undos": Scenario((), Budget(undos=2), history=3),
    "dead-server": Scenario((), Budget(deaths=1, undos=1), history=2),
    "agent-away": Scenario((CRASHING,), Budget(stops=1), hosts="as"),
    "replaced": Scenario((CRASHING,), Budget(replacements=1), hosts="ab"),
    "scaled": Scenario((CRASHING,), Budget(arrivals=1, losses=1), hosts="a"),
    "dead-with-room": Scenario((), Budget(deaths=1, undos=1), hosts="ab", at_once=2, history=2),
    "dead-and-scaled": Scenario((CRASHING,), Budget(arrivals=1), hosts="a", at_once=2),
    "retention": Scenario((BROKEN,), Budget(trims=1, undos=1), hosts="a", history=3),
    "upgrade": Scenario((BROKEN,), Budget(upgrades=1, trims=1), hosts="ab", history=3),
    "lost-reply": Scenario((BROKEN,), Budget(lost=1), at_once=2),
    "interrupted": Scenario((BROKEN,), Budget(restarts=3), hosts="a"),
    "restart": Scenario((BROKEN,), Budget(restarts=1)),
    "silent-death": Scenario((GOOD,), Budget(losses=1, drains=1, hours=1)),
    "cut-off": Scenario((BROKEN,), Budget(cuts=1), hosts="ab"),
    "late-call": Scenario((BROKEN,), Budget(delays=1)),
    "retry": Scenario((BROKEN,), Budget(retries=1)),
    "fast-releases": Scenario((GOOD, GOOD, GOOD), hosts="al", style="push"),
    "fast-and-broken": Scenario((GOOD, BROKEN, GOOD), hosts="al", style="push"),
    "fast-and-undone": Scenario((GOOD, GOOD), Budget(undos=1), hosts="al", style="push"),
    "no-limit": Scenario((BROKEN,), Budget(replacements=1), hosts="ab", at_once=0),
}
"""CI explores these."""

DEEPER: Final = {
    "two-jobs-restart": Scenario((BROKEN, GOOD), Budget(restarts=1)),
    "two-jobs-lost-reply": Scenario((BROKEN, GOOD), Budget(lost=1)),
    "all-servers-away": Scenario((CRASHING,), Budget(stops=2)),
    "replaced-of-three": Scenario((CRASHING,), Budget(replacements=1)),
    "undos-in-a-release": Scenario((GOOD,), Budget(undos=2), history=2),
}
"""These are too large for CI, and are explored by hand."""
