"""Configuration as frozen dataclasses, checked when they are made. Names end with their unit.

* :class:`MachineLimits` are limits of the replicated state machine. Trackers with different values
  would diverge, so they belong to the log format and are never options.
* All others (:class:`WireLimits`, :class:`RaftTiming`, :class:`NodeConfig`, :class:`ClientConfig`)
  concern one process and may differ between trackers.
"""

from __future__ import annotations

import ipaddress
import re
from dataclasses import field
from pathlib import Path

from tracker_raft.errors import BadRequest
from tracker_raft.support.arguments import (
    check_fields,
)
from tracker_raft.support.structs import dataclass

KIB = 1024
MIB = 1024 * KIB

PROTOCOL_VERSION = 1
"""Version of the client and link protocols, sent in the first frame of a connection."""

ELECTION_TIMEOUT_MIN_S, ELECTION_TIMEOUT_MAX_S = 0.05, 60.0

NODE_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,62}")


@dataclass(frozen=True, slots=True)
class MachineLimits:
    """Limits of the replicated state. The same on every tracker of every cluster."""

    files_max: int = 4_000_000
    versions_per_name_max: int = 16
    """Versions kept of one name; publishing another drops the oldest one without a tag."""
    tags_per_name_max: int = 8
    leases_max: int = 200_000
    contents_per_lease_max: int = 100_000
    peers_per_content_max: int = 100_000
    memberships_max: int = 4_000_000
    """Pairs of peer and content in all swarms (cluster version 3)."""
    sessions_max: int = 100_000
    session_window_max: int = 256
    """Unanswered operations of one request session, and so the replies recorded for it."""
    session_skip_max: int = 1 << 20
    """The largest step of a session's ``low`` number (cluster version 3)."""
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
    """Join tokens (cluster version 3)."""
    token_uses_max: int = 1_000
    keys_max: int = 100_000
    """Keys with a certificate, and revoked ones (cluster version 3)."""
    namespaces_max: int = 1_000
    """Namespaces with owners (cluster version 3)."""
    namespaces_per_owner_max: int = 16
    """Above it only an operator can create more for the same owner."""
    namespace_members_max: int = 1_000
    role_requests_max: int = 10_000
    role_requests_per_key_max: int = 16
    role_requests_per_namespace_max: int = 64
    """Without those that were accepted."""
    role_request_ttl_ms: int = 7 * 86_400_000
    names_per_key: int = 1_000_000
    """Names that a key may publish without a quota of its own or a common one."""
    quotas_max: int = 10_000
    """Limits set for keys."""
    audit_rows_max: int = 10_000
    """Changes kept with who made them (cluster version 3)."""
    origins_max: int = 10_000
    """Names that are bound to an origin and not published (cluster version 3)."""
    origin_pieces_max: int = 1 << 20
    """Pieces of all origins that are being read. Each takes 32 bytes until its name is
    published."""
    origin_claim_ms: int = 6_000
    """A reader that reports nothing for this long loses its part."""
    origin_idle_ms: int = 86_400_000
    """What nobody works on for this long, and no peer serves, is forgotten."""
    agents_max: int = 10_000
    agents_per_key_max: int = 1_000
    """Without operators."""
    agent_gone_ms: int = 3_600_000
    """An agent that went stays listed for this long."""
    placements_max: int = 500
    """All of them on one agent fit into one reply."""
    placements_per_key_max: int = 100
    """Without operators."""
    lease_ttl_min_ms: int = 1_000
    lease_ttl_max_ms: int = 3_600_000


@dataclass(frozen=True, slots=True)
class WireLimits:
    """Limits of one tracker process on what it receives, buffers and sends."""

    client_frame_bytes_max: int = 1 * MIB
    link_frame_bytes_max: int = 8 * MIB
    client_connections_max: int = 10_000
    """Client connections. Further ones get ``busy`` and are closed. Lower if the process may open
    few files."""
    client_pending_max: int = 256
    """Client connections without a hello. Above it the oldest is closed."""
    raft_pending_max: int = 64
    """The same on the Raft port."""
    requests_in_flight_max: int = 1_024
    """Unanswered requests of one client connection. At the limit the tracker stops reading from
    it."""
    intake_max: int = 20_000
    """Writes in progress on one tracker; the limit falls while its log is slow."""
    reads_max: int = 20_000
    """Reads waiting on one tracker for a majority or for an entry; further ones get ``busy``."""
    hello_timeout_s: float = 5.0
    """Time from accepting a connection to its hello."""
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
    watches_max: int = 10_000
    """Watches waiting on one tracker; further ones get ``busy``."""
    watches_per_connection_max: int = 64
    page_items_max: int = 1_000
    peers_per_reply_max: int = 200
    request_deadline_max_s: float = 120.0


