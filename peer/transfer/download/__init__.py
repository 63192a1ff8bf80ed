"""Downloads one content from other peers, as :mod:`peer.transfer.swarm` decides.

This package adds the sockets, threads and files to those pure decisions. A *download* obtains the
wanted pieces of one content. It borrows each *connection* from the *pool*, which *dials* the peer
if none is idle. A thread receives the pieces and has
:meth:`peer.files.partials.piece_files.PieceFiles.put` verify and write them. A *neighbour* is
another fetch of the same content on this machine.

This package does not import :mod:`peer.origins`. A download gets the pieces of an origin
through a :class:`.interfaces.PieceSource` or a :class:`.downloader.FallbackSource`.

* :mod:`.request` describes what a caller asks for.
* :mod:`.downloader` runs one download, with its :mod:`.options`. Read it first.
* :mod:`.giving_up` decides when it ends with one of the :mod:`.errors`, and words why.
* :mod:`.connections` starts and ends the connections. :mod:`.connection` greets the peer of one,
  and :mod:`.pipeline` requests and receives its pieces.
* :mod:`.pool` keeps the connections that all downloads of one peer share.
* :mod:`.outcome` says what the end of a connection shows about its peer.
* :mod:`.peer_table` chooses the peers to dial, and :mod:`.peer_search` asks the trackers for more.
* :mod:`.inviting` asks peers behind a router to connect to this one.
* :mod:`.neighbours` lets only one of several neighbours use the network.
* :mod:`.equal_pieces` requests one of several equal pieces, and copies it.
* :mod:`.missing_files` names the files that no peer has.
* :mod:`.partial_service` serves the pieces that have arrived to other peers.
* :mod:`.arriving` lets a program read a file while it arrives.
* :mod:`.name_watch` notices that a name means another version.
* :mod:`.time_limits` divides one timeout among the steps of a fetch.
* :mod:`.connection_owner` says what a connection needs of its download, and :mod:`.interfaces` what
  a download needs of the trackers and the seeder.
"""
