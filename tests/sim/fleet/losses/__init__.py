"""Searches for sequences of ordinary commands that lose data, or that need an operator.

* :mod:`oracle` states what must not be lost, and what must succeed. It imports no product code.
* :mod:`commands` draws what users do, as a state machine of Hypothesis.
* :mod:`world` runs those commands on a small :mod:`tests.sim.fleet`, and shows it to the oracle.
* :mod:`nights` repeats one release command for 60 nights.
* :mod:`jobs` runs the real ``push`` there.
* :mod:`data_sets` interleaves the jobs of one data set, and :mod:`serial` is their oracle.
* :mod:`nightly_jobs` repeats fixed command lines among faults, and :mod:`due` says which must
  succeed.
* :mod:`workers` starts, forks and ends the workers of Python servers during releases.
* :mod:`steps` has the steps of written stories.
* :mod:`seeded` runs one of those state machines as a short test.

``python -m tests.sim.fleet.losses --help`` searches for longer.
"""