TOGETHER_BYTES_MAX = 64 * KIB


@dataclass(frozen=True, slots=True)
class RaftTiming:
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
    """Size of one log entry. At most half of a batch, so that PySyncObj never chunks it (S15)."""
    append_batch_bytes: int = 2 * MIB

    @property
    def together_bytes(self) -> int:
        """Size of the operations that share an entry or a message between trackers. A single
        operation may be longer.

        Applying this much takes a tracker about 10 ms, and replying as long again. Larger entries
        would delay heartbeats.
        """
        return min(TOGETHER_BYTES_MAX, self.entry_bytes_max)

    @property
    def heartbeat_s(self) -> float:
        """Time between heartbeats of an idle leader. Three in a row may be late."""
        return self.election_timeout_s / 4

    @property
    def stagger_s(self) -> float:
        """Delay between candidates by rank: enough for the first one to win."""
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


@dataclass(frozen=True, slots=True)
class SnapshotPolicy:
    """When a tracker takes snapshots, and how it limits their load."""

    log_bytes_min: int = 16 * MIB
    """Growth of the log after which the next snapshot is taken, at least the size of the last
    snapshot."""
    entries_kept: int = 1_000
    """Log entries kept before a snapshot, so that a slightly lagging follower needs no snapshot."""
    slice_rows: int = 1_000
    slice_pause_s: float = 0.005
    """Pause between two slices of a snapshot in progress."""
    part_bytes: int = 256 * KIB
    """Size of the parts in which a snapshot is sent to a member."""
    offer_period_s: float = 0.5


ADDRESS_CHARS_MAX = 262
"""A host name of 253 characters, brackets, a colon and a port."""


@dataclass(frozen=True, slots=True, order=True)
class Address:
    """A host and a TCP port. ``str()`` gives ``host:port`` (IPv6 hosts in brackets)."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: object) -> Address:
        """Parse ``host:port`` or ``[v6]:port``. Raises :class:`BadRequest` for anything else."""
        if isinstance(text, str) and "/" in text[:ADDRESS_CHARS_MAX]:
            scheme, mark, rest = text.rpartition("://")
            place = rest.partition("/")[0].rpartition("@")[2][:ADDRESS_CHARS_MAX]
            # Only the host and the port are shown: a join line has a secret, a URL a password.
            raise BadRequest(
                f"address {scheme + mark + place + '/...'!a}: expected host:port, not a URL; leave "
                f"out everything before the host and after the port, as in {place or 'host:7000'}"
            )
        address = cls.logged(text)
        labels = address.host.removesuffix(".").split(".")
        if ":" not in address.host and not all(0 < len(label) <= 63 for label in labels):
            raise BadRequest(f"address {text!r}: each label of a host name has 1 to 63 characters")
        return address

    @classmethod
    def logged(cls, text: object) -> Address:
        """Parse an address in the log. Raises :class:`BadRequest`.

        The check never changes, because all releases must agree on it. It accepts some host names
        that no resolver does.
        """
        if type(text) is not str:
            raise BadRequest(f"address is {type(text).__name__}, expected text: host:port")
        if len(text) > ADDRESS_CHARS_MAX:
            raise BadRequest(f"address of {len(text)} characters, limit {ADDRESS_CHARS_MAX}")
        host, colon, port = text.rpartition(":")
        if host.startswith("[") and host.endswith("]"):
            host = host[1:-1]
        elif ":" in host:
            raise BadRequest(f"address {text!a}: an IPv6 host needs brackets, as in [::1]:7000")
        if not colon or not host or not port.isascii() or not port.isdigit():
            raise BadRequest(f"address {text!a}: expected host:port")
        number = int(port)
        if not 0 < number < 65536 or len(host) > 253 or any(c <= " " or c > "~" for c in host):
            raise BadRequest(f"address {text!a}: expected a host name and a port from 1 to 65535")
        return cls(host, number)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def is_loopback(host: str) -> bool:
    """Whether ``host`` is a loopback address or ``localhost``."""
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def require_loopback(what: str, address: Address, insecure: bool) -> None:
    """Refuse to listen on other than loopback addresses without ``insecure``: there is no
    authentication yet."""
    if not insecure and not is_loopback(address.host):
        raise BadRequest(
            f"{what} {address} is not a loopback address and connections are not authenticated; "
            f"nothing was started. Use --insecure to listen there anyway"
        )


@dataclass(frozen=True, slots=True)
class Member:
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
"""The default HTTP port of a tracker is so far above its port for clients."""


@dataclass(frozen=True, slots=True)
class HttpConfig:
    """The HTTP port of one tracker (:mod:`tracker_raft.admin.monitoring`)."""

    bind: Address
    is_default: bool = False
    """Nobody chose the address, so another port will do if that one is in use."""
    is_open: bool = False
    """Everybody who reaches the port may see everything."""
    certificate: Path | None = None
    """The operator's certificate for HTTPS, with its chain (PEM)."""
    key: Path | None = None
    """Its private key; None: it is in the same file."""

    @classmethod
    def default(cls, client_port: int) -> HttpConfig:
        """On loopback, with a port that follows from that for clients."""
        port = client_port + HTTP_PORT_OFFSET
        return cls(Address("127.0.0.1", port if port < 65536 else 0), is_default=True)


