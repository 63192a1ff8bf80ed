"""General tools for trackers, clients and peers. They decide nothing about files or consensus, so
you can read the core without them. Of the rest of ``tracker_raft``, they import only the errors.

These packages reach the outside:

* :mod:`.net` opens sockets and TLS connections, and limits how many stay open.
* :mod:`.http` is a small HTTP server.
* :mod:`.system` handles signals, streams, descriptors and durable files.
* :mod:`.output` prints what commands and logs show.

These modules keep the public API strict:

* :mod:`.arguments` checks the arguments of a call, and :mod:`.unused` warns about an ignored
  result.
* :mod:`.values` parses sizes, rates and durations as people type them.
  :mod:`.address` parses addresses, :mod:`.labels` parses labels, and :mod:`.checks` checks text.
  :mod:`.join_scheme` recognises a misplaced join token.
* :mod:`.exports` imports a public name at its first use.
* :mod:`.as_json` turns results into JSON.
* :mod:`.awaiting` lets asyncio await the blocking calls, and :mod:`.async_wrappers` has the
  base of the asynchronous classes.

The others are small helpers:

* :mod:`.boundary` keeps an unexpected exception from stopping a tracker.
* :mod:`.bounded` keeps a cache within its limit.
* :mod:`.lateness` decides when work is late, and gets a spare attempt.
* :mod:`.backoff` computes the pauses between retries, and :mod:`.histogram` counts durations.
"""
