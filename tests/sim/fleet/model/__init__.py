"""Explores every state of a rollout on a small fleet, with the product's own code.

A scenario gives a fleet, its releases and a budget for each fault. The search tries every order of
their events, checks the promises of ``docs/fleet/safety.md`` after each one, and then checks that a
good release can complete from every state. ``python -m tests.sim.fleet.model --help`` lists the
scenarios.

* :mod:`trackers`: the real state machine, as a function of a canonical state
* :mod:`agents`: the real steps of an agent, stopped at each call and each command
* :mod:`world`: a state of the whole fleet, and the events that can follow it
* :mod:`promises`: what must hold in each state, and of each event
* :mod:`invariants`: what must hold of the row of a host
* :mod:`search`: the search, and the shortest trace to a violation
* :mod:`scenarios`: the fleets and their budgets
"""
