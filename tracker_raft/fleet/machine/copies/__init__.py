"""Decides which agents keep a counted number of copies, and which copies may be evicted. Pure.

Users ask for N copies of a version, while hosts fail, restart and fill up. This package chooses the
agents, replaces those that cannot deliver, and lets no copy go before its successor exists.

Terms
-----
* A *demand* asks for a number of copies. It is a placement with ``--copies``, which follows its
  reference to each new version, or a *kept version*, which names one version.
* The agents that should have the copies of a demand are *chosen*. A copy *counts* when its agent
  has reported it and serves it. A demand is *met* when it has exactly its number of chosen agents
  and all their copies count.
* To *repair* a demand is to choose its agents again. A content is *dirty* when the present log
  entry has changed who holds it, and its demands are repaired at the end of that entry. A *pass*
  repairs many demands, in slices over several entries.
* An agent is *away* for a minute after it stops, because it may only be restarting.
* A placement is *limited* when its reference has a concurrency limit (``--at-once``). Its hosts run
  servers, so a release does not move it.

Example
-------
A push keeps two copies of ``m@v1``, and the agents ``a`` and ``b`` are chosen. ``a`` reports its
copy, but ``b`` reports a failure. The content is now dirty, and the repair chooses ``c`` as well,
while ``b`` tries again. When ``c`` reports its copy, ``b`` is dismissed and the demand is met. If
``a`` then asks to evict its copy, the answer is that the copy is needed.

Modules, in reading order
-------------------------
* :mod:`.demands` stores the demands and their chosen agents.
* :mod:`.table` applies the operations. It is the entrance to this package.
* :mod:`.state` holds the tables that the other modules share.
* :mod:`.rules` decides when demands are repaired.
* :mod:`.passes` spreads many repairs over several entries.
* :mod:`.choice` chooses the agents of one demand.
* :mod:`.many` does that for a placement with many copies.
* :mod:`.eligibility` tells whether an agent may have a copy, has one, or has room for one.
* :mod:`.spread` ranks the candidates over zones and hosts.
* :mod:`.conditions` records which agents are away, and what they fail to fetch.
* :mod:`.spares` finds the agents that are late, so that another one is chosen beside them.
* :mod:`.pressure` makes kept versions give way to placed ones on a full host.
* :mod:`.servers` lists what this package asks the rollouts.
* :mod:`.eviction` decides whether an agent may evict a copy.
* :mod:`.checks` has the holders hash their copies again for a push.
* :mod:`.offers` extends such a check to many other holders, in slices.
* :mod:`.hosts_for` checks before a push that enough hosts can take the version.
* :mod:`.replies` and :mod:`.fetching` build the replies that show copies and their progress.
"""
