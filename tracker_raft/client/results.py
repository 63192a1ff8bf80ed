"""The results of the client's methods. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from tracker_raft.client.trust.decision import is_refusal
from tracker_raft.protocol.commands import (
    AccessRole,
    AgentState,
    FileRecord,
    NamespaceRole,
    PeerRecord,
    RequestState,
    RolloutState,
    SwitchState,
)
from tracker_raft.protocol.meta import NO_META
from tracker_raft.protocol.releases import ReleaseState
from tracker_raft.support import deprecated
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.structs import dataclass


@dataclass(frozen=True, slots=True)
class Published(AsJson):
    """The result of a publish. ``created`` is False if the name already had this content."""

    file: FileRecord
    created: bool
    at: tuple[int, int]
    """Log index and position of the operation."""


@dataclass(frozen=True, slots=True)
class Tagged(AsJson):
    """The result of setting a tag. ``file`` is the version that the tag now refers to."""

    file: FileRecord
    before: int
    """The version that the tag referred to before; 0: the tag is new."""
    changed: bool


@deprecated.keywords(
    unsourced_after_s="unseeded_after_s", remove_unsourced_after_s="remove_unseeded_after_s"
)
@dataclass(frozen=True, slots=True)
class RetentionPolicy(AsJson):
    """Which versions the cluster keeps, and for how long."""

    versions_kept: int
    """Versions kept of each name besides tagged ones; 0: the maximum."""
    unseeded_after_s: float = 0.0
    """Records report versions that no peer has served for this long; 0: never."""
    remove_unseeded_after_s: float = 0.0
    """Versions without a tag are removed after this time without a peer; 0: never."""

    unsourced_after_s = deprecated.attribute("unsourced_after_s", "unseeded_after_s")
    remove_unsourced_after_s = deprecated.attribute(
        "remove_unsourced_after_s", "remove_unseeded_after_s"
    )


@dataclass(frozen=True, slots=True)
class Placement(AsJson):
    """Which hosts should have a name."""

    name: str
    """As it was placed: ``models/a``, ``models/a@stable`` or ``models/a@v3``."""
    on: str
    """The selector, such as ``gpu=h200,zone=a``; empty: all agents."""
    copies: int | None
    """None: on all agents that match."""
    hosts: int
    """How many agents are to have it now."""
    left_s: float | None = None
    """Time until it ends; None: it has no end."""
    is_pending: bool = False
    """In a listing: nothing has the name now. Its hosts fetch it once it is pushed."""
    at_once: int | str | None = None
    """How many hosts of the reference switch at a time, or a share such as ``"25%"``; None: all."""
    fetch_only: bool = False
    """Its hosts fetch the files, and run no switch command."""


@dataclass(frozen=True, slots=True)
class AgentRecord(AsJson):
    """One agent as the trackers know it."""

    peer: str
    host: str
    labels: dict[str, str]
    """Without that of the host."""
    store_bytes: int
    store_limit_bytes: int | None
    """None: there is no limit."""
    state: AgentState
    seen_s: float
    """How long ago its last heartbeat was."""
    draining: bool = False
    key: str = ""
    """The id of its key, as in :attr:`KeyState.key`. Only operators see it."""


@dataclass(frozen=True, slots=True)
class Turn(AsJson):
    """How far one agent is with its turn to switch a name."""

    paced: bool = False
    """Whether the agent needs a turn."""
    state: SwitchState | None = None
    """None: it is not queued, does not switch and has not failed."""
    version: int = 0
    """The version that ``state`` is about; :attr:`content` too."""
    content: bytes = b""
    may_ask: bool = False
    """It is queued, and a place is free for it."""
    asks: int = 0
    """How often it was queued."""
    granted: bool = False
    """Only in the reply to an ask: it may begin."""
    halted: bool = False
    """Only in the reply to a report: a failure has halted the rollout."""
    runs: int | None = None
    """The version that the trackers believe the host runs; 0: none. None: they do not ask."""
    down: bool = False
    """They believe that its server is out of service."""
    back: bool = False
    """It has a turn, and the reference names a version that has been rolled out before."""
    stale: bool = False
    """Only in the reply to an ask: the host may not switch to that version any more."""
    good: bytes = b""
    """The content of the last good version, while the reference names another."""
    floor: int = 0
    """After a rollback, the host takes no superseded version up to this one."""


@dataclass(frozen=True, slots=True)
class SwitchFailure(AsJson):
    """A host that failed to switch to a version."""

    peer: str
    host: str
    message: str
    previous: int = 0
    """The version that it returned to; 0: none."""


@dataclass(frozen=True, slots=True)
class Release(AsJson):
    """One period in which a placed reference named one version. It needs cluster version 7."""

    number: int
    """It counts the releases of the reference."""
    version: int
    state: ReleaseState
    time_ms: int = 0
    """When it began, in milliseconds since 1970; 0: unknown."""
    by: str = ""
    """The user who released it; empty: unknown."""
    back: bool = False
    """It returns to an earlier complete release."""
    proven: bool = False
    """A switch command has succeeded on it."""
    host: str = ""
    """The host on which it failed first; empty: it has not failed."""
    message: str = ""
    """Why it failed there."""
    was_complete: bool = False
    """It had completed before it was undone."""

    def __repr__(self) -> str:
        return f"<Release {self.number} of v{self.version}: {self.state.value}>"

    @property
    def released_at(self) -> datetime | None:
        """:attr:`time_ms` as a date in UTC; None: unknown."""
        return datetime.fromtimestamp(self.time_ms / 1000, UTC) if self.time_ms else None


@dataclass(frozen=True, slots=True)
class Switches(AsJson):
    """How many hosts are queued, switch or have failed to switch a placed name."""

    name: str
    version: int
    """What the name refers to now; 0: nothing."""
    at_once: int | None
    """None: it has no limit."""
    queued: int
    switching: int
    """With those that return to their previous version."""
    failed: int
    halted: bool
    failure: SwitchFailure | None = None
    """The first one."""
    down: int = 0
    """Hosts that are out of service after a failure, without the skipped ones."""
    blocked: SwitchFailure | None = None
    """As :attr:`Rollout.blocked`."""
    release: Release | None = None
    """As :attr:`Rollout.release`."""
    unproven: bool = False
    """As :attr:`Rollout.unproven`."""


_NO_TURN = Turn()


@dataclass(frozen=True, slots=True)
class Assignment(AsJson):
    """A name that an agent should have."""

    name: str
    """As it was placed."""
    record: FileRecord | None
    """What it refers to now; None: it is bound to an origin, and nobody has published it yet."""
    turn: Turn = _NO_TURN
    fetch_only: bool = False
    """The name is only preheated on this agent."""
    fallback: FileRecord | None = None
    """The last good version, with the tag's signature of that time. Only a host that runs no
    version gets it, while the rollout cannot go on."""


@dataclass(frozen=True, slots=True)
class Assignments(AsJson):
    """All that one agent should have."""

    revision: str
    """Equal for equal assignments, on every tracker."""
    assignments: tuple[Assignment, ...]
    kept: tuple[Assignment, ...] = ()
    """The next kept versions that it is chosen for and does not hold."""
    run: int = 0
    """With which it is registered; 0: it is not."""
    copies_revision: int = 0
    held: tuple[Assignment, ...] = ()
    """References without a version to fetch, whose links stay as they are."""
    has_releases: bool = False
    """The cluster is at version 7 or later."""


@dataclass(frozen=True, slots=True)
class RolloutHost(AsJson):
    """How far one agent is with a name."""

    peer: str
    host: str
    state: RolloutState
    percent: int = 0
    rate_bytes_s: int = 0
    message: str = ""
    """Why it failed."""
    switch: SwitchState | None = None
    """None: it is not queued, does not switch and has not failed to."""
    previous: int = 0
    """The version that it returned to after a failed switch; 0: none."""
    runs: int = 0
    """The version that it runs, or ran before it went down; 0: none, or it is not known."""
    down: bool = False
    """Its last switch command failed, so its server counts as out of service."""
    skipped: bool = False
    """The rollout goes past it (``skip_host``)."""
    retries: bool = False
    """Its switch has failed, which halts nothing. It tries again by itself."""
    switching_s: float | None = None
    """How long it has had its turn; None: it has none."""
    server: bool = False
    """It has a switch command, so it can prove a version. False below cluster version 7."""
    restarting: bool = False
    """Its agent is gone, but the release waits for it as long as a restart may take."""
    behind: int = 0
    """How many releases have begun since the one that it runs."""

    @property
    def refuses_signer(self) -> bool:
        """Whether it has failed because it does not trust the signer. No retry changes that."""
        is_fetch_failure = self.state is RolloutState.FAILED and self.switch is None
        return is_fetch_failure and is_refusal(self.message)


@dataclass(frozen=True, slots=True)
class Rollout(AsJson):
    """How far all agents are that should have a name."""

    name: str
    file: FileRecord | None
    """The version that they should have; None: nothing has this name now."""
    hosts: tuple[RolloutHost, ...]
    unassigned: int = 0
    """Copies for which no agent is there."""
    is_bound: bool = False
    """The name has no version yet, and agents read its files at their origin."""
    at_once: int | None = None
    """How many hosts switch at a time; None: all."""
    halted: SwitchFailure | None = None
    """The failure that keeps the other hosts from switching."""
    blocked: SwitchFailure | None = None
    """A host that is down and cannot try this version, so that no other host may begin."""
    last_good: int = 0
    """The latest version whose rollout completed; 0: none."""
    undo: int = 0
    """The version to go back to: the last good one, or the one before it if the reference names
    that; 0: none."""
    release: Release | None = None
    """The present release; None: there is none, or the cluster is below version 7."""
    unproven: bool = False
    """No server is left that could prove the version, and none is restarting."""
    is_past: bool = False
    """Only in the result of a wait: the release has completed, but the reference has moved on
    since, so ``hosts`` is empty."""

    def __repr__(self) -> str:
        version = "no version" if self.file is None else f"v{self.file.version}"
        done = f"{self.count(RolloutState.HAS)} of {len(self.hosts)} hosts have it"
        done = "complete, and superseded since" if self.is_past else done
        return f"<Rollout {self.name!r} at {version}: {self.obstacle or done}>"

    def count(self, state: RolloutState) -> int:
        return sum(host.state is state for host in self.hosts)

    @property
    def awaited(self) -> tuple[RolloutHost, ...]:
        """The hosts that count: they are not skipped, and are live or only restarting."""
        from tracker_raft.client.verdict.tally import UNCOUNTED, standing_of

        return tuple(one for one in self.hosts if standing_of(one) not in UNCOUNTED)

    @property
    def is_complete(self) -> bool:
        """Whether all hosts that count have it, and there is no :attr:`obstacle`."""
        from tracker_raft.client.verdict import Status, judge

        return judge(self).status is Status.COMPLETE

    @property
    def obstacle(self) -> str:
        """Why it will not be complete if nothing changes; empty: it is, or it will."""
        from tracker_raft.client.verdict import judge

        return judge(self).obstacle


@dataclass(frozen=True, slots=True)
class Undone(AsJson):
    """The result of undoing a rollout."""

    name: str
    """As it was placed."""
    file: FileRecord
    """The version that the reference names now."""
    before: int
    """The version that it named until now; 0: none."""
    restored: int
    """The good version. For a name without a tag, ``file`` is a new version with its files."""
    was_good: bool
    """The reference named the last good version already, so it went to the one before."""
    warning: str = ""
    """For example, why hosts may refuse the signature."""
    release: Release | None = None
    """The release that was given up, as it was before; None: the cluster is below version 7."""


@dataclass(frozen=True, slots=True)
class Page(AsJson):
    """One page of a listing, by name. ``more``: further pages follow.

    Iterating gives the ``files`` of this page only; :meth:`TrackerClient.files` reads all pages.
    ``len()`` counts them, and an empty page is false.
    """

    files: tuple[FileRecord, ...]
    more: bool
    index: int = 0
    """The log index that it reflects. A watch from the next index reports all later changes."""

    def __iter__(self) -> Iterator[FileRecord]:
        return iter(self.files)

    def __len__(self) -> int:
        return len(self.files)

    def __repr__(self) -> str:
        return f"<Page of {len(self.files)} files, more={self.more}, index={self.index}>"


@dataclass(frozen=True, slots=True)
class PeerPage(AsJson):
    """Some of the ``total`` peers of a content.

    Iterating gives the ``peers`` of this page only. ``len()`` counts them, and an empty page is
    false.
    """

    peers: tuple[PeerRecord, ...]
    total: int

    def __iter__(self) -> Iterator[PeerRecord]:
        return iter(self.peers)

    def __len__(self) -> int:
        return len(self.peers)

    def __repr__(self) -> str:
        return f"<PeerPage with {len(self.peers)} of {self.total} peers>"


@dataclass(frozen=True, slots=True)
class KeyState(AsJson):
    """A key that has or had a certificate, or was revoked."""

    key: str
    """Its id: SHA-256 of the public key, in hexadecimal digits."""
    role: str
    """Empty for a key that was revoked without having joined; :attr:`name` too."""
    name: str
    left_s: float
    """Time until its certificate ends."""
    revoked: bool
    age_s: float = 0.0
    """Time since its certificate was issued, at a join or a renewal; 0 for a revoked key."""
    inviter: str = ""
    """The key that made the join line; empty: unknown."""
    names: int = 0
    """Names whose newest version it published."""
    size: int = 0
    """Bytes of all versions that it published."""
    line: str = ""
    """The id of the join line that it used, in hexadecimal digits; empty: none, or unknown."""


@dataclass(frozen=True, slots=True)
class AuthorityState(AsJson):
    """The authorities of a cluster, and how far their replacement is."""

    id: str
    """SHA-256 of the certificate of the trackers' authority: the newest one, if it is replaced."""
    ends: str
    """When the authority in use ends: ISO 8601, UTC."""
    lacking: tuple[str, ...] = ()
    """Trackers that do not have the newest ones yet. Until they do, nobody uses them."""
    earlier_s: float | None = None
    """For how long certificates by earlier ones are accepted; None: they are not, or the newest
    ones are not in use yet."""
    clients: int = 0
    """Clients that have such a certificate."""
    in_use: str = ""
    """As ``id``, of the authority that issues certificates at the tracker that answered."""


