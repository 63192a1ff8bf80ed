"""Moves pieces between peers, and from origins.

* :mod:`swarm`: decides what a download requests from which peer. Pure.
* :mod:`protocol`: the messages between peers, and a connection that carries them.
* :mod:`download`: runs a download that :mod:`swarm` decides. :mod:`upload`: serves pieces.
* :mod:`delta`: sends only what differs from an older version.
* :mod:`origin`: reads files at a URL, together with other peers.
* :mod:`announce`: makes this peer and its contents known to the trackers.
* :mod:`fetcher`: takes one request from its name to its destination.
"""
