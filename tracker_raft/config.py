"""Configuration as frozen dataclasses, checked when they are made. Names end with their unit.

* :class:`MachineLimits` are limits of the replicated state machine. Trackers with different values
  would diverge, so they belong to the log format and are never options.
* All others (:class:`WireLimits`, :class:`RaftTiming`, :class:`NodeConfig`, :class:`ClientConfig`)
  concern one process and may differ between trackers.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

from msgspec import Struct, field

from tracker_raft.errors import BadRequest
from tracker_raft.support.address import ADDRESS_CHARS_MAX as ADDRESS_CHARS_MAX
from tracker_raft.support.address import Address as Address
from tracker_raft.support.address import is_loopback as is_loopback
from tracker_raft.support.arguments import (
    check_fields,
)

KIB = 1024
MIB = 1024 * KIB

PROTOCOL_VERSION = 1
"""Version of the client and link protocols, sent in the first frame of a connection."""

ELECTION_TIMEOUT_MIN_S, ELECTION_TIMEOUT_MAX_S = 0.05, 60.0

DEFAULT_CLUSTER = "p2p"
NODE_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
ID_RULE = "up to 63 letters, digits, '.', '_' and '-', beginning with a letter or digit"
"""The rule for valid ids (:data:`NODE_ID`) in words, for error messages."""


class MachineLimits(Struct, frozen=True):
    """Limits of the replicated state. The same on every tracker of every cluster."""

    files_max: int = 4_000_000
    versions_per_name_max: int = 16
    """Versions kept of one name; publishing another drops the oldest one without a tag."""
    tags_per_name_max: int = 8
    leases_max: int = 200_000
    contents_per_lease_max: int = 100_000
    peers_per_content_max: int = 100_000
    memberships_max: int = 4_000_000
    """The most pairs of a peer and a content in all swarms together (cluster version 3)."""
    sessions_max: int = 100_000
    session_window_max: int = 256
    """The most unanswered operations of one request session, and so the most replies recorded for
    it."""
    session_skip_max: int = 1 << 20
    """The largest step by which a request may raise ``low``, the lowest operation number that its
    session still waits for (cluster version 3)."""
    session_reply_units_max: int = 1_024
    """Size of the recorded replies of one session, each rounded up to KiB. Above it new writes of
    the session are refused (cluster version 3)."""
    reply_units_max: int = 262_144
    """Size of the recorded replies of all sessions, in the same unit. Above it new writes are
    refused, except in sessions with less than ``reply_units_free``."""
    reply_units_free: int = 2
    session_ttl_ms: int = 3_600_000
    """A request session expires after this much logical time without use."""
    changes_kept_max: int = 16_384
    """Changes of files kept for watches; a watch from an earlier position is refused."""
    tokens_max: int = 256
    """The most join tokens that the cluster holds (cluster version 3)."""
    token_uses_max: int = 1_000
    keys_max: int = 100_000
    """The most keys that the cluster records, whether they have a certificate or are revoked
    (cluster version 3)."""
    namespaces_max: int = 1_000
    """The most namespaces that have owners (cluster version 3)."""
    namespaces_per_owner_max: int = 16
    """The most namespaces that one owner may create. Only an operator can create more for that
    owner."""
    namespace_members_max: int = 1_000
    role_requests_max: int = 10_000
    role_requests_per_key_max: int = 16
    role_requests_per_namespace_max: int = 64
    """The most requests for a role in one namespace. Accepted requests do not count."""
    role_request_ttl_ms: int = 7 * 86_400_000
    names_per_key: int = 1_000_000
    """The most names that a key may publish if neither its own quota nor a common one is set."""
    quotas_max: int = 10_000
    """The most quotas that can be set for keys."""
    audit_rows_max: int = 10_000
    """The most changes that the audit trail keeps, each with its author (cluster version 3)."""
    origins_max: int = 10_000
    """The most names that are bound to an origin and not yet published (cluster version 3)."""
    origin_pieces_max: int = 1 << 20
    """The most pieces of all origins that are being read. Each takes 32 bytes until its name is
    published."""
    origin_claim_ms: int = 6_000
    """A peer that reads a part of an origin loses its claim on the part if it reports nothing for
    this long."""
    origin_idle_ms: int = 86_400_000
    """The trackers forget what was read of an origin if nobody works on it for this long and no
    peer serves it."""
    agents_max: int = 10_000
    agents_per_key_max: int = 1_000
    """The most agents that one key may register. Operators are exempt."""
    agent_gone_ms: int = 3_600_000
    """An agent whose lease has ended stays listed for this long."""
    placements_max: int = 500
    """The most placements in a cluster. They fit into one reply even if all select the same
    agent."""
    placements_per_key_max: int = 100
    """The most placements that one key may make. Operators are exempt."""
    lease_ttl_min_ms: int = 1_000
    lease_ttl_max_ms: int = 3_600_000


class WireLimits(Struct, frozen=True):
    """Limits of one tracker process on what it receives, buffers and sends."""

    client_frame_bytes_max: int = 1 * MIB
    link_frame_bytes_max: int = 8 * MIB
    client_connections_max: int = 15_000
    """The most client connections: one for each agent, and half as many again for other clients.
    Further ones get ``busy`` and are closed. The limit is lowered if the process may open few
    files."""
    client_pending_max: int = 256
    """The most client connections that have sent no hello yet. Above it the oldest is closed."""
    raft_pending_max: int = 64
    """The most connections to the Raft port that have sent no hello yet. Above it the oldest is
    closed."""
    requests_in_flight_max: int = 1_024
    """Unanswered requests of one client connection. At the limit the tracker stops reading from
    it."""
    intake_max: int = 20_000
    """The most writes in progress on one tracker. The limit falls while its log is slow."""
    reads_max: int = 20_000
    """Reads waiting on one tracker for a majority or for an entry; further ones get ``busy``."""
    hello_timeout_s: float = 5.0
    """The time that an accepted connection has to send its hello."""
    send_buffer_bytes_max: int = 8 * MIB
    """Unread replies of one client. Above it the connection is closed."""
    unsent_bytes_max: int = 256 * MIB
    """Unread replies of all clients. Above it the connection with the most is closed."""
    incoming_bytes_max: int = 128 * MIB
    """Incomplete and waiting requests of all clients. Above it the connection with the most is
    closed."""
    progress_timeout_s: float = 30.0
    """Time to receive a whole frame, and for a client to read some of its replies."""
    link_buffer_bytes_soft: int = 8 * MIB
    """Above this much in the send buffer of a link, new entries for that follower are dropped and
    sent again later."""
    link_buffer_bytes_max: int = 64 * MIB
    """Above this much in its send buffer, a link is closed."""
    watches_max: int = 15_000
    """Watches waiting on one tracker; further ones get ``busy``."""
    watches_per_connection_max: int = 64
    page_items_max: int = 1_000
    peers_per_reply_max: int = 200
    request_deadline_max_s: float = 120.0


TOGETHER_BYTES_MAX = 64 * KIB


class RaftTiming(Struct, frozen=True):
    """Timing of consensus on one tracker, in seconds, and the size of its messages.

    All times follow from ``election_timeout_s``. It should be well above the sum of the round trip
    between trackers and a sync of their disks, and equal on all trackers of a cluster.
    """

    election_timeout_s: float = 0.25
    """A leader silent for this long is replaced. A leader that receives nothing from a majority for
    this long steps down. Extended while the loop, the leader or the disk is slow
    (:mod:`~tracker_raft.raft.election.timeout`)."""
    reconnect_min_s: float = 0.01
    reconnect_max_s: float = 0.5
    entry_bytes_max: int = 512 * KIB
    """The largest size of one log entry. It is at most half of a batch, so that PySyncObj never
    chunks an entry (S15)."""
    append_batch_bytes: int = 2 * MIB

    @property
    def together_bytes(self) -> int:
        """Size of the operations that share an entry or a message between trackers. A single
        operation may be longer.

        Applying this much of publishes takes a tracker about 10 ms, and replying as long again.
        Larger entries would delay heartbeats. Other operations count by their work
        (:mod:`tracker_raft.protocol.costs`).
        """
        return min(TOGETHER_BYTES_MAX, self.entry_bytes_max)

    @property
    def heartbeat_s(self) -> float:
        """Time between heartbeats of an idle leader. Three in a row may be late."""
        return self.election_timeout_s / 4

    @property
    def stagger_s(self) -> float:
        """The delay between one candidate of an election and the next in rank. It is long enough
        for the first one to win."""
        return self.election_timeout_s / 10

    def __post_init__(self) -> None:
        if not ELECTION_TIMEOUT_MIN_S <= self.election_timeout_s <= ELECTION_TIMEOUT_MAX_S:
            raise BadRequest(
                f"election time-out of {self.election_timeout_s * 1000:g} ms: expected "
                f"{ELECTION_TIMEOUT_MIN_S * 1000:g} to {ELECTION_TIMEOUT_MAX_S * 1000:g} ms"
            )
        if not 0 < self.reconnect_min_s <= self.reconnect_max_s:
            raise BadRequest(
                f"reconnect_min_s={self.reconnect_min_s} must be above 0 and not above "
                f"reconnect_max_s={self.reconnect_max_s}"
            )
        if self.entry_bytes_max * 2 > self.append_batch_bytes:
            raise BadRequest(
                f"entry_bytes_max={self.entry_bytes_max} must be at most half of "
                f"append_batch_bytes={self.append_batch_bytes}"
            )


class SnapshotPolicy(Struct, frozen=True):
    """When a tracker takes snapshots, and how it limits their load."""

    log_bytes_min: int = 16 * MIB
    """Growth of the log after which the next snapshot is taken, at least the size of the last
    snapshot."""
    replay_s_min: float = 2.0
    """Time spent applying entries after which the next snapshot is taken, however short the log is.
    A restart spends that time again."""
    replay_s_per_mib: float = 0.3
    """That time for each MiB of the last snapshot, if that is longer. Writing the snapshot takes
    about a tenth of it."""
    entries_kept: int = 1_000
    """Log entries kept before a snapshot, so that a slightly lagging follower needs no snapshot."""
    slice_rows: int = 1_000
    slice_pause_s: float = 0.005
    """Pause between two slices of a snapshot in progress."""
    part_bytes: int = 256 * KIB
    """Size of the parts in which a snapshot is sent to a member."""
    offer_period_s: float = 0.5


def require_loopback(what: str, address: Address, insecure: bool) -> None:
    """Refuse to accept unauthenticated connections on any address but loopback, unless
    ``insecure`` allows it."""
    if not insecure and not is_loopback(address.host):
        raise BadRequest(
            f"{what} {address} is not a loopback address and connections are not authenticated; "
            f"nothing was started. Use --insecure to listen there anyway"
        )


class Member(Struct, frozen=True):
    """One voter: its id and the address of its Raft port."""

    node: str
    raft: Address

    @classmethod
    def parse(cls, text: str) -> Member:
        """Parse ``id=host:port``. Raises :class:`BadRequest`."""
        node, equals, address = text.partition("=")
        if not equals or not NODE_ID.fullmatch(node):
            raise BadRequest(f"member {text!r}: expected id=host:port")
        return cls(node, Address.parse(address))


HTTP_PORT_OFFSET = 80
"""The distance from a tracker's port for clients up to its default HTTP port."""


