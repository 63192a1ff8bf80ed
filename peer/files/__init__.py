"""Reads the files that a peer shares, and writes those that it fetches.

Other peers may send wrong bytes, and a fetch may be killed at any moment. So a piece is verified in
:meth:`.store.PieceFiles.put`, which writes it only if its SHA-256 matches the manifest. A content
gets its final name only in :meth:`.store.PieceFiles.finish`, when it is complete.

Terms
-----
* A *scan* walks a path and hashes its files, which gives a manifest (:mod:`peer.content`).
* The *destination* is the path at which a fetched content is to appear.
* The *partial* is the hidden file or directory beside it that holds the pieces until then.
* :class:`.store.PieceFiles` takes the pieces of one fetch. It is not the store of a host, which
  keeps whole contents and is in :mod:`peer.fleet.store`.

Modules, in reading order
-------------------------
These modules fetch:

1. :mod:`.store` verifies and writes pieces into the :mod:`.partial`, after :mod:`.destination` has
   checked the path, and :mod:`.names` those inside. :mod:`.writeback` sends them to the disk early,
   to shorten the last sync. :mod:`.linked_folders` finds the folder behind a destination that is a
   symlink. :mod:`.leftovers` keeps the partials of earlier fetches out of the way, and
   :mod:`.locking` keeps running ones apart. :mod:`.volume` learns what the destination's volume can
   do, and :mod:`.staging` serves one that cannot write in place.
2. :mod:`.resume` finds pieces that are on disk already, and :mod:`.local_copy` a whole content.
   :mod:`.equal_pieces` finds those that need not travel twice, and :mod:`.carrying` those in the
   partial of a version that was given up.
3. :mod:`.touches` tells which files something else may have changed, and :mod:`.verification`
   hashes those again.
4. :mod:`.delivery` syncs the content with :mod:`.syncing`, and :mod:`.kept_rights` gives it the
   destination's rights.
5. :mod:`.final_name` moves a first copy to its destination, and :mod:`.keeping` an update. That
   replaces directories with :mod:`.swapping` and :mod:`.moving_along`. Otherwise :mod:`.merging`
   replaces single files, with :mod:`.displacing`. :mod:`.read_gate` pauses uploads during the move.
6. :mod:`.live_fetch` holds what the fetch of a live version leaves out, and :mod:`.refusals` finds
   what its destination cannot take. :mod:`.unfinished` keeps the pieces of those files, and
   :mod:`.settled` tells the edit of a subscriber's user from the owner's.

These modules let an update destroy only what a fetch has written:

1. :mod:`.written` records that, in a place that :mod:`.records` gives. :mod:`.known_files`
   recognises those files on disk.
2. :mod:`.folder_rule` decides before an update which record counts. :mod:`.ownership` holds the
   result for one fetch, and keeps the record true.

These modules let an update leave the unchanged files alone:

1. :mod:`.update` decides what stays, from a :mod:`.comparison` of the version with a :mod:`.survey`
   of the destination. :mod:`.renames` finds files that only get another path. :mod:`.steps` chooses
   the renames for the :mod:`.differences`, within the :mod:`.wholes` that patterns select.
   :mod:`.turns` keeps two updates from mixing their versions.
2. :mod:`.inventory` knows the bytes of the files from their :mod:`.stamps`, and :mod:`.arrivals`
   adds the new files to it.

These modules share:

1. :mod:`.listing` walks a path, and :mod:`.selection` and :mod:`.ignore_file` leave entries out.
   :mod:`.protected` knows keys and credentials, some by their :mod:`.heads`. :mod:`.shareable`
   refuses what cannot be shared, and :mod:`.offered` reviews a listing for :mod:`.mistakes`.
2. :mod:`.scan` makes the manifest, and :mod:`.hash_cache` keeps the hashes for the next scan,
   unless a file has :mod:`.writers`. :mod:`.scanned` has the result. :mod:`.changes` finds out
   later whether the path still matches, and :mod:`.disks` whether it lies on the same disk.
3. :mod:`.shared_files` reads pieces for other peers. :mod:`.changing_files` does so while people
   edit the files, and asks :mod:`.exclusions` whether an ignore file has changed.

Both use :mod:`.open_files` to cache descriptors, :mod:`.holes` for sparse files, :mod:`.mounts` for
the properties of a file system, :mod:`.descending` to walk deep trees, and :mod:`.removal` to
delete them. :mod:`.failpoints` lets tests kill the process at a chosen stage. :mod:`.missing` has
the errors for what does not exist.
"""
