"""The commands on placements, agents and rollouts. :mod:`tracker_raft.cli.group` lists them.

:mod:`.placements`, :mod:`.rollout` and :mod:`.drain` have the commands. :mod:`.agents_wait` waits
for ``agents --wait``, and :mod:`.history` prints the releases for ``rollout --history``.

:mod:`.host_keys` finds the key of a host, for ``revoke``. :mod:`.top` draws the placements and
hosts for ``top``.
"""
