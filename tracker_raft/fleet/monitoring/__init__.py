"""Describes hosts and rollouts for :mod:`tracker_raft.admin.monitoring`, which serves them.

* :mod:`.monitor` answers what that package asks, and :mod:`.metrics` has the fleet's metrics.
* :mod:`.hosts` finds which host lacks which version, and why.
* :mod:`.rollout_row` describes one placed reference, with its verdict.
* :mod:`.rollout_events` lists the recent switches and halts, and :mod:`.summary` puts all that
  into sentences. Both are pure.
* :mod:`.stats` is the part of ``/stats`` that readers and publishers get.
"""
