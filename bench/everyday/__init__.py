"""``python -m bench everyday``: each everyday call at a usual size, and at ten times that.

* :mod:`.inputs` makes the names and the folders of one size.
* :mod:`.jobs` has the calls. Each is written once, for blocking Python and for asyncio.
* :mod:`.caller` is the process that makes one call, and :mod:`.meter` takes its peak memory.
* :mod:`.growth` decides what has grown faster than its job, and :mod:`.command` runs it all.
"""
