"""Files on this machine, shared or being written by a download.

* Choosing what to share: :mod:`listing` walks a path, :mod:`selection` and :mod:`ignore_file` leave
  entries out, :mod:`mistakes` warns, :mod:`changes` compares with the path later.
* Sharing: :mod:`scan` creates a manifest from a path, :mod:`hash_cache` stores its hashes,
  :mod:`shareable` refuses what cannot be shared, :mod:`shared_files` and :mod:`open_files` read
  pieces.
* Fetching: :mod:`destination` checks the final place, :mod:`final_name` moves
  the content there, :mod:`merging` a part of it, :mod:`partial` holds the content until it is
  complete, :mod:`store` writes verified pieces into it, :mod:`resume` finds existing pieces,
  :mod:`local_copy` an existing content, :mod:`equal_pieces` those that need not travel twice.
  :mod:`touches` tells which files :mod:`verification` hashes again.
  :mod:`writeback` shortens the last sync. :mod:`deletions` reports what an update deletes.
* Both: :mod:`holes` of sparse files, :mod:`mounts`, :mod:`removal` of trees. :mod:`failpoints` are
  for tests.
"""
