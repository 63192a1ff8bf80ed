"""The trackers' side of the fleet: placements, pushes and rollouts. The core never imports it.

An *agent* is a peer that stays on a host (:mod:`peer.fleet`). A *placement* tells agents to keep a
name, a *push* publishes a version once agents hold it, and a *rollout* brings the hosts to a new
version a few at a time.

Each package extends the package of the core that has the same name. From the lowest layer up:

* :mod:`.protocol` declares the operations.
* :mod:`.machine` has the replicated tables. Rollouts advance and halt there.
* :mod:`.client` has the methods of ``TrackerClient``, and judges rollouts.
* :mod:`.server` holds the long polls of agents, and limits what their reports cost the log.
* :mod:`.monitoring` and :mod:`.doctor` show the hosts and rollouts to an operator.
* :mod:`.cli` has the commands, and :mod:`.testing` has agents and their faults for chaos tests.

:mod:`.switch_settings` reads the settings of switch commands. :mod:`.kubernetes` is the code that
the pods of the Helm chart run.
"""
