"""Real agents, stores and paths around the real state machine, on a virtual clock.

* :mod:`world`: the fleet and its operator; read it first. :mod:`host`: one host.
* :mod:`trackers`, :mod:`turns`, :mod:`transfers`, :mod:`versions`, :mod:`origins`: what stands in
  for sockets, threads, pushed files and origins.
* :mod:`promises` and :mod:`checks`: what must hold.
* :mod:`sweep`, :mod:`stories`, :mod:`random_runs`: what happens. :mod:`seeded_run`: the faults
  that runs share.
* :mod:`mutants`: the code without its safeguards.
* :mod:`pushes`: publishers that run ``push``, with :mod:`push_checks`, :mod:`push_stories` and
  :mod:`push_mutants`.
* :mod:`servers`: hosts with switch commands, with :mod:`switch_checks`, :mod:`switch_stories`,
  :mod:`switch_runs` and :mod:`switch_mutants`. Their trackers are those of the last release.
* :mod:`rollout_fleet`: the same hosts at the present version, with :mod:`rollout_checks`,
  :mod:`rollout_stories`, :mod:`rollout_runs` and :mod:`rollout_mutants`.
* :mod:`losses`: searches for commands that lose data on such a fleet.
* :mod:`model`: explores every state of a rollout, with a smaller world of its own.

``python -m tests.sim.fleet --help`` explores more, and replays a failure.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "drivers"))