@dataclass(frozen=True, slots=True)
class AuditedChange(AsJson):
    """One change of the cluster, and who made it."""

    at: tuple[int, int]
    """Log index and position."""
    ago_s: float
    """By the cluster's clock, which stands still while there is no leader."""
    user: str
    """The name in the certificate."""
    role: str
    key: str
    """The id of the user's key."""
    host: str
    """The address of the connection."""
    action: str
    """The operation, such as ``publish``."""
    name: str
    """The file name; empty if it changed something else."""
    detail: str


@dataclass(frozen=True, slots=True)
class NamespaceState(AsJson):
    """A namespace that somebody created."""

    name: str
    role: str
    """The role of this client there, or empty text."""
    closed: bool
    """Only those with a role see its names."""


@dataclass(frozen=True, slots=True)
class NamespaceMember(AsJson):
    """A key with a role in a namespace."""

    key: str
    name: str
    """In its certificate; empty if the cluster forgot it."""
    role: NamespaceRole


@dataclass(frozen=True, slots=True)
class Quota(AsJson):
    """How much of the cluster a key may use. 0: no limit."""

    names: int
    size: int
    """Bytes of all versions that it published."""
    sessions: int
    """Open request sessions. Each client that writes has one."""
    requests_s: int
    """Requests per second at each tracker."""


