"""The decisions of :class:`~peer.transfer.swarm.scheduler.Swarm` for one connection. Pure
values."""

from __future__ import annotations

from peer.content.pieces import Run
from tracker_raft.support.structs import dataclass

LOOK_AGAIN_S = 0.1
"""The pause before an idle connection asks again what to do, if time alone may change the
decision."""
LOOK_AGAIN_PIECES = 0.5
"""The pause of an idle connection as a fraction of the usual time per piece. It applies if it is
longer than :data:`LOOK_AGAIN_S`."""


@dataclass(frozen=True, slots=True)
class RequestManifest:
    """The decision to request the manifest now. The caller then calls :meth:`Swarm.described` or
    :meth:`Swarm.manifest_ended`."""


@dataclass(frozen=True, slots=True)
class RequestRun:
    """The decision to request a run of pieces now. The caller reports what arrives and how it
    ended."""

    run: Run


@dataclass(frozen=True, slots=True)
class Wait:
    """The decision to request nothing now. The caller asks again after the next event or
    ``again_s``."""

    again_s: float = LOOK_AGAIN_S


@dataclass(frozen=True, slots=True)
class Disconnect:
    """The decision to close the connections to a peer, which may be tried again later."""


@dataclass(frozen=True, slots=True)
class GiveUp:
    """The decision to close all connections to a peer for the rest of the download."""

    reason: str


@dataclass(frozen=True, slots=True)
class Done:
    """The decision to stop, because every wanted piece is verified."""


Decision = RequestManifest | RequestRun | Wait | Disconnect | GiveUp | Done
