"""Serves the clients of one tracker, so that none of them can stop it or starve the others.

A request arrives on a connection, and :meth:`.requests.Requests.run` checks the client's rights and
picks its handler. A write goes to the replica (:mod:`tracker_raft.raft`), and is answered when its
entry has been applied. A read is answered from this tracker's state machine. All of this runs on
one event loop, which also runs consensus.

Terms
-----
* A *source* is the key of a client, or its address if it has no certificate. Limits are shared
  fairly among sources.
* A *round* is the time for requests in one iteration of the event loop. A *time slice* is the part
  of a round that one connection may use in a row.
* A *long poll* is a request that waits here until there is news or its time is over. A *watch* is a
  long poll for changes of names.

Modules, in reading order
-------------------------
1. :mod:`.server` owns the port, :mod:`.connection` decodes the frames of one client, and
   :mod:`.requests` runs them. :mod:`.services` is how the fleet and the origins run their own.
   :mod:`.founding_check` keeps the clients of another founding out.
2. :mod:`.time_slices` shares the time of the loop, and :mod:`.buffers` limits the bytes that are
   held for clients.
3. :mod:`.session_owners` checks that a client may use a request session, and :mod:`.own_signatures`
   that it signs with its own key. :mod:`.leases` answers renewals, and logs them in batches.
   :mod:`.outage` extends leases after an outage. :mod:`.loopback_peers` leaves the addresses that a
   caller cannot reach out of a reply.
4. :mod:`.long_polls` ends waiting requests a few at a time, and :mod:`.watches` holds the watches.
   :mod:`.peer_polls` holds the long polls of peers, such as those for calls to a peer behind a
   router (:mod:`.invitations`).
   :mod:`.write_queues` lets the signed writers of one name wait for each other.
5. :mod:`.certificates` issues certificates with the keys that :mod:`.authorities` holds.
   :mod:`.own_identity` and :mod:`.own_certificate` keep this tracker's own certificate valid.
6. :mod:`.admin` answers for status, members and the log, and :mod:`.backups` serves snapshots.

No request may stop a tracker: unexpected exceptions end at :mod:`tracker_raft.support.boundary`.
"""
