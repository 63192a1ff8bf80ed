"""Writes and loads snapshots of the state, and computes its hash. Pure.

* :mod:`.table` describes how one table is written, checked and loaded. Read it first.
* :mod:`.blocks` defines the bytes of a snapshot.
* :mod:`.cursor` reads a snapshot in slices while the state keeps changing.
* :mod:`.loader` builds a machine from a snapshot, and :mod:`.row_checks` helps to validate its
  rows.
* :mod:`.digest` updates the hash of the state with each change.
* :mod:`.keyed` is a small table from keys to values.
"""
