"""Reads any range of any file of a content, and returns only verified bytes.

``peer.open`` and every gateway read through this package, so each of them can answer before the
whole content has arrived, and none of them checks hashes by itself.

Terms
-----
* A *source* holds the pieces of one open file. It is the store, an agent's running fetch into the
  store, or a download on demand.
* A *download on demand* requests only the pieces that somebody reads, and stores nothing.
* An *index* finds the files in the manifest of a content.
* A *repair* replaces a damaged file of the store (:func:`.checked_file.repair`).

Modules, in reading order
-------------------------
* :mod:`file` is an open file, which takes its pieces from a source and replaces that when it fails.
* :mod:`pieces` compares each piece with its hash, in limited memory.
* :mod:`file_object` gives an open file a position, which makes it a Python file object.
* :mod:`opening` opens a file for ``peer.open``.
* :mod:`reader` lists a content, and chooses the source of each file. :mod:`index` finds the files.
* :mod:`on_demand` has peers as a source, and :mod:`sources` has the two sources of the store.
* :mod:`streaming` passes on one file's bytes in order. From peers, its source is a :mod:`window`.
* :mod:`interfaces` defines what all these can use of an agent and a store.
* :mod:`checked_file` verifies and repairs the files of a store.
"""
