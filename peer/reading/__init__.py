"""Reads any range of any file of a content, and returns only verified bytes.

``peer.open`` and every gateway read through this package, so each of them can answer before the
whole content has arrived, and none of them checks hashes by itself.

Terms
-----
* A *source* holds the pieces of one open file. It is the store, an agent's running fetch into the
  store, or a download on demand.
* A *download on demand* requests only the pieces that somebody reads, and stores nothing.
* An *index* finds the files in the manifest of a content.
* A *repair* replaces a damaged file of the store (:func:`peer.reading.checked_file.repair`).

Modules, in reading order
-------------------------
* :mod:`reader` resolves a name, lists its content, and chooses the source of each file.
* :mod:`interfaces` defines what the reader needs of the layers above it.
* :mod:`references` divides a path into a name and a file, and :mod:`lookups` resolves such names a
  few at a time.
* :mod:`index` finds and lists the files of a content.
* :mod:`file` is an open file, which replaces its source when that fails.
* :mod:`pieces` compares each piece with its hash, in limited memory.
* :mod:`sources` has the two sources of the store, and :mod:`on_demand` has the third.
* :mod:`file_object` gives an open file a position, which makes it a Python file object.
"""
