"""What the fleet's operations cost a tracker (:mod:`tracker_raft.protocol.costs`). Pure.

A host's operation counts for more than it takes, because a step also handles requests and
handshakes, and a fleet's arrive together.
"""

from __future__ import annotations

from typing import Final

from tracker_raft.protocol.costs import Cost

OF_A_HEARTBEAT: Final = Cost(3_000, 2)
OF_A_TURN: Final = Cost(5_000)
OF_A_HOST: Final = Cost(4_000, 4, 1_500)
"""An operation of a host may concern all references that it has."""
OF_A_FLEET: Final = Cost(32_000)
