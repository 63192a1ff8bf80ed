"""Explores scenarios by hand.

``python -m tests.sim.fleet.model [SCENARIO...] [--more FAULT...]``
"""

from __future__ import annotations

import argparse
import sys
import time

from tests.sim.fleet.model.scenarios import DEEPER, SCENARIOS
from tests.sim.fleet.model.search import Violation, explore
from tests.sim.fleet.model.world import Budget
from tracker_raft.versions import NEWEST, ROLLOUTS_SINCE


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.sim.fleet.model",
        description="Explore every state of a rollout on a small fleet.",
    )
    known = SCENARIOS | DEEPER
    add = parser.add_argument
    add("scenarios", nargs="*", metavar="SCENARIO", help=f"{', '.join(known)}; default: all")
    add("--more", nargs="+", default=[], choices=Budget._fields, help="allow one more of each")
    add("--hosts", help="a letter for each host, such as abcs; s has no switch command, l is slow")
    add("--at-once", type=int, help="the limit; 0: none")
    add("--cluster-version", type=int, default=NEWEST, choices=range(ROLLOUTS_SINCE, NEWEST + 1))
    add("--only", nargs="+", default=[], metavar="PROMISE", help="check only these promises")
    options = parser.parse_args()
    if unknown := [one for one in options.scenarios if one not in known]:
        parser.error(f"no scenario is named {unknown[0]!r}; --help lists them")
    status = 0
    for name in options.scenarios or known:
        scenario, began_s = known[name], time.process_time()
        budget = scenario.budget._asdict()
        scenario = scenario._replace(
            budget=Budget(*(left + options.more.count(fault) for fault, left in budget.items())),
            hosts=options.hosts or scenario.hosts,
            at_once=scenario.at_once if options.at_once is None else options.at_once,
        )
        try:
            found = explore(scenario, options.cluster_version, options.only)
        except Violation as violation:
            said, status = str(violation), 1
        else:
            said = f"{found.states} states, {found.exempt} need an operator; {found.events} events"
        print(f"{name} ({time.process_time() - began_s:.1f} s): {said}", flush=True)
    return status


if __name__ == "__main__":
    sys.exit(main())
