"""Publishes a shared path again whenever edits have settled, for ``share --watch``.

* :mod:`.settling` decides when a listing may be published. It is pure.
* :mod:`.own_name` publishes the next version, unless the name has become somebody else's.
* :mod:`.watcher` lists, hashes and serves the path, in one loop.
"""
