"""Lets a server follow a name: ``follow(load=...)``, on top of :mod:`peer.following`.

A subscriber with a ``load`` function gives each version a path of its own, and keeps the last one
that loaded.

Modules, in reading order
-------------------------
* :mod:`server` is the iterator that such a program gets.
* :mod:`plan` decides what a program loads, and is pure. :mod:`loading` carries that out, and
  :mod:`load_call` calls its ``load``.
* The plan has three sources of versions: :mod:`orders` of the host's agent, :mod:`proofs` of a
  rollout in which the subscriber takes no turns, and the trackers.
* :mod:`shelf` keeps the files that a program loads, and :mod:`loaded_copy` copies them to its
  destination. :mod:`programs` tells the programs of one user apart.
* :mod:`family` lets a subscriber go on in forked children, and :mod:`fork_hooks` runs at each fork.
  :mod:`forkers` recognises a server's workers.

When a worker ends
------------------
1. :mod:`exits` notices how any process ends. :mod:`under_gunicorn`, :mod:`under_uwsgi` and
   :mod:`under_pools` know how those servers start and end their workers.
2. :mod:`family` decides from that whether the worker has crashed.
3. :mod:`orders` tells the agent, in :meth:`.orders.Orders.leave`. It also reports each load.
"""
