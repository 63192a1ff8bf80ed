"""The content-addressed store of a host: whole contents, equal files once.

::

    store = ContentStore(Path("/var/lib/p2p/store"), limit_bytes=200 * 10**9)
    if store.room_for(content, manifest):                   # evicts what was used longest ago
        peer.fetch(content, store.incoming(content))
    store.adopt(content, "models/a")
    with store.hold(content) as scanned:                    # not evicted while the block runs
        ...

The modules, in the order to read them:

* :mod:`files`: which files are equal. :mod:`eviction`: which contents go. Both are pure.
* :mod:`disk` is the one way to the disk. :mod:`layout`: what is on it, and the locks.
  :mod:`under_way` lists the calls that wait for it.
* :mod:`inventory` reads one content, :mod:`catalog` remembers all, :mod:`pieces` finds their parts.
* :mod:`changes` locks and removes, :mod:`room` evicts, :mod:`integrity` verifies and syncs,
  :mod:`arrivals` adds. :mod:`bases` keeps what this machine has pushed.
* :mod:`store` joins them in :class:`ContentStore`. :mod:`copying` creates a content elsewhere.
* :mod:`checked_file` hashes what is read or copied.
* :mod:`verification` finds what the disk has damaged; :mod:`upkeep` does so in the background.
"""

from peer.store.catalog import Snapshot as Snapshot
from peer.store.inventory import StoredContent as StoredContent
from peer.store.store import ContentStore as ContentStore
from peer.store.upkeep import Upkeep as Upkeep
