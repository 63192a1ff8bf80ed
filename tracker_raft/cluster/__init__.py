"""Runs a cluster of tracker processes on this machine, and injects faults into it.

``p2p-cluster up``, tests and benchmarks use this package. It manages trackers from outside, through
processes, files and the client. The tracker itself is :mod:`tracker_raft.node`.

Terms
-----
* A *node* is one tracker of the cluster, with its own process, ports and data directory.
* A *fault* is something done to a node on purpose, such as a kill. Its *target* is the id of a
  node, ``leader`` or ``follower``.

Modules, in reading order
-------------------------
1. :mod:`.local` has :class:`.local.Cluster`, with its methods and faults. :mod:`.targets` finds the
   node that a target means.
2. :mod:`.launch` starts the nodes, and undoes a failed start. :mod:`.growth` adds and removes
   nodes, and :mod:`.supervise` decides when to restart one.
3. :mod:`.process` starts, finds and signals the processes. :mod:`.ports` decides where they listen,
   :mod:`.state` keeps the cluster's files, and :mod:`.identities` makes its certificates.
   :mod:`.import_path` lets the processes import the same libraries as their starter.
   :mod:`.listening` opens their ports for clients to other machines.
4. :mod:`.status` asks the nodes for their status, and summarises it.

Four helpers stand beside them:

* :mod:`.single_trackers` finds the trackers that ``p2p-cluster node`` runs on this machine.
* :mod:`.command_process` runs any other command in a process that ends with its starter.
* :mod:`.raft_names` finds the name by which trackers could reach each other.
* :mod:`.temporary` makes a temporary directory that a forked child does not remove.
"""
