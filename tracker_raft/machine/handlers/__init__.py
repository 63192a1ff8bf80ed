"""Runs each operation on the tables. Pure.

:mod:`.dispatch` maps an operation to its handler. The handlers are grouped by subject:

* :mod:`.names` publishes, tags and removes versions.
* :mod:`.swarm` records which peers serve a content.
* :mod:`.access` handles namespaces, role requests and quotas.
* :mod:`.cluster` handles sessions, backups, the audit trail, keys and authorities.

:mod:`tracker_raft.machine.tables` imports the handlers of all parts. That fails if an operation
that is logged or read has no handler.
"""
