"""Serves pieces to other peers.

* :mod:`seeder`: the listening side, :class:`Seeder`; read it first.
* :mod:`connection`: one peer that is served. :mod:`interfaces`: what it needs of the seeder.
* :mod:`access`: which contents a peer may get.
* :mod:`slots`, :mod:`send_queue`: which connections are sent pieces, and in which order.
  :mod:`uplink`: how many of them at a time. :mod:`first_copies`: which pieces they should ask for.
* :mod:`announcements`: announces new pieces, and peers to each other.
* :mod:`bans`: addresses that broke the protocol.
"""
