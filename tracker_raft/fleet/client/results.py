"""The results of the client's methods for placements, agents and rollouts. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import Any, Self

from tracker_raft.client.decoding import NOT_SENT, Seconds, decode, decode_key, is_true, sent_as
from tracker_raft.fleet.client.release import Release as Release
from tracker_raft.fleet.protocol.agents import AgentState, check_labels, parse_labels
from tracker_raft.fleet.protocol.failure_codes import FailureCode, is_caused_by
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import NO_WORKERS, ServerReport
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.fields import check_content, check_peer
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.system.late_imports import LATE_IMPORT


@dataclass(frozen=True, slots=True)
class Placement(AsJson):
    """A rule that tells the hosts with certain labels to keep a reference.

    Attributes:
        name: The reference as it was placed: ``models/a``, ``models/a@stable`` or ``models/a@v3``.
        on: The labels that select the agents, such as ``gpu=h200,zone=a``. Empty text selects all
            agents.
        copies: How many of the matching agents keep the reference. None means all of them.
        hosts: How many agents should have the reference now.
        left_s: The seconds until the placement ends. None means that it has no end.
        is_pending: Whether the reference does not exist yet, so that its hosts fetch it once it is
            pushed. Only listings set this.
        at_once: How many hosts of the reference switch at a time, or a share such as ``"25%"``.
            None means all.
        fetch_only: Whether the placement's hosts only fetch the files, and run no switch command.
        soak_s: For how many seconds each host must run a new version before its turn ends. None
            means the default.
    """

    name: str
    on: str
    copies: int | None = field(metadata=sent_as(required=True, zero_is_none=True))
    hosts: int
    left_s: float | None = field(
        default=None, metadata=sent_as("ttl_ms", required=True, zero_is_none=True)
    )
    is_pending: bool = field(default=False, metadata=sent_as("pending"))
    at_once: int | str | None = None
    fetch_only: bool = False
    soak_s: float | None = None


def _labels_of(text: object) -> dict[str, str]:
    return parse_labels(check_labels("labels", text))


@dataclass(frozen=True, slots=True)
class AgentRecord(AsJson):
    """One agent as the trackers know it.

    Attributes:
        peer: The peer id of the agent.
        host: The name of the agent's host.
        labels: The agent's labels, except the one that names its host.
        store_bytes: The bytes that the agent's store holds.
        store_limit_bytes: The most bytes that the agent's store may hold. None means that there is
            no limit.
        state: Whether the agent still has its lease.
        seen_s: The seconds since the agent's last heartbeat.
        draining: Whether the host is being drained, so that the copies that the cluster needs move
            to other hosts.
        key: The id of the agent's key, as in :attr:`KeyState.key`. Only operators see it.
        is_reader: Whether the agent's key is known to have the reader role, which cannot publish.
        late_s: For how many more seconds the agent gets copies only if no other can, because a
            spare has finished one before it. It is 0 for a healthy agent.
        start_id: A number that changes when the agent restarts, or 0 if it is not known.
    """

    peer: str = field(metadata=sent_as(read=check_peer))
    host: str
    labels: dict[str, str] = field(metadata=sent_as(read=_labels_of))
    store_bytes: int
    store_limit_bytes: int | None = field(metadata=sent_as(required=True, zero_is_none=True))
    state: AgentState
    seen_s: float
    draining: bool = False
    key: str = ""
    is_reader: bool = field(default=False, metadata=sent_as("reader"))
    late_s: float = 0.0
    start_id: int = 0


@dataclass(frozen=True, slots=True)
class Turn(AsJson):
    """The state of one agent's *turn*: the trackers' permission to switch a name to another
    version."""

    paced: bool = False
    """Whether the agent needs the trackers' permission before it switches versions."""
    state: SwitchState | None = None
    """The state of the agent's switch. None means that it is not queued, not switching and not
    failed."""
    version: int = 0
    """The version that ``state`` is about. :attr:`content` is its content id."""
    content: bytes = b""
    may_ask: bool = False
    """Whether the agent is queued and a turn is free for it, so that it should ask again."""
    asks: int = 0
    """How often the agent was queued for a turn."""
    granted: bool = False
    """Whether the agent may begin its switch. Only the reply to a request for a turn sets this."""
    halted: bool = False
    """Whether a failure has halted the rollout. An assignment says so only to a host that has taken
    the version without a server."""
    runs: int | None = None
    """The version that the trackers believe the host runs, or 0 for none. None means that they do
    not ask for it."""
    down: bool = False
    """Whether the trackers believe that the host's server is out of service."""
    back: bool = False
    """Whether the agent has a turn, and the reference names a version that has been rolled out
    before."""
    stale: bool = False
    """Whether the host may no longer switch to the version that it asked for. Only the reply to a
    request for a turn sets this."""
    good: bytes = field(default=b"", metadata=sent_as(read=partial(check_content, "good")))
    """The content of the last good version, while the reference names another."""
    floor: int = 0
    """The highest superseded version that the host must not switch to after a rollback."""
    proved: int | None = None
    """The last version that servers have proved and nobody has undone, or 0 for none. None means
    that the trackers know of no server, or that the cluster is below version 10."""
    undone: bool = False
    """Whether the version :attr:`runs` was given up, or has halted and fails on this host."""
    soak_s: float | None = None
    """The soak of the placement, or None if it was given none."""
    server: ServerReport = NO_WORKERS
    """What the trackers have recorded of the host's Python workers."""


