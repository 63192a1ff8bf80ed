"""The decisions of :class:`~peer.transfer.swarm.scheduler.PieceScheduler` for one connection. Pure
values."""

from __future__ import annotations

from msgspec import Struct

from peer.content.pieces import Run

LOOK_AGAIN_S = 0.1
"""The pause before an idle connection asks again what to do, if time alone may change the
decision."""
LOOK_AGAIN_PIECES = 0.5
"""The pause of an idle connection as a fraction of the usual time per piece. It applies if it is
longer than :data:`LOOK_AGAIN_S`."""


class RequestManifest(Struct, frozen=True):
    """The decision to request the manifest now. The caller then calls :meth:`Swarm.described` or
    :meth:`Swarm.manifest_ended`."""


class RequestRun(Struct, frozen=True):
    """The decision to request a run of pieces now. The caller reports what arrives and how it
    ended."""

    run: Run


class Wait(Struct, frozen=True):
    """The decision to request nothing now. The caller asks again after the next event or
    ``again_s``."""

    again_s: float = LOOK_AGAIN_S


class Disconnect(Struct, frozen=True):
    """The decision to close the connections to a peer, which may be tried again later."""


class GiveUp(Struct, frozen=True):
    """The decision to close all connections to a peer for the rest of the download."""

    reason: str


class Done(Struct, frozen=True):
    """The decision to stop, because every wanted piece is verified."""


Decision = RequestManifest | RequestRun | Wait | Disconnect | GiveUp | Done
