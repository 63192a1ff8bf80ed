"""Moves the pieces of a content between peers.

A *content* is a file or a directory, cut into *pieces*. Its *manifest* lists the hash of each
piece. A *run* is a row of consecutive pieces, which one request asks for. A *download* obtains one
content from many peers, and a *seeder* serves contents to them.

A piece is verified before it is written, so a download need not trust the bytes of any peer.
:mod:`.download.pipeline` receives a piece and passes it to
:meth:`peer.files.partials.piece_files.PieceFiles.put`, which compares its SHA-256 with the
manifest. Only then does the piece count as present, and only then do other peers learn of it.

Read the parts in this order:

* :mod:`.swarm` decides what a download requests from which peer. It is pure.
* :mod:`.protocol` defines the messages between peers, and the connection that carries them.
* :mod:`.download` carries out the decisions of :mod:`.swarm`.
* :mod:`.upload` serves pieces.
* :mod:`.announce` makes this peer and its contents known to the trackers.
* :mod:`.delta` sends only what differs from an older version.
* :mod:`.monitoring` reports the metrics and the health of a long-running peer over HTTP.

:mod:`peer.fetching`, one layer above, takes a request from its name to its destination.
"""
