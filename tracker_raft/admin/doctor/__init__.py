"""Checks a machine and a cluster, and says what to do.

Read :mod:`diagnosis` first, then the checks, which are pure: :mod:`host_checks` on the facts of
:mod:`host`, and :mod:`cluster_checks` on those of :mod:`cluster`. :mod:`owners` asks the
trackers and judges the reply. A check that finds nothing wrong says what it saw.
:mod:`raft_addresses` has the checks of the addresses at which trackers look for each other.
"""
