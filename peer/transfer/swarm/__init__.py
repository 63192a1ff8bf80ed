"""Decides what a download requests from which peer. Pure: the clock and the random source are
passed in.

* :mod:`brain`: the state of one download; read it first. :mod:`decisions`: what it returns.
* :mod:`picker`: which pieces are next. :mod:`availability`: how many peers have each piece.
* :mod:`requests`: what was requested from each peer. :mod:`rates`: how fast it delivers.
* :mod:`stealing`: takes over pieces from slow peers.
* :mod:`known_peers`, :mod:`peer_selection`: which peers to connect to.
* :mod:`widening`: how many connections each of them gets.
* :mod:`reach`: which addresses may be dialled, and how often.
"""
