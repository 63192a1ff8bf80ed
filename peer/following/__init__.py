"""Keeps a program at the newest version of a name, for as long as the program runs.

A *follower* works in a thread of its own, so that no time-out or interrupt of the program's wait
ends it. Without a ``load`` function, it replaces its destination when the program asks for the next
version. With one, it gives each version a path of its own, and keeps the last one that loaded.

Modules, in reading order
-------------------------
* :mod:`start` builds the iterator that programs get, and :mod:`options` holds their arguments.
* :mod:`versions` fetches one version after another, while the trackers answer.
* :mod:`lasting` starts that again after an outage, and logs trouble and recovery.
* :mod:`replaced` is the destination that each version replaces.
* :mod:`kept` records the version with which a restart begins.
* :mod:`loading` decides what the program loads, :mod:`load_call` calls its ``load``, and
  :mod:`shelf` keeps the files for it.
* :mod:`orders` takes the versions from the host's agent instead, if the name is placed there.
* :mod:`blocking` has :func:`follow`, which the command runs in its own thread.
"""

from peer.following.blocking import follow as follow
