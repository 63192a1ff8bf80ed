"""Runs each operation on the tables. Pure.

:mod:`.dispatch` maps an operation to its handler. The handlers are grouped by subject:

* :mod:`.names` publishes, tags and removes versions.
* :mod:`.swarm` records which peers serve a content.
* :mod:`.access` handles namespaces, role requests and quotas.
* :mod:`.cluster` handles sessions, backups, the audit trail, keys and authorities.

Importing this fails if an operation that is logged or read has no handler.
"""

from tracker_raft.fleet.machine.handlers import placements, pushes
from tracker_raft.machine.handlers import access, cluster, names, swarm
from tracker_raft.machine.handlers.dispatch import HANDLERS, Call, require_handlers
from tracker_raft.origins.machine import handlers as origins
from tracker_raft.protocol.commands import DECLARED, OpenSession

__all__ = [
    "HANDLERS",
    "Call",
    "access",
    "cluster",
    "names",
    "origins",
    "placements",
    "pushes",
    "swarm",
]

# The machine opens sessions itself: the tracker adds a field to the logged operation.
require_handlers(cls for cls in DECLARED.values() if cls is not OpenSession)
