"""The keys of the dict that :meth:`TrackerClient.status` returns, for type checkers."""

# With "from __future__ import annotations", a TypedDict could not tell which keys are required.
from typing import Literal, NotRequired, TypedDict


class MemberStatus(TypedDict):
    """One member of the cluster, as the answering tracker knows it."""

    node: str
    incarnation: int
    """Tells this member from earlier ones with the same id."""
    votes: bool
    raft: str
    """Its address for other trackers."""
    endpoint: str
    """Its address for clients."""
    behind: int | None
    """The log entries that it lacks. Only the leader knows them."""


class LastElection(TypedDict):
    """The last election that a tracker knows of."""

    term: int
    leader: str
    reason: str | None
    ago_ms: int | None


class LeaderChanges(TypedDict):
    """The changes of the leader since a tracker started."""

    total: int
    recent: int
    """Those of the last 15 minutes."""
    reasons: dict[str, int]
    """The number of changes by reason."""
    flapping: bool
    """Whether four or more recent changes were no planned transfers."""


class RolloverStatus(TypedDict):
    """The progress of replacing the certificate authorities."""

    id: str
    """The new authority of the trackers."""
    lacking: tuple[str, ...]
    """The trackers that do not have it yet."""
    ends_ms: int | None
    """The time until the earlier authorities end, once all trackers have the new one."""
    clients: int | None
    """The clients whose certificates are from the earlier authorities, from then on."""


class AuthorityStatus(TypedDict):
    """The certificate authority of the trackers."""

    id: str
    ends: str
    """The end of its validity, in ISO 8601."""
    earlier: int
    """The number of earlier authorities that are still accepted."""
    rollover: RolloverStatus | None
    """None unless the authorities are being replaced."""


class TrackerStatus(TypedDict):
    """One tracker's own view of itself and of the cluster. It is a plain dict.

    Trackers of older releases lack the keys that are marked ``NotRequired``. Read those with
    ``get`` during an upgrade.
    """

    node: str
    """The id of this tracker."""
    cluster: str
    """The id of its cluster."""
    role: Literal["leader", "follower", "candidate"]
    leader: str | None
    """The tracker that this one takes for the leader."""
    term: int
    commit: int
    """The index of the last log entry that it knows to be committed."""
    applied: int
    """The index of the last log entry that it has applied."""
    state_hash: str
    """The hash of its state at that index."""
    software: NotRequired[str]
    """Its release."""
    supports: NotRequired[tuple[int, int]]
    """The oldest and the newest cluster version that it can run."""
    cluster_version: NotRequired[int]

    endpoint: str
    """Its address for clients."""
    raft: str
    """Its address for other trackers."""
    http: NotRequired[str | None]
    """Its address for metrics and health."""
    pid: int
    boot: str
    """The id of this run."""
    uptime_s: float
    clock_ms: NotRequired[int]
    """Its Unix time."""

    files: int
    """The number of names."""
    versions: int
    contents: int
    """The number of contents that at least one peer serves."""
    leases: int
    """The number of peers with a lease."""
    memberships: int
    """The sum of the peers in all swarms."""
    sessions: int
    """The number of request sessions."""

    members: NotRequired[tuple[MemberStatus, ...]]
    members_index: NotRequired[int]
    """The log entry that set these members, or 0."""
    members_settled: NotRequired[bool]
    """Whether that entry is committed."""
    history: NotRequired[str | None]
    """Names the founding that this tracker's log goes back to. It is None before the first commit,
    and empty if a release before 0.10.0 has founded the cluster."""
    joining: NotRequired[bool]
    """Whether this tracker waits to become a member."""
    votes: NotRequired[bool]
    birth: NotRequired[str]
    """The storage id of a joining tracker, or its fingerprint for a member."""
    links: tuple[str, ...]
    """The trackers that it is connected to."""
    tls_links: NotRequired[tuple[str, ...]]
    """Those that it reaches with TLS."""
    refused: dict[str, str]
    """The trackers that it refuses, each with the reason."""
    alone_ms: NotRequired[int | None]
    """How long it has had no connection at all."""
    behind: dict[str, int] | None
    """On the leader: the log entries that each other tracker lacks."""

    election: LastElection | None
    leader_changes: NotRequired[LeaderChanges]
    leader_silent_ms: int | None
    """The time since the leader's last message. It is 0 on the leader, and None without one."""
    election_timeout_ms: int
    """The election time-out in force, which grows while the machine is slow."""
    election_timeout_set_ms: NotRequired[int]
    """The election time-out that is configured."""
    late_ms: NotRequired[int]
    """The typical delay of its loop or of the leader's messages."""

    snapshot: int
    """The last log entry in its snapshot, or 0."""
    log_entries: int
    log_bytes: int
    journal_syncs: int
    sync_ms: NotRequired[int]
    """How long a sync of the disk may take."""
    backup_made_s: NotRequired[int]
    """The Unix time of the cluster's last backup, or 0."""
    disk_full: bool
    """Whether its disk is full. It then accepts no writes and does not lead."""
    disk_hangs_ms: NotRequired[int]
    """How long the running sync has taken if the disk hangs, and otherwise 0."""
    lacks_descriptors: NotRequired[bool]
    """Whether it has run out of file descriptors, with the same effect as a full disk."""
    open_files_max: NotRequired[int]
    clients_max: NotRequired[int]
    failures: NotRequired[dict[str, int]]
    """The number of internal failures, by the part of the program where they happened."""

    identity: NotRequired[Literal["off", "offered", "required"]]
    clear_clients: NotRequired[tuple[str, ...]]
    """While identity is offered: up to 16 addresses of clients without TLS."""
    certificate_ends: NotRequired[str | None]
    """The end of its certificate, in ISO 8601. This key and the next two are None without
    identity."""
    certificate_key: NotRequired[str | None]
    authorities: NotRequired[AuthorityStatus | None]
