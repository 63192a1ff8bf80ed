"""Decides what a download requests from which peer.

The package is pure: its callers pass in the clock and the random source. So the product and the
simulator run the same rules. :class:`~peer.limits.Tuning` holds most of the numbers in them.

A *run* is a row of consecutive pieces, which one request asks for. A request is *in flight*, or
*outstanding*, until its answer ends. A piece is *free* if it is wanted and no request covers it. A
*complete* peer has every piece, and a *partial* peer has some. A download is in a *crowd* if it can
request from other peers what one peer cannot send now. An idle peer *steals* pieces that another
peer would deliver late, and in the *endgame* it requests the last pieces a second time.

* :mod:`.scheduler` decides the requests of one download, and lists the rules. Read it first.
* :mod:`.state` records what it decides by, and :mod:`.decisions` defines what it returns.
* :mod:`.picker` chooses the next pieces, and :mod:`.availability` counts the peers that have each.
* :mod:`.held` delays announcements until a block is complete.
* :mod:`.requests` records what each peer was asked for, and :mod:`.rates` measures its speed.
* :mod:`.stealing` decides about stealing and the endgame.
* :mod:`.known_peers` remembers the peers, and :mod:`.peer_selection` chooses those to connect to.
* :mod:`.zone_order` says which peers of the own zone come first, and :mod:`.cross_zone` when to
  take pieces from other zones. :mod:`.kept_peers` decides how many peers to keep in each.
* :mod:`.peers_needed` decides how many peers a download uses, and :mod:`.parallel_connections` how
  many connections each of them gets.
* :mod:`.lending` shares the connections among downloads, within the :mod:`.budget` of their host.
* :mod:`.absences` remembers for all those downloads which peers have not answered.
* :mod:`.reach` decides which addresses may be dialled, and how often.
"""
