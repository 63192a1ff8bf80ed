"""Moves a complete download to its destination, and destroys only what a fetch has written.

These modules deliver:

1. :mod:`.incoming` takes one download from the checks of its destination to its final name. Read it
   first. :mod:`.local_copy` finds out whether the destination has the content already.
2. :mod:`.delivery` syncs the content with :mod:`.syncing`, and :mod:`.kept_rights` gives it the
   destination's rights.
3. :mod:`.keep_user_edits` moves an update. That replaces directories with :mod:`.swapping` and
   :mod:`.moving_along`. Otherwise :mod:`.merging` replaces single files, with :mod:`.displacing`.
4. For a live version, :mod:`.refusals` finds what the destination cannot take, and
   :mod:`.last_delivery` tells the edit of a subscriber's user from the owner's.

These modules let an update destroy only what a fetch has written:

1. :mod:`.delivered_versions` records that, in a place that :mod:`.records` gives.
   :mod:`.known_files` recognises those files on disk.
2. :mod:`.folder_rule` decides before an update which record counts. :mod:`.ownership` holds the
   result for one fetch, and keeps the record true.

These modules let an update leave the unchanged files alone:

1. :mod:`.update` decides what stays, from a :mod:`.comparison` of the version with a :mod:`.survey`
   of the destination. :mod:`.renames` finds files that only get another path. :mod:`.rename_plan`
   chooses the renames for the :mod:`.differences`, within the :mod:`.wholes` that patterns select.
   :mod:`.delivery_lock` keeps two updates from mixing their versions.
2. :mod:`.inventory` knows the bytes of the files from their :mod:`.stamps`, and :mod:`.arrivals`
   adds the new files to it. :mod:`.recorded_stamps` keeps that on disk.
3. :mod:`.watched_copy` learns from the system where a large folder has changed, so that only that
   :mod:`.region` is compared.
"""
