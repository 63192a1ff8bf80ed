"""The fleet's rules of older cluster versions. They are frozen. Pure.

:mod:`tracker_raft.machine.legacy` says why, and what the numbers in the names mean.

* :mod:`.copies4` chooses the agents that keep copies.
* :mod:`.rollouts5` grants turns, without knowing what the hosts run.
* :mod:`.completion6` notes the last good version, without a history of releases.
* :mod:`.uses8` lists the versions that rollouts keep from retention.
* :mod:`.eviction8` and :mod:`.eviction9` decide whether an agent may evict a copy.
* :mod:`.pushes9` orders pushes and cuts the lineage, for all references of a name alike.
* :mod:`.successors9` lets any new server make up for a lost one.
* :mod:`.decoding` hides the later fields of an operation. Each new field gets a line there.
"""
