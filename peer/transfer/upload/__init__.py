"""Serves pieces to other peers, and shares the uplink among them.

A *seeder* listens for peers, and serves each connection in a thread. A connection needs a *slot* to
request pieces; without one it is told to try again later. Connections with a slot wait in the *send
queue*, so that only a few runs of pieces share the uplink at a time. The peer protocol calls the
permission to send a ``turn``. The *owner* of a connection is the party at its other end, and many
connections give an owner no larger share.

* :mod:`.seeder` is the listening side. Read it first.
* :mod:`.connection` serves one connection, and :mod:`.interfaces` says what it needs of the seeder.
* :mod:`.access` decides which contents a peer may get.
* :mod:`.sender` receives a content that an instance of a store is asked to keep.
* :mod:`.slots` hands out the slots.
* :mod:`.send_queue` decides who sends next, and :mod:`.uplink` how many send at a time.
  :mod:`.own_zone` lets the seeder's own zone go first.
* :mod:`.first_copies` proposes pieces that no peer has received yet.
* :mod:`.announcements` announces new pieces, and introduces peers to each other.
* :mod:`.history` remembers older manifests, to send a new one as a difference.
* :mod:`.borrowers` remembers which contents peers are downloading.
* :mod:`.bans` bans addresses that broke the protocol.
"""
