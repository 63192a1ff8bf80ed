"""Holds the replicated state, and decides what each operation does to it. Pure.

Every tracker applies the same committed log entries in the same order, so all reach the same state.
Therefore nothing here uses a clock, randomness, sockets or files, and a refusal is a reply.

This is the state machine that PySyncObj replicates. :class:`tracker_raft.raft.engine.engine.Engine`
is the ``SyncObj``, and applies each committed entry to :class:`.tracker_machine.TrackerMachine`. A
write takes effect in its method ``apply``.

Terms
-----
* A *table* holds the state of one subject. A *handler* runs one operation on the tables.
* *Logical time* is the time that the leader has written into the newest entry.
* A *lease* is a claim that ends at a logical time unless its owner renews it.
* A *swarm* is the set of peers that serve one content.
* A *snapshot* is the whole state as bytes. The *state hash* lets replicas compare their states.

Modules, in reading order
-------------------------
1. :mod:`.tracker_machine` applies entries and answers reads. :mod:`.operations` decodes the
   operations of an entry, and :mod:`.applied` is the result.
2. :mod:`.sessions` makes each write run once. It keeps replies (:mod:`.kept_reply`) for retries.
3. :mod:`.handlers` runs the operations on the :mod:`.tables`. :mod:`.part` is their interface.
   :mod:`.other_parts` has what the core asks of the tables of the fleet and the origins, and
   :mod:`.fleet_work` leaves the fleet out of the entries in which it has no work.
4. :mod:`.names` stores names, versions and tags, and :mod:`.swarm` stores who serves them.
5. :mod:`.access` stores keys, rights and the audit trail, and :mod:`.settings` the settings of the
   cluster.
6. :mod:`.snapshot` writes and loads snapshots, and computes the state hash.
7. :mod:`.upgrades` migrates the state when the cluster version rises, and :mod:`.legacy` has the
   rules of older versions. Every condition on a version reads
   :class:`tracker_raft.versions.Features`, so a search for ``features.`` finds them all.

:mod:`.wide_dict` is a dict for millions of keys that never pauses long to resize.
"""
