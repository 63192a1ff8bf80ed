"""Decides which hosts should have which names, and follows how far they are. Pure.

These are the fleet's tables of the replicated state (:mod:`tracker_raft.machine`).
:mod:`.handlers` runs the operations on them, and :mod:`.legacy` has the rules of older cluster
versions. :mod:`.upgrades` migrates the tables when the version rises. Besides the hooks that
every table has, the core calls :mod:`.for_core` and, for each change of a name,
:mod:`.pushed_versions`.

A rollout halts in :mod:`.rollouts`. :func:`.rollouts.transitions.reported` records the failure of a
host. Then :meth:`.rollouts.rollout.Rollout.is_halted` is true if the rollout has a limit, and no
other host may switch to that version.

Placements
----------
A *placement* tells the agents with certain labels to keep a reference, such as ``models/a@stable``.
:mod:`placements` stores the placements, tells each agent what it should have, and passes every
change on to the three packages below. Read it first. :mod:`rooms` estimates what fits the stores.

* :mod:`agents`: which hosts are there, and which copies they hold
* :mod:`copies`: which hosts keep a version that needs only a number of copies
* :mod:`rollouts`: which hosts may switch to a new version now, and what each one runs

Pushes
------
* :mod:`.pushes` stages a version until it has its copies, and :mod:`.push_order` says whom its
  commit overtakes.
* :mod:`.attempts` remembers the pushes that run or did not finish, and :mod:`.jobs` what those
  with a base have seen.
* :mod:`.lineage` says which versions descend from which.

Stores
------
:mod:`.stores` has the instances of each :class:`peer.Store`, and publishes their puts.

Retention
---------
* :mod:`.reasons` lists why a copy stays, and :mod:`.overdue` remembers the versions that go when
  their reasons end.
* :mod:`.retreats` lets the bare name go back when its newest version gives way to a push.
"""
