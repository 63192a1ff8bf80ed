"""Declares the operations on origins, and the names that mirrors use. Pure.

* :mod:`.operations` binds a name to a URL, and shares its reading among peers.
* :mod:`.mirror_use` has the counts that the agents' mirrors report for the live page.
* :mod:`.hashed_files` and :mod:`.placed_repos` derive the names of files that are bound by hash,
  and of placed repositories and images. :mod:`.image_names` has the grammar of images.
"""
