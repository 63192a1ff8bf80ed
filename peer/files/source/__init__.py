"""Lists, hashes and serves the path that a user shares.

1. :mod:`.listing` walks a path, and :mod:`.selection` and :mod:`.ignore_file` leave entries out.
   :mod:`.protected` knows keys and credentials, some by their :mod:`.heads`. :mod:`.shareable`
   refuses what cannot be shared, and :mod:`.offered` reviews a listing for :mod:`.mistakes`.
2. :mod:`.scan` makes the manifest, and :mod:`.hash_cache` keeps the hashes for the next scan,
   unless a file has :mod:`.writers`. :mod:`.scanned` has the result. :mod:`.changes` finds out
   later whether the path still matches, and :mod:`.disks` whether it lies on the same disk.
3. :mod:`.shared_files` reads pieces for other peers. :mod:`.changing_files` does so while people
   edit the files, and asks :mod:`.exclusions` whether an ignore file has changed.
   :mod:`.piecewise` reads a whole file without holding other programs up.
"""
