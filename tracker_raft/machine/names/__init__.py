"""Stores names with their versions and tags, and names that are bound to an origin. Pure.

* :mod:`.registry` is the table of names. Read it first.
* :mod:`.record` packs the versions and tags of one name into bytes.
* :mod:`.reasons` lists why a version stays. :mod:`.overdue` remembers those that go when their
  reasons end, :mod:`.retention` the dropped ones, and :mod:`.backed_up` those of the last backup.
* :mod:`.retreats` lets the bare name go back when its newest version gives way to a push.
* :mod:`.about` has the time, the publisher and the metadata of a version.
* :mod:`.name_index` keeps the names sorted, and :mod:`.content_index` finds those of a content.
* :mod:`.publishing` runs adjacent publishes of an entry together.
* :mod:`.history` keeps the newest changes for watches.
* :mod:`.attempts` remembers the pushes that run or did not finish, and :mod:`.jobs` what those
  with a base have seen.
* :mod:`.lineage` says which versions descend from which, and :mod:`.descent` encodes that.
* :mod:`.origins` stores the names that are bound to a URL and not published yet.
* :mod:`.listings` keeps how the origins of published names last listed their files.
* :mod:`.checks` validates the rows of a snapshot that hold versions.
"""
