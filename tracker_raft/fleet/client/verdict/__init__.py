"""Judges a rollout: its state, and what an operator can do about it. Pure.

:func:`judge` is the only place that does so. ``rollout``, the waits, ``doctor``, ``top``, the live
page and the metrics show its result.

* :mod:`.tally` sorts the hosts by what they mean for the rollout.
* :mod:`.rules` gives the verdict.
* :mod:`.cures` words the advice.

Messages of hosts pass through unchanged. Whoever shows a verdict escapes it.
"""

from tracker_raft.fleet.client.verdict.rules import Status, Verdict, judge
from tracker_raft.fleet.client.verdict.tally import Standing, Tally, standing_of

__all__ = ["Standing", "Status", "Tally", "Verdict", "judge", "standing_of"]
