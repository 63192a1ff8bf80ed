"""PySyncObj, driven by hand. Only this package imports it or knows its private names.

* :mod:`engine`: the library without its threads, sockets and pickle
* :mod:`replication`: the part of its tick that a write needs
* :mod:`patched_pysyncobj`: the engine's own instance of the library's module, which others do not
  see
* :mod:`filters`: checks and corrects each message. Pure
"""

# First, because it undoes what importing PySyncObj does to the module ``socket``.
from tracker_raft.raft.engine import patched_pysyncobj as patched_pysyncobj
