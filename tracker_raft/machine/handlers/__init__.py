"""What each operation does to the tables, by subject. Pure.

Importing this fails if an operation that is logged or read has no handler.
"""

from tracker_raft.machine.handlers import access, cluster, names, origins, placements, pushes, swarm
from tracker_raft.machine.handlers.dispatch import HANDLERS, Call, require_handlers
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
