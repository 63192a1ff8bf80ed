"""Obtains pieces of a new version from an old one, the *base*, so that only the change travels.

1. The receiver asks for the outline of a piece: the checksums of its chunks (:mod:`.outline`).
2. It finds those chunks in its base (:mod:`.matching`). The sender needs no base for that.
3. It asks for the parts that it lacks, and says which bytes of the base they resemble. A sender
   that has the same base compresses them against those bytes (:mod:`.xor_patch`,
   :mod:`.parts`).
4. It puts the piece together, and verifies it by its hash like any other.

:mod:`.receiving` and :mod:`.sending` hold the state of each side, and :mod:`.exchange` carries the
requests of one connection. :mod:`.trend` says where outlines can be left out. Both sides
work in :mod:`.buffers`.

:mod:`.base` reads the files of a base.

The libraries for chunking, XOR and compression are imported at their first use.
"""