def turn_of(row: dict[str, Any]) -> Turn:
    """Decode the ``turn`` of a reply or an assignment. Its ``content`` comes with its ``state``,
    and the fields of ``server`` lie among its own."""
    content = check_content("content", row["content"]) if "state" in row else b""
    server = ServerReport._make([str(row.get(key, "")) for key in ServerReport._fields])
    return decode(Turn, row, content=content, server=server)


@dataclass(frozen=True, slots=True)
class SwitchFailure(AsJson):
    """A host that failed to switch to a version.

    Attributes:
        peer: The peer id of the host's agent.
        host: The name of the host.
        message: Why the switch failed.
        previous: The version that the host returned to, or 0 for none.
    """

    peer: str = field(metadata=sent_as(read=check_peer))
    host: str
    message: str
    previous: int = field(default=0, metadata=sent_as(required=True))


@dataclass(frozen=True, slots=True)
class Switches(AsJson):
    """How many hosts are queued, switch or have failed to switch a placed name.

    Attributes:
        name: The reference as it was placed.
        version: The version that the name refers to now, or 0 for none.
        at_once: How many hosts may switch at a time. None means that there is no limit.
        queued: The number of hosts that wait for their turn.
        switching: The number of hosts that are switching, including those that return to their
            previous version.
        failed: The number of hosts whose switch has failed.
        halted: Whether a failure keeps the other hosts from switching.
        failure: The first failed switch, or None if none has failed.
        down: The number of hosts that are out of service after a failure, without the skipped ones.
        blocked: A host that is down and cannot try this version, so that no other host may begin.
            None means that there is no such host.
        release: The present release of the name. It is None if there is none, or the cluster is
            below version 7.
        unproven: Whether no host with a switch command is left, or restarting, that could show that
            the version works.
    """

    name: str
    version: int
    at_once: int | None = field(metadata=sent_as(required=True, zero_is_none=True))
    queued: int
    switching: int
    failed: int
    halted: bool = field(metadata=sent_as(read=is_true))
    failure: SwitchFailure | None = None
    down: int = 0
    blocked: SwitchFailure | None = None
    release: Release | None = None
    unproven: bool = False


_NO_TURN = Turn()


@dataclass(frozen=True, slots=True)
class Assignment(AsJson):
    """A name that an agent should have."""

    name: str
    """The reference, exactly as it was placed."""
    record: FileRecord | None = field(metadata=sent_as("file"))
    """The version that the name refers to now. None means that the name has an origin, and
    nobody has published it yet."""
    turn: Turn = field(default=_NO_TURN, metadata=sent_as(read=turn_of))
    fetch_only: bool = False
    """Whether the agent only fetches the files, and runs no switch command."""
    fallback: FileRecord | None = None
    """The last good version, with the tag's signature of that time. Only a host that runs no
    version gets it, while the rollout cannot go on."""
    check: int = 0
    """The number under which a push wants the stored files hashed again, or 0."""


