"""The core of the mirrors fetches a file with a known hash once for all hosts, and streams it.

A mirror speaks one protocol and decides who may read what. It hands each file to the core as a
:class:`~peer.gateways.pull_through.blob.Blob`. The core knows no protocol.

* :mod:`blob`: the types that a mirror hands in; :mod:`core`: builds the parts. Read these first.
* :mod:`files`: the blobs in the stores; :mod:`fetch`: one on its way there.
* :mod:`opening`: chooses the source for a response; :mod:`bodies`: streams it;
  :mod:`sent`: what was streamed before it could be checked; :mod:`unstored`: what has no room.
* :mod:`meter`: the agent's rate limit, and the counts for its metrics.
* :mod:`questions`: asks an upstream once for all callers; :mod:`answers`: keeps what it said, for
  when it is down.

:mod:`preheat` keeps what is placed on this host, for both mirrors.
"""
