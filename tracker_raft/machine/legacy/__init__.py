"""The rules of older cluster versions. They are frozen. Pure.

Old logs replay by these rules, and a cluster follows them until all its trackers are upgraded. So a
change here, even the correction of a fault, makes replicas diverge. The same holds for the shared
code that they call. The recorded logs in ``tests/interop`` notice both.

Today's rules read without this package. An import contract in ``pyproject.toml`` names the few
modules that choose between the two. The number in a name is the last version that uses the module.

* :mod:`.retention7` chooses the versions that a new one displaces.
* :mod:`.decoding` hides the later fields of an operation. Each new field gets a line there.
"""
