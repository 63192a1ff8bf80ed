"""The rollouts of cluster version 5, in which the trackers know only who has a turn. Pure.

:mod:`tracker_raft.machine.upgrades` converts their rows at the rise to version 6.

* :mod:`turns`: who is queued, switches or has failed
* :mod:`rows`: the rows of that table, and their indexes
* :mod:`paces`: each placement has a limit of its own, which version 5 calls its *pace*
"""
