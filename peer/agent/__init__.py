"""The agent of a host: one long-lived peer that owns the store of its user.

It serves what is in the store, fetches for the other programs of the host, each content once, and
has what the trackers place on it.

In the order to read it:

* :mod:`agent`: the composition root
* :mod:`serving`: serves what is in the store
* :mod:`fetches`: one fetch for each content, however many ask
* :mod:`placed`: what must stay and what comes next. Pure
* :mod:`placements`: follows the placements, with what :mod:`trackers` lists
* :mod:`heartbeat`: keeps the lease; :mod:`holding`: reports the copies that are here
* :mod:`guard`: asks the trackers before a copy is evicted
* :mod:`watchdog`: ends an agent that has lost its store, socket or threads
* :mod:`bound`: reads what is still at its origin
* :mod:`opening`: opens a file for a response: one that is stored or on its way (:mod:`files`),
  fetched alone (:mod:`single_files`), or at its origin (:mod:`bound_file`)
* :mod:`pieces`: hashes what is read, in limited memory
* :mod:`grace`: keeps a fetch going between two requests
* :mod:`lookups`: resolves the names of requests, a few at a time
* :mod:`responses`: runs handlers in threads, and streams files with ranges and conditions
* :mod:`interface`: what other programs of the host can ask, over HTTP; :mod:`references` decodes
  their paths
* :mod:`ownership`: one agent for each store, and one socket

Other programs find it by :mod:`peer.agent.client`.
"""
