"""The checks of ``doctor`` that concern the fleet: :mod:`.missing_copies` and :mod:`.rollouts`.

Each asks the trackers and judges the reply. :mod:`tracker_raft.admin.doctor` has the others.
"""
