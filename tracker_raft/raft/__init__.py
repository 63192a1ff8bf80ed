"""Consensus: everything that touches PySyncObj, and all that makes it safe.

:mod:`replica` puts one node together; read it first. A write then passes, in this order:

1. :mod:`.proposals`: it waits, is forwarded to the leader, and enters the log in a batch
2. :mod:`.engine`: PySyncObj, driven by hand; its messages are filtered on the way in and out
3. :mod:`.log`: the journal on disk
4. :mod:`.transport`: the links to the other trackers; promises leave once they are durable

:mod:`pipeline` has the order of these steps, :mod:`turns` decides when they run, and
:mod:`dispatch` takes in the messages of other trackers.

Beside the write path:

* :mod:`.election`: when to campaign and to vote, and how leadership is transferred
* :mod:`.membership`: who the members are, and which nodes are believed. Pure
* :mod:`.reconfiguration`: changing the members
* :mod:`.snapshot`: taking, sending and installing snapshots
* :mod:`.startup`: what a data directory holds: load, verify, bootstrap
* :mod:`divergence`: do all replicas have the same state?
* :mod:`interfaces`: what a replica is given, so that it also runs in the simulation

``docs/internals/architecture.md`` has the mechanisms, ``docs/safety.md`` the argument.
"""
