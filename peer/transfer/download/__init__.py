"""Runs a download that :mod:`peer.transfer.swarm` decides.

* :mod:`downloader`: one download, :class:`Download`; read it first.
* :mod:`connections`: its connections. :mod:`connection`: one of them. :mod:`outcome`: how it ended.
* :mod:`peer_table`: the known peers and whom to dial. :mod:`peer_search`: asks the trackers.
* :mod:`partial_service`: serves what has arrived. :mod:`inviting`: invites peers behind a router.
* :mod:`neighbours`: lets one of several fetches on this machine use the network.
* :mod:`request`: what a caller asks for. :mod:`time_limits`: how its steps share one timeout.
* :mod:`copies`: fetches equal pieces once.
* :mod:`latest_version`: the present version of a name.
* :mod:`task`, :mod:`interfaces`: what the modules need of each other and of other packages.
"""