class HttpConfig(Struct, frozen=True):
    """The HTTP port of one tracker (:mod:`tracker_raft.admin.monitoring`)."""

    bind: Address
    is_default: bool = False
    """Whether the address is the default and not the user's choice. Then another port will do if
    this one is in use."""
    is_open: bool = False
    """Whether everybody who reaches the port may see everything."""
    certificate: Path | None = None
    """The operator's certificate for HTTPS, with its chain (PEM)."""
    key: Path | None = None
    """The private key of ``certificate``. None means that the key is in the certificate's file."""

    @classmethod
    def default(cls, client_port: int) -> HttpConfig:
        """Return a configuration that listens on loopback, on a port derived from
        ``client_port``."""
        port = client_port + HTTP_PORT_OFFSET
        return cls(Address("127.0.0.1", port if port < 65536 else 0), is_default=True)


class NodeConfig(Struct, frozen=True):
    """The configuration of one tracker process. It listens on the bind addresses and announces the
    advertised ones."""

    node: str
    data_dir: Path
    members: tuple[Member, ...]
    """All voters, including this node, whose entry has its advertised Raft address."""
    client_bind: Address
    raft_bind: Address
    client_advertised: Address
    cluster: str = DEFAULT_CLUSTER
    """Name of the cluster. Links and directories of other clusters are refused."""
    insecure: bool = False
    identity: Path | None = None
    """The directory with the credentials of this tracker (:mod:`tracker_raft.identity`). Both ports
    then accept only TLS with certificates of the cluster. None means no authentication."""
    http: HttpConfig | None = None
    """The configuration of the tracker's HTTP port. None means that it has no such port."""
    joining: bool = False
    """This node joins an existing cluster: ``members`` has addresses to connect to, and the log
    defines the configuration."""
    founded: tuple[Member, ...] = ()
    """The founding members of the cluster, at their first addresses. If empty, ``members`` are the
    founders."""
    timing: RaftTiming = field(default_factory=RaftTiming)
    limits: WireLimits = field(default_factory=WireLimits)
    snapshots: SnapshotPolicy = field(default_factory=SnapshotPolicy)
    by_secret: bool = False
    """This node was given the cluster's secret. With an empty directory it waits until it is added,
    or until all ``members`` have met and none of them has a history."""
    join_answered: bool = False
    """A member of a cluster has answered at an address that this node was told to join."""
    may_found: bool = True
    """False declares that the cluster exists, so that an empty directory never founds one."""
    takes_name: bool = False
    """While its directory is empty, this node takes the name of the cluster that it finds."""

    @property
    def is_private(self) -> bool:
        """Whether other users of this machine need a certificate, even where its owner does not."""
        return not self.insecure

    def __post_init__(self) -> None:
        if not NODE_ID.fullmatch(self.node):
            raise BadRequest(f"node id {self.node!r}: expected {NODE_ID.pattern}")
        ids = [member.node for member in self.members]
        if len(set(ids)) != len(ids):
            raise BadRequest(f"members {ids}: duplicate id")
        if self.node not in ids:
            raise BadRequest(f"members {ids}: this node, {self.node!r}, is not among them")
        open_to_others = self.insecure or self.identity is not None
        require_loopback("client address", self.client_bind, open_to_others)
        require_loopback("raft address", self.raft_bind, open_to_others)
        if self.http is not None and not (open_to_others or self.http.is_open):
            require_loopback("HTTP address", self.http.bind, insecure=False)


