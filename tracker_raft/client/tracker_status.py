"""The keys of the dict that :meth:`TrackerClient.status` returns, for type checkers."""

# With "from __future__ import annotations", a TypedDict could not tell which keys are required.
from typing import Literal, NotRequired, TypedDict


class MemberStatus(TypedDict):
    """One member of the cluster, as the answering tracker knows it.

    Attributes:
        node: The id of the member.
        incarnation: A number that tells this member from earlier ones with the same id.
        votes: Whether the member votes. If not, it only receives the log so far.
        raft: Its address for other trackers.
        endpoint: Its address for clients.
        behind: The number of log entries that it lacks. It is None unless the leader answers.
    """

    node: str
    incarnation: int
    votes: bool
    raft: str
    endpoint: str
    behind: int | None


class LastElection(TypedDict):
    """The last election that a tracker knows of.

    Attributes:
        term: The Raft term that the election began.
        leader: The id of the tracker that won.
        reason: Why the election took place, as a key of :attr:`LeaderChanges.reasons`. None means
            that no reason is known.
        ago_ms: The milliseconds since this tracker learned the result, or None if that is unknown.
    """

    term: int
    leader: str
    reason: str | None
    ago_ms: int | None


class LeaderChanges(TypedDict):
    """The changes of the leader since a tracker started.

    Attributes:
        total: The number of all changes.
        recent: The number of changes in the last 15 minutes.
        reasons: The number of changes by reason. The former leader was ``silent`` for a time-out,
            its process was ``gone``, it has ``stepped_down``, or it has ``handed_over`` its
            leadership. ``no_leader`` means that there was none before, and ``unknown`` that this
            tracker noticed nothing until the new leader wrote.
        flapping: Whether at least four of the recent changes were not planned transfers.
    """

    total: int
    recent: int
    reasons: dict[str, int]
    flapping: bool


class RolloverStatus(TypedDict):
    """The progress of replacing the certificate authorities.

    Attributes:
        id: The id of the trackers' new authority.
        lacking: The trackers that do not have it yet.
        ends_ms: The milliseconds until the earlier authorities end. It is None until all trackers
            have the new one.
        clients: The number of clients whose certificates are from the earlier authorities. It is
            None until all trackers have the new one.
    """

    id: str
    lacking: tuple[str, ...]
    ends_ms: int | None
    clients: int | None


class AuthorityStatus(TypedDict):
    """The certificate authority of the trackers.

    Attributes:
        id: The SHA-256 of the authority's certificate, in hexadecimal digits.
        ends: The end of its validity, in ISO 8601.
        earlier: The number of earlier authorities that are still accepted.
        rollover: The progress of replacing the authorities. It is None unless they are being
            replaced.
    """

    id: str
    ends: str
    earlier: int
    rollover: RolloverStatus | None


