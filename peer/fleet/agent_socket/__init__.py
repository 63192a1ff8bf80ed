"""Finds the agent of this host, and asks it over its Unix socket.

The *agent* is a long-lived process, ``p2p-cluster agent``, that keeps contents in a store. Other
programs of its user ask it first, so a content comes to the host once. They speak HTTP over the
socket, and the agent reports on a fetch with a stream of JSON *events*.

This package is only the client's end of that socket, so even the store may use it.
:mod:`peer.fetching` decides when to ask the agent, and :mod:`peer.gateways.http` answers.

Modules, in reading order
-------------------------
* :mod:`location` finds the socket, and checks that this user's agent listens there.
* :mod:`events` encodes and decodes the events. It is pure, and both ends use it.
* :mod:`silence` remembers an agent that has not answered, and :mod:`health` asks whether it
  and its store work.
* :mod:`connection` sends the requests, and turns each failure into one kind of error.
"""
