"""Limits and timing of a peer. Units are in the names.

* :class:`PeerLimits` configures one process.
* :class:`ManifestLimits` belongs to the manifest format and cannot be configured: a lower limit
  would refuse what other peers share.
* :class:`Tuning` is internal. It holds the numbers by which peers exchange pieces.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import Struct

from tracker_raft.config import KIB, MIB
from tracker_raft.protocol.fields import PIECE_BYTES_MIN
from tracker_raft.support.arguments import (
    check_fields,
)
from tracker_raft.support.net.least_rate import PROGRESS_BYTES

PEER_PROTOCOL_VERSION = 1
"""Version of the peer protocol, sent in the first frame of a connection."""
FRAME_BYTES_MAX = 64 * KIB
RUN_PIECES_MAX = 64
RUN_BYTES_MAX = 16 * MIB
"""The most bytes that one request for pieces may ask for."""
DELTA_BYTES_MAX = 4 * MIB
"""The most bytes of pieces that one request for outlines or deltas may cover. It equals the size of
the largest piece."""
HELLO_TIMEOUT_S = 5.0
"""How long a peer waits for the hello on a connection that it has accepted."""


class ManifestLimits(Struct, frozen=True):
    """The limits on the size of a manifest, and on the files that it describes."""

    manifest_bytes_max: int = 64 * MIB
    entries_max: int = 1_000_000
    """The most files, empty directories and links that a manifest may have together."""
    path_bytes_max: int = 4096
    segment_bytes_max: int = 255
    """The most bytes in one segment of a path, which is the limit of Linux file systems."""
    target_bytes_max: int = 4095
    size_max: int = 2**63 - 1
    """The largest size in bytes of one file, and of all files together."""
    piece_bytes_min: int = PIECE_BYTES_MIN
    piece_bytes_max: int = 4 * MIB
    """The largest piece size. A connection holds one piece in memory, so this bounds the memory
    that a publisher can demand."""


@dataclass(frozen=True)
class Tuning:
    """Internal: the numbers by which a peer requests and serves pieces.

    A peer uses :data:`DEFAULT_TUNING`. :mod:`peer.transfer.swarm` defines the terms.
    """

    # -- the size of a request --------------------------------------------------------------------

    run_s: float = 0.15
    """The time that a peer should need to send one run, which is the consecutive pieces of one
    request."""
    run_bytes_first: int = 512 * KIB
    """The size of a request to a peer whose rate is still unknown."""
    run_bytes_target: int = 2 * MIB
    """The usual upper size of one request. It is small, so that peers soon have pieces to trade."""
    lengthens_runs: bool = True
    """Whether a fast peer gets larger requests while a download has few peers, because each request
    costs Python time."""
    run_pieces_max: int = RUN_PIECES_MAX
    """A download requests at most this many pieces in one run."""

    # -- the requests in flight -------------------------------------------------------------------

    requests_in_flight_max: int = 8
    """A peer has at most this many requests, over all connections to it."""
    requests_in_flight_crowd: int = 3
    """The lower limit on open requests to one peer that applies when a download has many peers.
    Pieces that only one peer has now are then available from others a moment later."""
    requests_in_flight_spared: int = 1
    """The most open requests to a peer that has all pieces, while ``many_peers - 1`` incomplete
    peers have requests."""
    ahead_s: float = 0.4
    """A peer gets another request while it needs less than this time for those that it has. The
    first two requests do not depend on this time."""
    manifest_wait_s: float = 1.0
    """After this time a download asks the next peer for the manifest as well."""

    # -- late pieces ------------------------------------------------------------------------------

    steal_factor: float = 4.0
    """A request moves to another peer if its present peer would deliver it this many times
    later."""
    steal_after_s: float = 0.25
    """A piece that is expected within this time is neither moved to another peer nor requested
    twice."""
    steal_after_pieces: float = 2.0
    """A piece that is expected within this multiple of a piece's usual time is neither moved to
    another peer nor requested twice."""
    endgame_bytes_max: int = 4 * MIB
    """The most bytes that are requested from two peers at once, over the whole download. One piece
    always fits."""

    # -- the peers of a download ------------------------------------------------------------------

    many_peers: int = 4
    """The number of peers from which a download counts as a crowd, and uses fewer requests and
    connections for each."""
    far_peers_min: int = 2
    """A download whose zone is late tries this many peers of other zones."""
    connections_per_peer: int = 2
    """The number of connections to each peer. Two overlap hashing with receiving. With many peers,
    one to each is enough."""
    idle_close_s: float = 20.0
    """A download disconnects from a peer that had nothing to give for this long."""
    retry_min_s: float = 0.25
    """A download waits up to this long before it dials a lost peer again."""
    retry_max_s: float = 5.0
    """The longest pause before a lost peer is dialed again. The pause doubles with each failure."""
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
    """The most unanswered requests that a seeder accepts. A peer that sends more breaks the
    protocol."""
    slot_idle_s: float = 1.0
    """An upload slot that is not used for this long is free."""
    slot_turn_s: float = 10.0
    """After this time an upload slot goes to a peer that was refused one."""
    turns_max: int = 4
    """The number of requests that a seeder answers at a time on a fast uplink that is saturated."""
    turn_s: float = 0.2
    """The least time that sending one answer may take before a seeder counts it as late."""
    tell_interval_s: float = 0.05
    """A seeder collects new pieces for this time, and announces them together."""
    open_files_max: int = 128
    """A cache of descriptors keeps at most this many files open, and fewer under a low ulimit."""


DEFAULT_TUNING = Tuning()


@dataclass(frozen=True, slots=True)
class PeerLimits:
    """How one peer serves and fetches. Times, sizes and rates may be given as text, such as
    ``"30s"`` or ``"50M"``. The fields hold seconds and bytes.

    Attributes:
        up_bytes_s: The limit on the upload rate over all connections, in bytes per second. None
            sets no limit.
        down_bytes_s: The limit on the download rate of all fetches together, in bytes per second.
            None sets no limit.
        fetch_peers_max: The most peers that one download is connected to at a time.
        rechoose_s: A download may replace its slowest peer by one that it has not tried, once in
            this many seconds.
        ask_interval_s: While a download runs, it asks the trackers for more peers at least once in
            this many seconds.
        connect_timeout_s: The time limit for connecting to a peer, in seconds.
        progress_timeout_s: A connection is closed when a peer sends less than
            ``progress_bytes_min`` in this many seconds.
        progress_bytes_min: The fewest bytes that a peer must send in ``progress_timeout_s``.
        stall_timeout_s: A download fails after this many seconds without a byte from any peer.
        serve_connections_max: The most incoming connections, each of which has its own thread.
            Further peers replace an idle connection, or get ``busy``. More connections crowd the
            first peers of a swarm.
        upload_slots_max: The most connections that receive pieces at a time. Others get ``busy``
            and a time to retry.
        idle_timeout_s: An incoming connection is closed after this many seconds without a request.
        send_timeout_s: An incoming connection is closed when its peer reads nothing for this many
            seconds.
    """

    up_bytes_s: int | None = None
    down_bytes_s: int | None = None

    fetch_peers_max: int = 16
    rechoose_s: float = 5.0
    ask_interval_s: float = 1.5
    connect_timeout_s: float = 3.0
    progress_timeout_s: float = 10.0
    progress_bytes_min: int = PROGRESS_BYTES
    stall_timeout_s: float = 30.0

    serve_connections_max: int = 64
    upload_slots_max: int = 20
    idle_timeout_s: float = 120.0
    send_timeout_s: float = 30.0

    def __post_init__(self) -> None:
        check_fields(self)