class TrackerStatus(TypedDict):
    """One tracker's own view of itself and of the cluster. It is a plain dict.

    Trackers of older releases lack the keys that are marked ``NotRequired``. Read those with
    ``get`` during an upgrade.

    Attributes:
        node: The id of this tracker.
        cluster: The name of its cluster.
        role: Its role in Raft. A candidate is asking for votes.
        leader: The id of the tracker that this one takes for the leader, or None if it knows none.
        term: The newest Raft term that it knows. Each election raises the term.
        commit: The index of the last log entry that it knows to be committed.
        applied: The index of the last log entry that it has applied.
        state_hash: The hash of its state at that index.
        software: Its release, such as ``0.9.0``.
        supports: The oldest and the newest cluster version that it can run.
        cluster_version: The version of the cluster, which decides the operations that it allows. It
            never decreases.
        endpoint: Its address for clients.
        raft: Its address for other trackers.
        http: Its address for metrics and health, or None if it serves no HTTP.
        pid: The id of its process.
        boot: The id of this run. It changes when the tracker restarts.
        uptime_s: The seconds since it started.
        clock_ms: Its Unix time, in milliseconds.
        files: The number of names.
        versions: The number of versions of all names.
        contents: The number of contents that at least one peer serves.
        leases: The number of peers with a lease.
        memberships: The sum of the peers in all swarms.
        sessions: The number of request sessions.
        members: The members of the cluster.
        members_index: The index of the log entry that set these members, or 0 if none did.
        members_settled: Whether that entry is committed.
        history: A mark of the founding that this tracker's log goes back to. It is None before the
            first commit, and empty if a release before 0.10.0 has founded the cluster.
        founding: The id of the cluster's founding, which restored clusters inherit. It is None
            before cluster version 12.
        withdrawn: Why this tracker serves no clients, or None if it does.
        takes_name: Whether this tracker is empty, and may still take the name of its cluster.
        joining: Whether this tracker waits to become a member.
        votes: Whether this tracker votes.
        birth: The storage id of a joining tracker, or its fingerprint for a member.
        links: The trackers that it is connected to.
        tls_links: Those that it reaches with TLS.
        refused: The trackers that it refuses, each with the reason.
        alone_ms: For how many milliseconds it has had no connection to any tracker. None means that
            it is not alone.
        behind: The number of log entries that each other tracker lacks, by its id. It is None
            unless this tracker leads.
        election: The last election, or None if it knows of none.
        leader_changes: How often the leader has changed since this tracker started.
        leader_silent_ms: The milliseconds since the leader's last message. It is 0 on the leader,
            and None without one.
        election_timeout_ms: The election time-out in force, in milliseconds. It grows while the
            machine is slow.
        election_timeout_set_ms: The election time-out that is configured, in milliseconds.
        late_ms: The typical delay of its loop or of the leader's messages, in milliseconds.
        snapshot: The index of the last log entry in its snapshot, or 0 if it has no snapshot.
        log_entries: The number of entries in its log.
        log_bytes: The disk space that its log takes, in bytes.
        journal_syncs: How often it has synced its log to disk since it started.
        sync_ms: How many milliseconds a sync of the disk may take.
        backup_made_s: The Unix time of the cluster's last backup, in seconds, or 0 if none is
            known.
        disk_full: Whether its disk is full. It then accepts no writes and does not lead.
        disk_hangs_ms: How many milliseconds the running sync has taken if the disk hangs, and
            otherwise 0.
        lacks_descriptors: Whether it has run out of file descriptors, with the same effect as a
            full disk.
        open_files_max: The limit on the open files of its process.
        clients_max: The most connections of clients that it accepts, which follows from that limit.
        failures: The number of internal failures, by the part of the program where they happened.
        identity: Whether clients need a certificate: ``off`` for a cluster without an identity,
            ``offered`` while it accepts clients with and without one, and otherwise ``required``.
        clear_clients: While identity is offered: up to 16 addresses of clients without TLS.
        certificate_ends: The end of its certificate, in ISO 8601, or None if the cluster has no
            identity.
        certificate_key: The id of its key, or None if the cluster has no identity.
        authorities: The certificate authority of the trackers, or None if the cluster has no
            identity.
    """

    node: str
    cluster: str
    role: Literal["leader", "follower", "candidate"]
    leader: str | None
    term: int
    commit: int
    applied: int
    state_hash: str
    software: NotRequired[str]
    supports: NotRequired[tuple[int, int]]
    cluster_version: NotRequired[int]

    endpoint: str
    raft: str
    http: NotRequired[str | None]
    pid: int
    boot: str
    uptime_s: float
    clock_ms: NotRequired[int]

    files: int
    versions: int
    contents: int
    leases: int
    memberships: int
    sessions: int

    members: NotRequired[tuple[MemberStatus, ...]]
    members_index: NotRequired[int]
    members_settled: NotRequired[bool]
    history: NotRequired[str | None]
    founding: NotRequired[str | None]
    withdrawn: NotRequired[str | None]
    takes_name: NotRequired[bool]
    joining: NotRequired[bool]
    votes: NotRequired[bool]
    birth: NotRequired[str]
    links: tuple[str, ...]
    tls_links: NotRequired[tuple[str, ...]]
    refused: dict[str, str]
    alone_ms: NotRequired[int | None]
    behind: dict[str, int] | None

    election: LastElection | None
    leader_changes: NotRequired[LeaderChanges]
    leader_silent_ms: int | None
    election_timeout_ms: int
    election_timeout_set_ms: NotRequired[int]
    late_ms: NotRequired[int]

    snapshot: int
    log_entries: int
    log_bytes: int
    journal_syncs: int
    sync_ms: NotRequired[int]
    backup_made_s: NotRequired[int]
    disk_full: bool
    disk_hangs_ms: NotRequired[int]
    lacks_descriptors: NotRequired[bool]
    open_files_max: NotRequired[int]
    clients_max: NotRequired[int]
    failures: NotRequired[dict[str, int]]

    identity: NotRequired[Literal["off", "offered", "required"]]
    clear_clients: NotRequired[tuple[str, ...]]
    certificate_ends: NotRequired[str | None]
    certificate_key: NotRequired[str | None]
    authorities: NotRequired[AuthorityStatus | None]