@dataclass(frozen=True, slots=True)
class NodeConfig:
    """One tracker process. It listens on the bind addresses and announces the advertised ones."""

    node: str
    data_dir: Path
    members: tuple[Member, ...]
    """All voters, including this node, whose entry has its advertised Raft address."""
    client_bind: Address
    raft_bind: Address
    client_advertised: Address
    cluster: str = "p2p"
    """Name of the cluster. Links and directories of other clusters are refused."""
    insecure: bool = False
    identity: Path | None = None
    """Directory with the credentials of this tracker (:mod:`tracker_raft.identity`). Both ports
    then accept only TLS with certificates of the cluster. None: no authentication."""
    http: HttpConfig | None = None
    """None: no HTTP port."""
    joining: bool = False
    """This node joins an existing cluster: ``members`` has addresses to connect to, and the log
    defines the configuration."""
    founded: tuple[Member, ...] = ()
    """The founding members at their first addresses; empty: those in ``members``."""
    timing: RaftTiming = field(default_factory=RaftTiming)
    limits: WireLimits = field(default_factory=WireLimits)
    snapshots: SnapshotPolicy = field(default_factory=SnapshotPolicy)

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


@dataclass(frozen=True, slots=True)
class ClientConfig:
    """How a :class:`~tracker_raft.client.TrackerClient` behaves. Times and sizes may be given as
    text, such as ``"30s"`` or ``"1MiB"``. The fields hold seconds and bytes."""

    deadline_s: float = 10.0
    """Default for a whole call, including retries and failovers."""
    connect_timeout_s: float = 1.0
    silence_s: float = 0.08
    """A tracker silent for this long is pinged. If it does not reply to the ping within the same
    time, the client retries the request at the next tracker."""
    attempt_timeout_s: float = 1.5
    """Time for a responsive tracker to reply before the client tries the next one."""
    backoff_min_s: float = 0.005
    backoff_max_s: float = 0.5
    """Exponential back-off with full jitter between rounds over all trackers."""
    breaker_failures: int = 2
    """Consecutive failures of one endpoint that open its circuit breaker."""
    breaker_open_min_s: float = 0.25
    breaker_open_max_s: float = 5.0
    watch_wait_s: float = 5.0
    """Duration of one long poll of a watch. Afterwards the client moves on from a tracker that has
    lost its leader."""
    idle_connections_max: int = 8
    """Connections kept per endpoint for reuse. A busy client keeps more for some seconds."""
    frame_bytes_max: int = 1 * MIB

    def __post_init__(self) -> None:
        check_fields(self)
