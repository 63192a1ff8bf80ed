"""Sockets and connection limits, used for clients, trackers and peers.

* :mod:`tcp`: options for short messages; :mod:`sockets`, :mod:`dialling`: listen and connect
* :mod:`own_addresses`: what the names and addresses of this machine stand for
* :mod:`nat`: advice for machines that cannot reach each other
* :mod:`address_changes`: tells that those addresses have changed
* :mod:`acceptor`: the accept loop; :mod:`admission`: limits of connections. Pure
* :mod:`tls`: TLS in the event loop; :mod:`blocking_tls`: TLS on blocking sockets
* :mod:`handshakes`: which connection begins its handshake next. Pure
* :mod:`handshake_time`: the time for handshakes in one turn of the event loop
* :mod:`same_machine`: peers on one machine use TLS for their handshake only
* :mod:`raft_port`: tells a client that it has dialled the port between trackers
* :mod:`local_users`: which user of this machine opened a connection
* :mod:`waking`: ends the wait for a socket from another thread
* :mod:`paced_http`: HTTP replies that fail if they only trickle
* :mod:`least_rate`: tells a trickle from a slow transfer. Pure
* :mod:`cooperative`: sockets under gevent
* :mod:`budgets`: limits on resources held for connections, shared fairly by source. Pure

Nothing here depends on the protocol of a connection.
"""
