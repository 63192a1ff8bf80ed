"""Publishes each file of a watched path by itself, for ``share --live``.

* :mod:`.published` holds the last version, and makes the next one from a few entries. It is pure.
* :mod:`.pending_changes` decides when each changed entry is read and published. It is pure.
* :mod:`.renames` lets the old name of a renamed entry go with the new one. It is pure.
* :mod:`.fitting` chooses the ready entries that make a sound version. It is pure.
* :mod:`.notices` words the warnings about entries that are left out or kept. It is pure.
* :mod:`.reading` hashes files in short steps, and proves that a file has only grown.
* :mod:`.beginning` makes the first version, whatever is in use or unreadable.
* :mod:`.policy` drives them for the loop in :mod:`peer.sharing.watcher`.
"""
