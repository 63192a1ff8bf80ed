"""Keeps a program at the newest version of a name, for as long as the program runs.

A *subscriber* works in a thread of its own, so that no time-out or interrupt of the program's wait
ends it. It replaces its destination when the program asks for the next version. A subscriber with a
``load`` function is a server of the fleet (:mod:`peer.fleet.following`).

Modules, in reading order
-------------------------
* :mod:`subscription` is the iterator that programs get, :mod:`start` builds it, and :mod:`options`
  holds their arguments.
* :mod:`fetch_plan` decides which version of the trackers is fetched, and is pure. :mod:`versions`
  carries that out with :mod:`name_lookups`, and :mod:`outages` starts it again after an outage.
* :mod:`catching_up` decides when a fetch is given up, and :mod:`superseded` asks for the facts.
  :mod:`version_choice` has the rules for a slow subscriber, which agents obey too.
* :mod:`replaced` is the destination that each version replaces.
* :mod:`serve_policy` decides whether a live version is served from there, and :mod:`serving` does
  so. :mod:`intact_pieces` knows which of its pieces are left.
* :mod:`last_version` records the version with which a restart begins.
* :mod:`blocking` has :func:`follow`, which the command runs in its own thread.
"""
