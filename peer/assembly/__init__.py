"""Puts the core together with the fleet and the origins, for :class:`~peer.Peer`.

* :mod:`.parts` builds and closes the parts of a peer, and :mod:`.lifetime` replaces them after a
  fork.
* :mod:`.fetching_peer` has the methods that only fetch.
* :mod:`.opening` adds the part that opens files, and :mod:`.subscribers` chooses a subscriber.
* :mod:`.preloading` loads what a long run needs.
"""
