"""The decisions of :class:`~peer.transfer.swarm.brain.Swarm` for one connection. Pure values."""

from __future__ import annotations

from peer.content.pieces import Run
from tracker_raft.support.structs import dataclass

LOOK_AGAIN_S = 0.1
"""When to ask again if time alone may change the decision."""
LOOK_AGAIN_PIECES = 0.5
"""The same in usual times of a piece, if that is longer."""


@dataclass(frozen=True, slots=True)
class RequestManifest:
    """Request the manifest now, then call :meth:`Swarm.described` or
    :meth:`Swarm.manifest_ended`."""


@dataclass(frozen=True, slots=True)
class RequestRun:
    """Request this run now, then report what arrives and how it ended."""

    run: Run


@dataclass(frozen=True, slots=True)
class Wait:
    """Nothing to request now. Ask again after the next event, or after this time."""

    again_s: float = LOOK_AGAIN_S


@dataclass(frozen=True, slots=True)
class Disconnect:
    """Close the connections to this peer; it may be tried again later."""


@dataclass(frozen=True, slots=True)
class GiveUp:
    """Close all connections to this peer for the rest of the download."""

    reason: str


@dataclass(frozen=True, slots=True)
class Done:
    """Every wanted piece is verified."""


Decision = RequestManifest | RequestRun | Wait | Disconnect | GiveUp | Done
