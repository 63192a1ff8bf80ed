"""Serves the agents that are clients of one tracker, as part of :mod:`tracker_raft.server`.

* :mod:`.requests` runs their requests, and answers their heartbeats. Read it first.
* :mod:`.assignments` holds the long polls in which agents wait for what they should have.
* :mod:`.progress` limits what their reports cost the log.
* :mod:`.reach` keeps copies at loopback addresses from counting for other hosts.
* :mod:`.read_extras` adds keys that only clients need to the replies of the state machine.
"""
