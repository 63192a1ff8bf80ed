"""The task model: the only place where a peer starts threads, apart from piece connections.

::

    scope = Scope()                             # owns threads; close() cancels, wakes, joins
    loop = scope.every("agent-report", step)    # step(now_s) returns the time until its next call
    scope.spawn("hub-ask", work)                # runs once; returns a future
    with jobs.joined(key, make_job) as job:     # one job for all who ask for the key
        ...

* :mod:`scope`: :class:`Scope` and its :class:`Loop`; read it first.
* :mod:`runner`: threads and the clock. The simulation hands in a virtual pair.
* :mod:`path_watch`: :class:`PathWatch` wakes a loop when paths change. :mod:`path_routes` finds
  what to watch for a path, and :mod:`path_events` has the one thread that waits for the kernel.
* :mod:`directory_watch`: reports the changed entries of a whole tree.
* :mod:`parallel`: hashing on several cores.
* :mod:`jobs`: :class:`Jobs`, work that several callers share.
* :mod:`pool`: :class:`Pool`, threads for many short pieces of work.
* :mod:`foreign`: fits in a caller's event, and a call that nothing can wake.
* :mod:`waiting`: waits that a token ends, for futures and for :class:`Slots`.

The one cancellation token is :class:`~tracker_raft.support.system.cancel.Cancel`.
"""

from peer.tasks.jobs import Job, Jobs
from peer.tasks.pool import Pool
from peer.tasks.runner import Runner
from peer.tasks.scope import Loop, Scope
from peer.tasks.waiting import Slots, result_of, wait_for
from tracker_raft.support.system.cancel import Cancel, interrupted_by

__all__ = [
    "Cancel",
    "Job",
    "Jobs",
    "Loop",
    "Pool",
    "Runner",
    "Scope",
    "Slots",
    "interrupted_by",
    "result_of",
    "wait_for",
]
