"""Verifies, writes and resumes the pieces of a download, in a hidden path beside its destination.

1. :mod:`.piece_files` verifies pieces and writes them into the :mod:`.partial`. :mod:`.writeback`
   sends them to the disk early, to shorten the last sync. :mod:`.staging` serves a volume that
   cannot write in place.
2. :mod:`.leftovers` keeps the partials of earlier fetches out of the way, and :mod:`.locking` keeps
   running ones apart.
3. :mod:`.resume` finds pieces that are on disk already, and :mod:`.equal_pieces` those that need
   not travel twice. :mod:`.relay` passes on the partial of a version that was given up, and
   :mod:`.inherited_pieces` finds the pieces in it. :mod:`.unfinished` keeps those of the files
   that a live version has left out.
4. :mod:`.outside_writes` tells which files something else may have changed, and
   :mod:`.verification` hashes those again. :mod:`.read_gate` pauses uploads while the files move.
"""
