"""Describes a file or a tree by hashes, so that its bytes can come from any peer. Pure.

A receiver needs to trust only the content id. That id verifies the manifest, and the manifest
verifies each piece. :meth:`peer.files.partials.piece_files.PieceFiles.put` makes the check when a
piece arrives.

Terms
-----
* A *content* is one file, or one tree of files.
* A *piece* is a part of one file, and the unit that peers send and verify.
* The *manifest* lists the paths and sizes of a content, and the SHA-256 of each piece.
* The *content id* is the SHA-256 of the encoded manifest.

Modules, in reading order
-------------------------
1. :mod:`.manifest` defines, encodes and validates manifests.
2. :mod:`.pieces` numbers the pieces of a content, and finds their positions in its files.
3. :mod:`.ranges` stores sets of such numbers.
4. :mod:`.tree` shows the paths of a manifest as directories and links. :mod:`.paths` looks them up,
   and makes a manifest of some.
5. :mod:`.file_filter` selects the files of a tree that ``--include`` names.
6. :mod:`.editing` makes a manifest from an older one and a few changes.
7. :mod:`.difference` reads and applies the form in which such changes travel, and
   :mod:`.comparing` writes it.
"""