@dataclass(frozen=True, slots=True)
class QuotaUse(AsJson):
    """What a key uses, and what it may use."""

    names: int
    size: int
    sessions: int
    quota: Quota
    common: Quota
    """That of all keys without their own."""


@dataclass(frozen=True, slots=True)
class UserState(AsJson):
    """The keys whose certificates have the same name."""

    name: str
    keys: tuple[KeyState, ...]
    namespaces: tuple[NamespaceState, ...]
    """The namespaces in which one of the keys has a role, with that role."""


@dataclass(frozen=True, slots=True)
class RequestedRole(AsJson):
    """A request for a role in a namespace."""

    namespace: str
    key: str
    """Who asks; :attr:`name` too."""
    name: str
    role: NamespaceRole
    message: str
    state: RequestState
    """``open`` also if the namespace does not exist, or is closed to the requester."""
    left_s: float
    """Time until the request ends."""


@dataclass(frozen=True, slots=True)
class OriginState(AsJson):
    """A name that is bound to an origin and not published yet."""

    name: str
    url: str
    sha256: bytes
    """Of the file there; empty: not known."""
    reason: str
    """Why the last peer could not read it; empty: it could."""
    draft: bytes
    """The content id under which peers exchange the pieces now; empty: nobody has read anything."""
    readers: int
    """Parts that all peers together read at a time."""
    bytes_s: int
    """How fast all peers together read; 0: no limit."""
    manifest_bytes: int
    size: int
    """Bytes of all files there."""
    pieces: int
    part_pieces: int
    """Pieces of each part but the last."""
    in_order: bool
    """The origin serves no ranges, so one peer reads all of it."""
    known: int
    """Pieces that were read."""
    meta: Mapping[str, str] = NO_META
    """The metadata that the version gets."""


@dataclass(frozen=True, slots=True)
class OriginUpdate(AsJson):
    """The state of an origin, and the parts that changed."""

    origin: OriginState
    parts: tuple[tuple[int, bytes], ...]
    """Pairs of number and the hashes of its first pieces, joined."""
    revision: int
    """To be given as ``after`` next time."""
    is_free: bool
    """Whether there is a part to claim."""
    peers: int
    """Those that have pieces."""


@dataclass(frozen=True, slots=True)
class PartClaim(AsJson):
    """The right to read a part."""

    part: int
    """0: to describe the origin."""
    fence: int
    """The number of this claim."""
    lease_s: float
    """The claim is lost after this time without a report."""
    bytes_s: int
    """How fast to read; 0: no limit."""
    done: int = 0
    """Pieces that were reported before."""


@dataclass(frozen=True, slots=True)
class OpenJoinLine(AsJson):
    """A join line that can still be used."""

    id: bytes
    """The hash of its secret."""
    role: AccessRole
    name: str
    """The name of those who join; empty: they choose one."""
    uses: int
    """How many may still join."""
    left_s: float
    maker: str = ""
    """The key that made it."""
