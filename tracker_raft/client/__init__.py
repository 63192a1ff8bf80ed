"""Lets a program call a cluster of trackers as if it were one server that does not fail.

A tracker may die before it answers, and the caller cannot know whether its write ran. So
:meth:`.transport.requester.Requester.call` repeats the request at other trackers, under a number by
which the cluster runs it only once. The client uses blocking sockets, and does not depend on the
code of trackers.

Terms
-----
* An *endpoint* is the address at which a tracker serves clients.
* A *call* is one operation with a *deadline*. It makes *attempts* until a tracker answers it.
* A *request session* numbers the writes of one client, so that the cluster recognises a retry.

Modules, in reading order
-------------------------
1. :mod:`.tracker_client` has the class that programs use, and :mod:`.results` what it returns.
   :mod:`.page_results` has the only results that a fetch needs: pages of files and of peers.
   :mod:`.tracker_status` has the keys of a status, and :mod:`.async_client` the class for asyncio.
2. :mod:`.calls` has its methods, grouped by subject, on top of the connection in :mod:`.base`.
   :mod:`.decoding` turns their replies into results. :mod:`.core_client` has only the calls that a
   peer needs.
3. :mod:`.transport` brings a call to a live tracker.
4. :mod:`.trust` signs writes, verifies who signed a name, and renews the client's certificate.

Only peers use :mod:`.swarm_client`, to announce what they serve, and :mod:`.invitations`, to reach
a peer behind a router.

The other modules judge replies and arguments for those methods and for commands:

* :mod:`.unserved` finds the contents that no peer has whole.
* :mod:`.references` reads a version from text, a record or a result, and recognises ``NAME:TAG``
  where ``NAME@TAG`` is meant.
"""
