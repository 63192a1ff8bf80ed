"""Limits and timing of a peer. Units are in the names.

* :class:`PeerLimits` configures one process.
* :class:`ManifestLimits` belongs to the manifest format and cannot be configured: a lower limit
  would refuse what other peers share.
* :class:`Tuning` is internal. It holds the numbers by which peers exchange pieces.
"""

from __future__ import annotations

from dataclasses import field
from typing import Any

from peer.support.former_limits import Former, resolve, with_former_fields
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


@dataclass(frozen=True)
class Tuning:
    """Internal: the numbers by which a peer requests and serves pieces.

    A peer uses :data:`DEFAULT_TUNING`, unless its program gives one of these numbers as a
    deprecated field of :class:`PeerLimits`. :mod:`peer.transfer.swarm` defines the terms.
    """

    # -- the size of a request --------------------------------------------------------------------

    run_s: float = 0.15
    """One run should take a peer about this long."""
    run_bytes_first: int = 512 * KIB
    """A run has this size while the peer's rate is unknown."""
    run_bytes_target: int = 2 * MIB
    """A download requests no larger run. At this size the cost of a request disappears beside its
    bytes, and little must be requested again when a peer is lost."""
    run_pieces_max: int = RUN_PIECES_MAX
    """A download requests at most this many pieces in one run."""

    # -- the requests in flight -------------------------------------------------------------------

    requests_in_flight_max: int = 8
    """A peer has at most this many requests, over all connections to it."""
    requests_in_flight_crowd: int = 3
    """The limit is lower in a crowd, because pieces that only one peer has now are available from
    others a moment later."""
    requests_in_flight_spared: int = 1
    """This limit applies to a complete peer while ``many_peers - 1`` partial ones have requests."""
    ahead_s: float = 0.4
    """A peer gets another request while it needs less than this time for those that it has. The
    first two requests do not depend on this time."""
    grows_with_distance: bool = True
    """A peer with a long round trip gets more requests, and gets them further ahead."""
    manifest_wait_s: float = 1.0
    """After this time a download asks the next peer for the manifest as well."""

    # -- late pieces ------------------------------------------------------------------------------

    steal_factor: float = 4.0
    """A run is stolen if its owner would deliver it this many times later than the thief."""
    steal_after_s: float = 0.25
    """Nothing that arrives within this time is stolen or requested twice."""
    steal_after_pieces: float = 2.0
    """The same holds for what arrives within this many usual times of a piece."""
    endgame_bytes_max: int = 4 * MIB
    """At most this much is requested twice at any moment, over all peers. One piece always fits."""

    # -- the peers of a download ------------------------------------------------------------------

    many_peers: int = 4
    """This many peers are a crowd."""
    far_peers_min: int = 2
    """A download reserves this many of its places for peers of other zones."""
    connections_per_peer: int = 2
    """Two connections overlap hashing with receiving. In a crowd, one to each peer is enough."""
    adds_connections: bool = True
    """A download adds connections where they pay (:mod:`peer.transfer.swarm.widening`)."""
    idle_close_s: float = 20.0
    """A download disconnects from a peer that had nothing to give for this long."""
    retry_min_s: float = 0.25
    """A download waits up to this long before it dials a lost peer again."""
    retry_max_s: float = 5.0
    """That pause doubles with each failure, up to this time."""
    ask_interval_min_s: float = 0.1
    """This is the first pause between two requests to the trackers for peers. It doubles up to
    ``PeerLimits.ask_interval_s``."""
    grace_s: float = 1.0
    """A download fails after this time if it has given up every known peer."""

    # -- serving ----------------------------------------------------------------------------------

    hello_timeout_s: float = HELLO_TIMEOUT_S
    """A seeder closes a connection that sends no hello within this time."""
    frame_bytes_max: int = FRAME_BYTES_MAX
    """A seeder accepts no larger frame after the hello."""
    run_bytes_max: int = RUN_BYTES_MAX
    """A seeder refuses a larger run, unless it is a single piece."""
    requests_queued_max: int = 64
    """A peer that sends more requests ahead of the answers breaks the protocol."""
    slot_idle_s: float = 1.0
    """An upload slot that is not used for this long is free."""
    slot_turn_s: float = 10.0
    """After this time an upload slot goes to a peer that was refused one."""
    turns_max: int = 4
    """A seeder sends this many runs at a time on a fast uplink that is full."""
    turn_s: float = 0.2
    """A seeder never counts a run as late before this time has passed."""
    measures_uplink: bool = True
    """A seeder adapts the two numbers above to its uplink (:mod:`peer.transfer.upload.uplink`)."""
    lone_peer_skips_queue: bool = True
    """While all runs go to one peer, its connections do not wait for each other."""
    tell_interval_s: float = 0.05
    """A seeder collects new pieces for this time, and announces them together."""
    open_files_max: int = 128
    """A cache of descriptors keeps at most this many files open, and fewer under a low ulimit."""


DEFAULT_TUNING = Tuning()


@deprecated.keywords(patience_s="stall_timeout_s")
@with_former_fields(defaults=DEFAULT_TUNING)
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
        """Internal: the deprecated fields that were given, by name."""
        return dict(self.former_fields)

    @property
    def tuning(self) -> Tuning:
        """Internal: :data:`DEFAULT_TUNING`, changed by the deprecated fields that were given."""
        return resolve(self.former, defaults=DEFAULT_TUNING)
