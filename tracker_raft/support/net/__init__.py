"""Sockets and connection limits, used for clients, trackers and peers.

* :mod:`tcp`: options for short messages; :mod:`sockets`, :mod:`dialling`: listen and connect
* :mod:`acceptor`: the accept loop; :mod:`admission`: limits of connections. Pure
* :mod:`local_users`: which user of this machine opened a connection
* :mod:`waking`: ends the wait of a socket when a token is set
* :mod:`cooperative`: sockets under gevent
* :mod:`budgets`: limits on resources held for connections, shared fairly by source. Pure

Nothing here depends on the protocol of a connection.
"""
