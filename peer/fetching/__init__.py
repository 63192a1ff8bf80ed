"""A fetch: one :class:`~peer.transfer.download.request.FetchRequest` through one line of steps.

1. **Resolve** the name to a content id (:mod:`resolver`), by the trackers or by what this host
   has (:mod:`host`). Then the trackers get little time (:mod:`hedged`). The name may be a short id
   (:mod:`short_ids`). The later steps know only the id.
2. **Choose sources** (:mod:`sources`): the destination itself, this machine's store, its agent, or
   peers. A name that is not published yet may be bound to an origin.
3. **Transfer** the pieces to a partial (:mod:`peer.transfer.download`). ``DownloadOptions.local``
   offers pieces that need no transfer.
4. **Verify** the files of the partial that are in doubt (:mod:`peer.files.touches`).
5. **Deliver**: give it its final name (:mod:`peer.files.final_name`), and serve it on request.

:mod:`fetcher` runs the steps; read it first. :mod:`cancelling` adapts the ``cancel=`` argument.
:mod:`opening` replaces the steps after the first for a file that is read in place.
"""
