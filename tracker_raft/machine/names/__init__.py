"""Stores names with their versions and tags. Pure.

* :mod:`.registry` is the table of names. Read it first.
* :mod:`.record` packs the versions and tags of one name into bytes, and
  :mod:`.written_records` keeps those that were written last unpacked.
* :mod:`.search` lists names, and finds those of a content.
* :mod:`.retention_policy` decides which versions stay. :mod:`.retention` has the reasons, and
  remembers the dropped versions. :mod:`.backed_up` remembers those of the last backup.
* :mod:`.removed` remembers the numbers of removed names.
* :mod:`.conditions` checks what a write requires of a name.
* :mod:`.release_rules` is the interface of what pushes and rollouts add.
* :mod:`.version_info` has the time, the publisher and the metadata of a version, and
  :mod:`.descent` encodes what a push adds to that.
* :mod:`.name_index` keeps the names sorted, and :mod:`.content_index` finds those of a content.
* :mod:`.publishing` runs adjacent publishes of an entry together.
* :mod:`.history` keeps the newest changes for watches.
* :mod:`.checks` validates the rows of a snapshot that hold versions.
"""
