"""The task model: the only place where a peer starts threads, apart from piece connections.

::

    scope = Scope()                             # owns threads; close() cancels, wakes, joins
    loop = scope.every("agent-report", step)    # step(now_s) returns the time until its next turn
    scope.spawn("hub-ask", work)                # runs once; returns a future
    with jobs.joined(key, make_job) as job:     # one job for all who ask for the key
        ...

* :mod:`scope`: :class:`Scope` and its :class:`Loop`; read it first.
* :mod:`runner`: threads and the clock. The simulation hands in a virtual pair.
* :mod:`jobs`: :class:`Jobs`, work that several callers share.

The one cancellation token is :class:`~tracker_raft.system.cancel.Cancel`.
"""

from peer.tasks.jobs import Job, Jobs
from peer.tasks.runner import Runner
from peer.tasks.scope import Loop, Scope
from tracker_raft.system.cancel import Cancel, interrupted_by

__all__ = ["Cancel", "Job", "Jobs", "Loop", "Runner", "Scope", "interrupted_by"]
