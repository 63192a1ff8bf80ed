"""The agent's HTTP interface, on its socket and on its port. Files come from :mod:`peer.reading`.

* :mod:`interface`: what other programs of the host can ask; read it first.
* :mod:`responses`: runs handlers in threads, and streams files with ranges and conditions.
* :mod:`conditions`: decides conditional GET and HEAD requests. Pure.
* :mod:`worker_routes`: lets subscribers take part in switches.
* :mod:`health_route`: says whether the store takes writes.
* :mod:`bound`: the files of names that are read at their origin.
"""