@dataclass(frozen=True, slots=True)
class Assignments(AsJson):
    """All references and versions that the trackers want one agent to have."""

    revision: str
    """A text that identifies these assignments. It is equal for equal assignments, on every
    tracker."""
    assignments: tuple[Assignment, ...]
    kept: tuple[Assignment, ...] = ()
    """The next versions that the agent is chosen to keep a copy of and does not hold yet."""
    run: int = 0
    """The random number with which the agent's process is registered, or 0 if it is not."""
    copies_revision: int = 0
    held: tuple[Assignment, ...] = ()
    """The references that have no version to fetch, whose symlinks on the host stay as they are."""
    has_releases: bool = field(default=False, metadata=sent_as("releases"))
    """Whether the cluster records releases, as it does from version 7 on."""
    wait_s: float = 0.0
    """How long the trackers of a large fleet want the next request to wait, and otherwise 0."""


@dataclass(frozen=True, slots=True)
class RolloutHost(AsJson):
    """The progress of one agent in a rollout.

    Attributes:
        peer: The peer id of the agent.
        host: The name of the agent's host.
        state: How far the agent is with fetching the version.
        percent: How much of the version the agent has, from 0 to 100.
        rate_bytes_s: The download rate that the agent has reported, in bytes per second.
        message: Why the host's fetch or switch failed. It is empty without a failure.
        switch: The state of the host's switch. None means that it is not queued, not switching and
            not failed.
        previous: The version that the host returned to after a failed switch, or 0 for none.
        runs: The version that the host runs, or ran before it went down. 0 means none, or that it
            is not known.
        down: Whether the host's last switch command failed, so that its server counts as out of
            service.
        skipped: Whether the rollout goes on without this host (``skip_host``).
        retries: Whether the host retries its failed switch by itself. Such a failure halts nothing.
        switching_s: For how many seconds the host has had its turn to switch, or None if it has no
            turn.
        server: Whether the host has a switch command, so that it can show that a version works. It
            is False below cluster version 7.
        restarting: Whether the host's agent is gone, but the release waits for it as long as a
            restart may take.
        behind: How many releases have begun since the one that the host runs.
        code: The :class:`FailureCode` of the host's failure. It is empty without a failure, below
            cluster version 10, and for the fetches of agents before release 0.9.0.
        presence: The :class:`Presence` of the host's Python workers. It is empty if the host does
            not depend on any, and below cluster version 10.
        programs: Up to four Python programs that follow the reference on this host.
        left: The programs that have left lately, and prove nothing.
        start_id: A number that changes when the agent restarts, or 0 if it is not known.
        keeps_restarting: Whether the host's agent restarts again and again without progress. Only a
            wait sets this.
    """

    peer: str = field(metadata=sent_as(read=check_peer))
    host: str
    state: RolloutState
    percent: int = field(default=0, metadata=sent_as(required=True))
    rate_bytes_s: int = field(default=0, metadata=sent_as(required=True))
    message: str = field(default="", metadata=sent_as(required=True))
    switch: SwitchState | None = None
    previous: int = 0
    runs: int = 0
    down: bool = False
    skipped: bool = False
    retries: bool = False
    switching_s: float | None = None
    server: bool = False
    restarting: bool = False
    behind: int = 0
    code: str = ""
    presence: str = ""
    programs: tuple[str, ...] = ()
    left: tuple[str, ...] = ()
    start_id: int = 0
    keeps_restarting: bool = field(default=False, metadata=NOT_SENT)

    def has_failed_with(self, cause: FailureCode) -> bool:
        """Whether the host's failure has this cause. Unlike a comparison with ``code``, this also
        works with older agents and trackers. A cause that it cannot tell counts as ``OTHER``."""
        if not self.code and self.switch in (SwitchState.FAILED, SwitchState.RETURNING):
            return cause == FailureCode.SWITCH_FAILED  # its message has the server's own words
        if not self.code and self.state is not RolloutState.FAILED:
            return False
        causes = [one for one in FailureCode if is_caused_by(one, self.code, self.message)]
        return cause in (causes or [FailureCode.OTHER])

    @property
    def refuses_signer(self) -> bool:
        """Whether the host has failed because it does not trust the version's signer. No retry
        changes that."""
        is_fetch_failure = self.state is RolloutState.FAILED and self.switch is None
        return is_fetch_failure and self.has_failed_with(FailureCode.UNTRUSTED_SIGNER)


