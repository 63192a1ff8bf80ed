"""The fleet's methods of :class:`~tracker_raft.TrackerClient`, and what judges their replies.

:mod:`.calls` has the methods, and :mod:`.results` and :mod:`.release` what they return. The other
modules serve them and the commands:

* :mod:`.agent_client` has the calls that only agents make.
* :mod:`.staging_client` has the steps of a push, and :mod:`.push_signer` signs them.
* :mod:`.waiting` waits for a rollout. :mod:`.rollout_wait` decides when that wait ends, and
  :mod:`.old_failures` which failures predate it.
* :mod:`.undo` decides to which version a rollout can go back.
* :mod:`.staying` says why versions stay on a host.
* :mod:`.verdict` gives the state of a rollout, and its remedy.
* :mod:`.rollout_pages` reads a large rollout a page at a time.
* :mod:`.stragglers` names the hosts that hold up a wait, and :mod:`.absences` absent servers.
* :mod:`.crash_loops` finds agents that keep restarting, and :mod:`.drain_loops` does so in a drain.
* :mod:`.history` says what the releases of a name mean for one version.
* :mod:`.shortfalls` finds versions that have too few copies.
"""
