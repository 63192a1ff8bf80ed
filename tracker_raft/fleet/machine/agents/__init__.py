"""Records which agents exist, what they have reported, and which copies they hold. Pure.

The choice of copies and the rollouts both decide from these facts. This package imports neither.

Terms
-----
* An *agent* is the process that keeps on a host what is placed there. Its peer id identifies it.
* An agent is *live* while heartbeats renew its lease. When the lease ends, the agent is *gone* but
  stays listed. Later it is *forgotten*, which removes its row.
* A *holder* is a live agent that has registered to report its copies. Its *run* identifies the
  process, so a new run means a restart.
* A *drain* names a host or an agent that should give its copies away.
* A *selector* is a set of labels. It matches the agents that have all of them.
* Each pair of an agent and a name has a *weight*. It is a hash, so all trackers rank agents alike.

Example
-------
The agent ``a`` registers with the label ``zone=eu``. It is now live and a holder, and every
placement on all hosts of ``zone=eu`` includes it. It fetches a version and reports the copy. Then
its host loses power, and the lease ends: ``a`` is gone, and its copy no longer counts. It is listed
as gone for ``agent_gone_ms``, and then it is forgotten.

Modules, in reading order
-------------------------
* :mod:`.table` stores the agents, their leases and the drains.
* :mod:`.holders` stores the copies that each holder has reported.
* :mod:`.rendezvous` computes the weights, and finds the agents that each selector matches.
"""
