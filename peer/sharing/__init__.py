"""Publishes a shared path again whenever edits have settled, for ``share --watch`` and ``--live``.

* :mod:`.settling` decides when a listing may be published. It is pure.
* :mod:`.restart_rules` decides whether a share may go on where an earlier one has ended. It is
  pure.
* :mod:`.records` records in the user's state what each share has published, in one of the
  :mod:`.record_places`.
* :mod:`.version_publisher` publishes the next version, unless the name has become somebody else's.
* :mod:`.left_out` leaves out what editors and the share itself write.
* :mod:`.in_use` tells which files are half-written, and :mod:`.databases` which belong to SQLite.
* :mod:`.known_disks` tells which directories are not on their disks.
* :mod:`.tree` keeps the listing, and reads again what the system reports as changed.
* :mod:`.hashes` makes the next manifest from the last one and the changed files.
* :mod:`.versions` serves what is left of each version.
* :mod:`.watched_share` holds the parts of one share, and :mod:`.predecessor` looks up the version
  that its name has at the start.
* :mod:`.change_finder` finds the changes of the path.
* :mod:`.whole_policy` publishes the path once all of it has settled. The policy in :mod:`.live`
  lets each file settle by itself.
* :mod:`.watcher` is the loop that drives a policy. Read it first.
"""