class DefaultSeconds(float):
    """A time that the user has not chosen. Programs that read it get an ordinary number."""


USUAL_SILENCE_S = DefaultSeconds(0.08)


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """How a :class:`~tracker_raft.TrackerClient` behaves. Times and sizes may be given as
    text, such as ``"30s"`` or ``"1MiB"``. The fields hold seconds and bytes.

    Attributes:
        deadline_s: The default time limit of a whole call, in seconds, including retries and
            failovers.
        connect_timeout_s: The time limit for connecting to a tracker, in seconds. It grows within a
            call whose attempts time out.
        silence_s: A tracker that is silent for this many seconds is pinged. If it does not reply to
            the ping within the same time, the client retries the request at the next tracker. The
            default is 0.08, or less if the trackers reply promptly and their election time-out is
            below 0.2 s. The client never shortens a value that you give.
        attempt_timeout_s: The seconds that a responsive tracker has to reply before the client
            tries the next one.
        backoff_min_s: After a round in which no tracker has served a call, the client pauses for a
            random time. This is the limit of the first pause, in seconds.
        backoff_max_s: That limit doubles with each round, up to this many seconds.
        breaker_failures: After this many failures in a row, the client avoids a tracker for a
            while: its circuit breaker opens.
        breaker_open_min_s: The seconds for which the client avoids such a tracker at first.
        breaker_open_max_s: That time grows with further failures, up to this many seconds.
        watch_wait_s: The duration of one long poll of a watch, in seconds. The default grows to 30
            while nothing changes, and any other value stays.
        idle_connections_max: Connections kept per tracker for reuse. A client needs two at most.
        frame_bytes_max: The largest message that the client accepts, in bytes.
    """

    deadline_s: float = 10.0
    connect_timeout_s: float = 1.0
    silence_s: float = USUAL_SILENCE_S
    attempt_timeout_s: float = 1.5
    backoff_min_s: float = 0.005
    backoff_max_s: float = 0.5
    breaker_failures: int = 2
    breaker_open_min_s: float = 0.25
    breaker_open_max_s: float = 5.0
    watch_wait_s: float = 5.0
    idle_connections_max: int = 8
    frame_bytes_max: int = 1 * MIB

    def __post_init__(self) -> None:
        check_fields(self)
