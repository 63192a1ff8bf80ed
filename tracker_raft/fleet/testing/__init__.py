"""Agents for chaos tests. :mod:`tracker_raft.testing` exports the public names.

:mod:`.agents` runs real agents beside the trackers of a test, and :mod:`.agent_nemeses` has their
faults. :mod:`.releases` pushes to them during a campaign.
"""
