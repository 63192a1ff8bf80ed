"""Limits and timing of a peer. Units are in the names.

:class:`ManifestLimits` belongs to the manifest format and cannot be configured: a lower limit would
refuse what other peers share. :class:`PeerLimits` configures one process.
"""

from __future__ import annotations

from dataclasses import field
from typing import Any

from peer.support.former_limits import Former, with_former_fields
from tracker_raft.config import KIB, MIB
from tracker_raft.protocol.commands import PIECE_BYTES_MIN
from tracker_raft.support import deprecated
from tracker_raft.support.arguments import (
    check_fields,
)
from tracker_raft.support.structs import dataclass

PEER_PROTOCOL_VERSION = 1
"""Version of the peer protocol, sent in the first frame of a connection."""
FRAME_BYTES_MAX = 64 * KIB
RUN_PIECES_MAX = 64
RUN_BYTES_MAX = 16 * MIB
"""Of one request."""
DELTA_BYTES_MAX = 4 * MIB
"""Of the pieces of one request for outlines or deltas: the largest piece."""
HELLO_TIMEOUT_S = 5.0
"""From accepting a connection to its hello."""


@dataclass(frozen=True, slots=True)
class ManifestLimits:
    """What a manifest may describe."""

    manifest_bytes_max: int = 64 * MIB
    entries_max: int = 1_000_000
    """Files, empty directories and links together."""
    path_bytes_max: int = 4096
    segment_bytes_max: int = 255
    """One path segment: the limit of Linux file systems."""
    target_bytes_max: int = 4095
    size_max: int = 2**63 - 1
    """Of one file, and of all files together."""
    piece_bytes_min: int = PIECE_BYTES_MIN
    piece_bytes_max: int = 4 * MIB
    """A connection holds one piece in memory, so this bounds the memory that a publisher can
    demand."""


@deprecated.keywords(patience_s="stall_timeout_s")
@with_former_fields
@dataclass(frozen=True, slots=True)
class PeerLimits:
    """How one peer serves and fetches. Times, sizes and rates may be given as text, such as
    ``"30s"`` or ``"50M"``. The fields hold seconds and bytes."""

    up_bytes_s: int | None = None
    """Upload rate over all connections; None: unlimited."""
    down_bytes_s: int | None = None
    """Download rate of each fetch; None: unlimited."""

    fetch_peers_max: int = 16
    """Peers that one download is connected to at a time."""
    rechoose_s: float = 5.0
    """How often a download may replace its slowest peer by one that it has not tried."""
    ask_interval_s: float = 1.5
    """Longest time between two requests for more peers to the trackers while a download runs."""
    connect_timeout_s: float = 3.0
    progress_timeout_s: float = 10.0
    """A connection is closed when a peer sends less than ``progress_bytes_min`` in this time."""
    progress_bytes_min: int = 16 * KIB
    stall_timeout_s: float = 30.0
    """A download fails after this time without a byte from any peer."""

    serve_connections_max: int = 64
    """Incoming connections, each with a thread of its own. Further peers replace an idle
    connection, or get ``busy``. More connections crowd the first peers of a swarm."""
    upload_slots_max: int = 20
    """Connections that receive pieces at a time; others get ``busy`` and a time to retry."""
    idle_timeout_s: float = 120.0
    """An incoming connection without a request for this long is closed."""
    send_timeout_s: float = 30.0
    """An incoming connection whose peer reads nothing for this long is closed."""

    former_fields: tuple[tuple[str, Any], ...] = field(default=(), repr=False, kw_only=True)
    """Internal: the deprecated fields that were given (:mod:`peer.support.former_limits`)."""
    patience_s = deprecated.attribute("patience_s", "stall_timeout_s")

    def __post_init__(self) -> None:
        check_fields(self)

    @property
    def former(self) -> Former:
        return dict(self.former_fields)