@dataclass(frozen=True, slots=True)
class Rollout(AsJson):
    """The progress of all agents that should have a placed reference.

    Attributes:
        name: The reference as it was placed.
        file: The version that the hosts should have. None means that nothing has this name now.
        hosts: The progress of each agent that should have the version.
        unassigned: The number of wanted copies for which no agent is available.
        is_bound: Whether the name has no version yet, and agents read its files at their origin.
        at_once: How many hosts switch versions at a time. None means all.
        halted: The failure that keeps the other hosts from switching, or None if the rollout is not
            halted.
        blocked: A host that is down and cannot try this version, so that no other host may begin.
            None means that there is no such host.
        last_good: The latest version whose rollout completed, or 0 for none.
        undo: The version that an undo goes back to, or 0 for none. It is the last good version, or
            the one before if the reference names that already.
        release: The present release of the reference. It is None if there is none, or the cluster
            is below version 7.
        unproven: Whether no host with a switch command is left, or restarting, that could show that
            the version works.
        is_past: Whether the release has completed and the reference has moved on since, so that
            ``hosts`` is empty. Only the result of a wait sets this.
        soak_s: For how many seconds each host must run a new version before its turn ends. None
            means the default.
    """

    name: str
    file: FileRecord | None
    hosts: tuple[RolloutHost, ...]
    unassigned: int = field(default=0, metadata=sent_as(required=True))
    is_bound: bool = field(default=False, metadata=sent_as("bound"))
    at_once: int | None = field(default=None, metadata=sent_as(zero_is_none=True))
    halted: SwitchFailure | None = None
    blocked: SwitchFailure | None = None
    last_good: int = 0
    undo: int = 0
    release: Release | None = None
    unproven: bool = False
    is_past: bool = field(default=False, metadata=NOT_SENT)
    soak_s: float | None = None

    def __repr__(self) -> str:
        version = "no version" if self.file is None else f"v{self.file.version}"
        done = f"{self.count(RolloutState.HAS)} of {len(self.hosts)} hosts have it"
        done = "complete, and superseded since" if self.is_past else done
        return f"<Rollout {self.name!r} at {version}: {self.obstacle or done}>"

    def count(self, state: RolloutState) -> int:
        return sum(host.state is state for host in self.hosts)

    @property
    def awaited(self) -> tuple[RolloutHost, ...]:
        """The hosts that the rollout waits for: those that are not skipped, and are live or only
        restarting."""
        with LATE_IMPORT:
            from tracker_raft.fleet.client.verdict.tally import UNCOUNTED, standing_of
        return tuple(one for one in self.hosts if standing_of(one) not in UNCOUNTED)

    @property
    def is_complete(self) -> bool:
        """Whether all :attr:`awaited` hosts have the version, and there is no :attr:`obstacle`."""
        with LATE_IMPORT:
            from tracker_raft.fleet.client.verdict import Status, judge
        return judge(self).status is Status.COMPLETE

    @property
    def obstacle(self) -> str:
        """Why the rollout will not complete unless something changes. It is empty if nothing is in
        the way."""
        with LATE_IMPORT:
            from tracker_raft.fleet.client.verdict import judge
        return judge(self).obstacle


@dataclass(frozen=True, slots=True)
class Undone(AsJson):
    """The result of undoing a rollout.

    Attributes:
        name: The reference, exactly as it was placed.
        file: The version that the reference names now.
        before: The version that the reference named before the undo, or 0 for none.
        restored: The good version that the undo went back to. For a name without a tag, ``file`` is
            a new version with its files.
        was_good: Whether the reference named the last good version already, so that it went to the
            one before.
        warning: A warning for the caller, such as why hosts may refuse the signature, or empty
            text.
        release: The release that was given up, as it was before the undo. It is None if the cluster
            is below version 7.
    """

    name: str
    file: FileRecord
    before: int
    restored: int
    was_good: bool
    warning: str = ""
    release: Release | None = None


class AgentLease(float):
    """The seconds that an agent's lease lasts, with the other keys of the reply to its report."""

    progress_s: float = 0.0
    """The least time until the next report of mere progress."""
    swarm_lease_s: float | None = None
    """The time that the peer's lease in the swarms had left, if the report has renewed it."""
    drops: bytes | None = None
    """A mark that changes when retention drops a version, or a backup lets one go."""

    @classmethod
    def of(cls, body: dict[str, Any]) -> Self:
        lease = cls(decode_key(body, "lease_ms", Seconds))
        if "progress_ms" in body:
            lease.progress_s = decode_key(body, "progress_ms", Seconds)
        if "swarm_lease_ms" in body:
            lease.swarm_lease_s = decode_key(body, "swarm_lease_ms", Seconds)
        if isinstance(drops := body.get("drops"), bytes):
            lease.drops = drops
        return lease
