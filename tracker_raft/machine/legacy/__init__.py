"""The rules of older cluster versions. They are frozen. Pure.

Old logs replay by these rules, and a cluster follows them until all its trackers are upgraded. So a
change here, even the correction of a fault, makes replicas diverge. The same holds for the shared
code that they call. The recorded logs in ``tests/interop`` notice both.

Today's rules read without this package. An import contract in ``pyproject.toml`` names the few
modules that choose between the two. The number in a name is the last version that uses the module.

* :mod:`.copies4` chooses the agents that keep copies.
* :mod:`.rollouts5` grants turns, without knowing what the hosts run.
* :mod:`.completion6` notes the last good version, without a history of releases.
* :mod:`.retention7` chooses the versions that a new one displaces.
* :mod:`.uses8` lists the versions that rollouts keep from retention.
* :mod:`.eviction8` and :mod:`.eviction9` decide whether an agent may evict a copy.
* :mod:`.pushes9` orders pushes and cuts the lineage, for all references of a name alike.
* :mod:`.successors9` lets any new server make up for a lost one.
* :mod:`.decoding` hides the later fields of an operation. Each new field gets a line there.
"""
