"""Declares the operations of the fleet, as :mod:`tracker_raft.protocol` does for the core. Pure.

* Hosts: :mod:`.agents` says which hosts exist, :mod:`.placements` what they should have, and
  :mod:`.copies` what they hold. :mod:`.assignment_changes` shortens what an agent is sent.
* Pushes: :mod:`.staging` has their steps, and :mod:`.jobs` adds those of a push with a base.
* Stores: :mod:`.stores` has their instances and puts.
* Rollouts: :mod:`.turns` and :mod:`.rollouts` let hosts switch to a new version a few at a time.
  :mod:`.releases` lists what has become of the versions of a placed reference.
* Reports: :mod:`.failure_codes` says why an agent has failed, and :mod:`.presence` whether the
  Python workers of a host are there.
* Stored copies: :mod:`.inherited` says which files need no new hashing.
* :mod:`.costs` estimates how long a tracker works on these operations.
"""
