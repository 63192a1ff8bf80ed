""":class:`peer.Store`, which keeps replicated files inside a program.

Each *instance* of a store is an agent (:mod:`peer.fleet.agent`) with its own directory
(:mod:`peer.fleet.store`). The agent serves its files, reports its copies, and fetches those that
the trackers assign after a loss. This package adds what a program calls.

A put does not wait for assignments. It hands its bytes to the instances over their peer ports, and
then publishes them in one write. :mod:`tracker_raft.fleet.machine.stores` says why that is safe.

* :mod:`.store` has the public class, :mod:`.async_store` its twin, and :mod:`.results` their
  results and errors.
* :mod:`.instance` builds the parts. :mod:`.membership` keeps the instance's id at the trackers, and
  :mod:`.record` on its disk.
* :mod:`.parcels` hashes what a program gives to a put, and :mod:`.putting` publishes it.
* :mod:`.handover` gets it to enough instances. :mod:`.exchange` has both ends of one transfer, and
  :mod:`.connections` the connections.
* :mod:`.reading` opens files. :mod:`.names` resolves their names, and :mod:`.others` reads from
  other instances.
* :mod:`.sweeper` frees space.
* :mod:`.census` waits for copies, and :mod:`.backups` saves and loads all files.
* :mod:`.time_limit` says when a call gives up.
"""
