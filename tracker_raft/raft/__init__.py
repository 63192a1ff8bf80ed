"""Keeps the same log on all trackers with Raft, so that a write survives the loss of a minority.

The library PySyncObj provides the core of the algorithm: terms, votes and the replication of
entries. This package drives it by hand, and adds a durable log, connections, pre-votes, snapshots,
changes of members and linearizable reads.

* A write is committed in :meth:`.engine.replication.Replication.move_log`, once a majority has its
  entry on disk. The library's tick does the same in a full step.
* A leader is elected in ``election/``. :meth:`.election.policy.Elections.step` decides when to
  campaign and which candidate may have a vote. :meth:`.election.driver.ElectionDriver.step` carries
  that out, and PySyncObj counts the votes.

Terms
-----
* A *replica* is one tracker's copy of the log and of the state machine.
* The *engine* is the replica's instance of PySyncObj, and a *tick* is one call of its main routine.
* A *step* handles all that has arrived since the last one. A *full step* also ticks the engine.
* The *journal* is the log and the vote on disk. A *link* is the connection to another tracker.
* A *promise* is a message, such as a vote, that may leave only when the journal is durable.

Modules, in reading order
-------------------------
:mod:`.replica` puts one replica together, so read it first. :mod:`.wakeups` decides when it takes a
step, and :mod:`.pipeline` has the order within a step. A write then passes these parts:

1. :mod:`.proposals` queues it and forwards it to the leader, which packs a batch into one entry.
2. :mod:`.engine` appends the entry, and later commits and applies it.
3. :mod:`.log` writes it to the journal.
4. :mod:`.transport` sends it to the other trackers, where :mod:`.dispatch` takes it in.

These parts stand beside the path of a write:

* :mod:`.election` elects a leader, and transfers leadership.
* :mod:`.membership` knows who the members are, and :mod:`.reconfiguration` changes them.
* :mod:`.snapshot` takes, sends and installs snapshots, which keep the log short.
* :mod:`.startup` loads, verifies or bootstraps a data directory.
* :mod:`.divergence` compares the state hashes of the replicas.
* :mod:`.status` is what a replica reports about itself.
* :mod:`.interfaces` declares the timers and links that a replica is given, real or simulated.

``docs/internals/architecture.md`` has the mechanisms, ``docs/safety.md`` the argument.
"""
