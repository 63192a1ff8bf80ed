"""The hosts' side of the fleet: agents, stores, pushes and servers. The core never imports it.

An *agent* is a peer that stays on a host, and keeps in its *store* what the trackers assign to it
(:mod:`tracker_raft.fleet`). ``agent/plan.py`` decides what a host fetches, and when it switches to
a new version; read it first.

From the lowest layer up:

* :mod:`.agent_socket` finds the agent of this machine, and sends it requests.
* :mod:`.store` keeps the contents of a host, and gives each version a path.
* :mod:`.delta` finds the bases of deltas in the store.
* :mod:`.fetching` lets a fetch use the store and the agent of its host.
* :mod:`.agent` keeps on its host what the trackers assign, and carries out rollouts.
* :mod:`.following` lets servers load each new version, and take part in rollouts.
* :mod:`.pushing` publishes a version once agents hold it, and :mod:`.api` has :func:`peer.push`.
* :mod:`.calls` has the methods that the fleet adds to :class:`peer.Peer`.
* :mod:`.embedded` has :class:`peer.Store`, which is an agent inside a program.
* :mod:`.cli` has the commands.

Agents and servers share :mod:`.loads`, which says which versions the servers of this process are
loading. :mod:`.own_changes` says which look-ups this process has outdated by a push.
:mod:`.kept_names` tells a watched share which names belong to the fleet.
"""
