"""The origins' tables of the replicated state (:mod:`tracker_raft.machine`). Pure.

* :mod:`.table` stores the names that are bound to a URL and not published yet.
* :mod:`.listings` keeps how the origins of published names last listed their files.
* :mod:`.handlers` runs the operations on both.
"""
