"""The rollouts of cluster version 5, in which the trackers know only who has a turn. Pure.

Old logs replay by these rules, and a cluster follows them until all its trackers are upgraded, so
they must not change. The step to version 6 moves their rows to :mod:`..table`.

* :mod:`turns`: who is queued, switches or has failed
* :mod:`rows`: the rows of that table, and their indexes
* :mod:`paces`: each placement has a limit of its own, which version 5 calls its *pace*
"""
