"""The agent of this machine, as other programs of its user see it.

One long-lived process, ``p2p-cluster agent``, has a store of contents. Every fetch asks it first,
so a content comes to this machine once, however many programs want it. Without an agent, or when it
ends in the middle, a fetch goes on by itself.

In the order to read it:

* :mod:`location`: finds the agent of this user
* :mod:`events`: what an agent says about a fetch. Pure
* :mod:`connection`: asks it, over its Unix socket
* :mod:`fetching`: a fetch through the agent: waits until its store has the content, then copies it
* :mod:`reading`: a file of a content as a file object, which may still be arriving
* :mod:`stored_file`: the same for a file that is in the store

The other side is :mod:`peer.agent`. Nothing here imports it.
"""
