"""Asks the nodes of a cluster for their status, and summarises it.

:func:`ask`, :func:`ask_trackers` and :func:`ask_status` use the network. All other functions are
pure, such as :func:`leader_of` and :func:`events`, which compares two rounds of reports.

Each node is asked directly, with a short time-out and without failover. No answer is a result too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from msgspec import Struct

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.cluster.state import NodePlace
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import P2PError
from tracker_raft.identity.credentials import Credentials
from tracker_raft.settings import NO_IDENTITY, Settings
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.versions import OLDEST

ASK_TIMEOUT_S = 1.0
"""Time for one node to answer. A live one on this machine needs milliseconds, even under load."""
HASH_CHARS = 12
"""The digits of a state hash that people see."""


def ask_status(
    address: Address, timeout_s: float | None = None, identity: Credentials | None = None
) -> Mapping[str, Any]:
    """Ask the tracker at ``address`` once for its status (``docs/internals/protocol.md``).

    Without an ``identity``, connect without TLS. A tracker that does not reply is not pinged,
    because it may be slow. ``timeout_s`` defaults to :data:`ASK_TIMEOUT_S`. Raises
    :class:`P2PError`.
    """
    if timeout_s is None:
        timeout_s = ASK_TIMEOUT_S
    config = ClientConfig(
        deadline_s=timeout_s,
        connect_timeout_s=timeout_s,
        attempt_timeout_s=timeout_s,
    )
    own = identity or NO_IDENTITY
    with TrackerClient([address], identity=own, settings=Settings(), config=config) as client:
        return client.status(address)


def _reason(error: P2PError) -> str:
    """Return a clause for messages that says why a tracker did not reply."""
    lost = error.__cause__
    return f"it {lost}" if isinstance(lost, ConnectionLost) else str(error)


@dataclass(frozen=True, slots=True)
class NodeReport(AsJson):
    """The state of one node at one time: its process, and its status if it answered.

    Attributes:
        place: The node's id and addresses.
        pid: The node's process id, or None if it does not run or is unreachable.
        paused: Whether the node's process is stopped, as by :meth:`Cluster.pause`.
        said: The node's reply to ``status``, or None if it did not answer.
        problem: The reason why the node did not answer, or None if there is none to give.
        shut_out: The reason why the leader refuses this node, although it runs and answers. It is
            None if the leader does not refuse it.
        linked_with: The members that are connected to this tracker. It is set only for a remote
            tracker that did not answer.
        is_guest: Whether this member of a local cluster was started by somebody else, as a test's
            ``TrackerNode`` is. The cluster only asks it, and never signals it.
        has_endpoint: Whether its address for clients is known. If not, ``place`` has its Raft
            address there.
    """

    place: NodePlace
    pid: int | None
    paused: bool = False
    said: Mapping[str, Any] | None = None
    problem: str | None = None
    shut_out: str | None = None
    linked_with: tuple[str, ...] = ()
    is_guest: bool = False
    has_endpoint: bool = True

    @property
    def node(self) -> str:
        """The id of the node."""
        return self.place.node

    @property
    def alive(self) -> bool:
        """Whether the node's process runs, or other members are connected to it."""
        return self.pid is not None or bool(self.linked_with)

    @property
    def reachable(self) -> bool:
        """Whether the node has answered."""
        return self.said is not None

    @property
    def role(self) -> str | None:
        """The Raft role that the node reports. A follower without a vote is ``learner`` or
        ``joining``, and one that the leader refuses is ``refused``."""
        role = self.get("role")
        if role is not None and self.shut_out is not None:
            return "refused"
        if role == "follower" and self.get("votes") is False:
            return "joining" if self.get("joining") else "learner"
        return None if role is None else str(role)

    @property
    def condition(self) -> str:
        """The node's health in one word. It is ``serving``, ``paused``, ``silent`` (it runs and
        does not answer), ``unreachable`` (it answers other members, but not this machine) or
        ``down``."""
        if self.linked_with:
            return "unreachable"
        if not self.alive:
            return "down"
        if self.paused:
            return "paused"
        return "serving" if self.reachable else "silent"

    @property
    def state_hash(self) -> str | None:
        """The hash of the node's state at the entry ``applied``, in hexadecimal."""
        found: str | bytes | None = self.get("state_hash")
        return found.hex() if isinstance(found, bytes) else found

    def get(self, key: str) -> Any:
        """Return a field of the node's status, or None if the node did not answer or lacks the
        field."""
        return None if self.said is None else self.said.get(key)

    def to_json(self) -> dict[str, Any]:
        """A row of ``status --json``. Fields that only the node knows are None if it is silent."""
        return {
            "id": self.node,
            "role": self.role,
            "pid": self.pid,
            "endpoint": str(self.place.endpoint) if self.has_endpoint else None,
            "raft": str(self.place.raft),
            "http": self.get("http"),
            "term": self.get("term"),
            "commit": self.get("commit"),
            "applied": self.get("applied"),
            "state_hash": self.state_hash,
            "snapshot": self.get("snapshot"),
            "log_entries": self.get("log_entries"),
            "log_bytes": self.get("log_bytes"),
            "leader_silent_ms": self.get("leader_silent_ms"),
            "election_timeout_ms": self.get("election_timeout_ms"),
            "leader_changes": self.get("leader_changes"),
            "disk_full": self.get("disk_full"),
            "disk_hangs_ms": self.get("disk_hangs_ms"),
            "lacks_descriptors": self.get("lacks_descriptors"),
            "open_files_max": self.get("open_files_max"),
            "clients_max": self.get("clients_max"),
            "identity": self.get("identity"),
            "certificate_ends": self.get("certificate_ends"),
            "certificate_key": self.get("certificate_key"),
            "authorities": self.get("authorities"),
            "refused": self.get("refused"),
            "cluster_version": self.get("cluster_version"),
            "software": self.get("software"),
            "alive": self.alive,
            "paused": self.paused,
            "reachable": self.reachable,
        }

    def __str__(self) -> str:
        if self.said is None:
            return f"{self.node}: {self.condition}" + (f" ({self.problem})" if self.problem else "")
        follows = self.get("leader") or "nobody"
        return f"{self.node}: {self.role} in term {self.get('term')}, follows {follows}"


def ask(
    bare: Sequence[NodeReport],
    timeout_s: float | None = None,
    identity: Credentials | None = None,
) -> list[NodeReport]:
    """Ask all nodes at once for their status, within ``timeout_s``, and return the reports in
    ``bare`` with it filled in.

    Dead and paused nodes are not asked. Guests always are, because only their answer shows that
    they run.
    """
    with ThreadPoolExecutor(max(1, len(bare))) as pool:
        return list(pool.map(lambda report: _ask_one(report, timeout_s, identity), bare))


def _ask_one(
    report: NodeReport, timeout_s: float | None, identity: Credentials | None
) -> NodeReport:
    place = report.place
    if (report.pid is None and not report.is_guest) or report.paused:
        return report
    try:
        said = ask_status(place.endpoint, timeout_s, identity)
    except P2PError as error:
        return replace(report, problem=_reason(error))
    if said.get("node") != place.node:
        problem = f"{place.endpoint} is answered by node {said.get('node')!r}"
        return replace(report, problem=problem)
    return replace(report, pid=said.get("pid") if report.is_guest else report.pid, said=said)


def ask_trackers(
    addresses: Sequence[Address],
    identity: Credentials | None = None,
    timeout_s: float | None = None,
) -> tuple[list[NodeReport], dict[Address, str]]:
    """Ask the trackers at ``addresses`` for their status. Return one report for each node that
    answers, sorted by id, and the reason for each address that does not. The other arguments are
    those of :func:`ask_status`."""

    def ask_at(address: Address) -> NodeReport | str:
        try:
            said = ask_status(address, timeout_s, identity)
            place = NodePlace(str(said["node"]), address, Address.parse(str(said["raft"])))
            return NodeReport(place, int(said["pid"]), said=said)
        except KeyError, TypeError, ValueError:
            return "this version cannot decode its status"
        except P2PError as error:
            return _reason(error)

    with ThreadPoolExecutor(max(1, len(addresses))) as pool:
        answers = list(zip(addresses, pool.map(ask_at, addresses), strict=True))
    found = {answer.node: answer for _, answer in answers if isinstance(answer, NodeReport)}
    silent = {address: answer for address, answer in answers if isinstance(answer, str)}
    return [found[node] for node in sorted(found)], silent


def leader_of(reports: Sequence[NodeReport]) -> str | None:
    """Return the node that claims to lead and that a majority of the voters follows in its term, or
    None.

    A resumed node may report to be leader for a moment after it was replaced; it has no majority.
    """
    for report in reports:
        if report.get("role") == "leader":
            term, voters = report.get("term"), _voters(report, reports)
            follows = [
                r for r in reports if (r.get("term"), r.get("leader")) == (term, report.node)
            ]
            if 2 * sum(one.node in voters for one in follows) > len(voters):
                return report.node
    return next((one.node for one in reports if _leads_unseen(one, reports)), None)


def _leads_unseen(report: NodeReport, reports: Sequence[NodeReport]) -> bool:
    """Whether an unreachable node has a majority with the members that are linked with it and
    follow it in the newest term."""
    term = max(one.get("term") or 0 for one in reports)
    follows = [
        one
        for one in reports
        if one.node in report.linked_with
        and (one.get("term"), one.get("leader")) == (term, report.node)
    ]
    if not follows:
        return False
    voters = _voters(follows[0], reports)
    return 2 * sum(one.node in voters for one in (report, *follows)) > len(voters)


def majority_runs(reports: Sequence[NodeReport]) -> bool:
    """Whether enough trackers run to elect a leader. Paused ones and learners do not count, and a
    voter that has come back with an empty directory counts as down."""
    voters = [report for report in reports if report.get("votes") is not False]
    running = sum(report.alive and not report.paused for report in voters)
    return 2 * running > len(voters) + len(emptied(reports))


def emptied(reports: Sequence[NodeReport]) -> list[str]:
    """Return the trackers that wait to join, although another one counts them as voters."""
    naming = (report for report in reports if report.get("members"))
    voters = set[str]().union(*(_voters(report, reports) for report in naming))
    return [one.node for one in reports if one.get("joining") and one.node in voters]


def _voters(leader: NodeReport, reports: Sequence[NodeReport]) -> set[str]:
    """Return the voters according to ``leader``. Releases before 0.2.0 do not report them, and then
    all nodes count."""
    rows = [row for row in leader.get("members") or () if isinstance(row, Mapping)]
    named = {str(row.get("node")) for row in rows if row.get("votes")}
    return named or {*(report.node for report in reports), *(leader.get("behind") or ())}


def with_all_members(
    reports: Sequence[NodeReport], silent: Mapping[Address, str]
) -> list[NodeReport]:
    """Return ``reports`` with one more for each member that did not answer. The leader names the
    members; if there is none, the node that has applied the most entries does."""
    leader = leader_of(reports)
    newest = max(reports, key=lambda report: report.get("applied") or 0, default=None)
    leading = next((report for report in reports if report.node == leader), newest)
    found = {report.node: report for report in reports}
    for place in () if leading is None else _members(leading):
        if place.node not in found:
            why = silent.get(place.endpoint, "it is not known at this address")
            linked = linked_with(place.node, reports)
            found[place.node] = NodeReport(place, None, problem=why, linked_with=linked)
    for place in () if leading is None else _unannounced(leading):
        why = f"it has not connected from {place.raft}"
        found.setdefault(place.node, NodeReport(place, None, problem=why, has_endpoint=False))
    return [found[node] for node in sorted(found)]


def newest_members(reports: Sequence[NodeReport]) -> list[NodePlace] | None:
    """Return the newest list of members that a node knows, or None if no node names any."""
    naming = [report for report in reports if report.get("members")]
    if not naming:
        return None
    newest = max(naming, key=lambda one: (one.get("members_index") or 0, one.get("applied") or 0))
    return [*_members(newest)]


def _members(report: NodeReport) -> Iterator[NodePlace]:
    for row in report.get("members") or ():
        with suppress(KeyError, TypeError, P2PError):  # it never announced its client address
            endpoint, raft = Address.parse(str(row["endpoint"])), Address.parse(str(row["raft"]))
            yield NodePlace(str(row["node"]), endpoint, raft)


def _unannounced(report: NodeReport) -> Iterator[NodePlace]:
    """Yield the members of which ``report`` has only the Raft address."""
    for row in report.get("members") or ():
        with suppress(KeyError, TypeError, P2PError):
            if not row["endpoint"]:
                raft = Address.parse(str(row["raft"]))
                yield NodePlace(str(row["node"]), raft, raft)


def linked_with(node: str, reports: Sequence[NodeReport]) -> tuple[str, ...]:
    """Return the nodes that are connected to ``node``."""
    return tuple(one.node for one in reports if node in (one.get("links") or ()))


def judged(reports: Sequence[NodeReport]) -> list[NodeReport]:
    """Return ``reports``, with :attr:`NodeReport.shut_out` set for each node that the leader
    refuses."""
    leader = leader_of(reports)
    leading = next((report for report in reports if report.node == leader), None)
    refused = (leading.get("refused") if leading is not None else None) or {}
    return [
        replace(report, shut_out=str(refused[report.node])) if report.node in refused else report
        for report in reports
    ]


class Divergence(Struct, frozen=True):
    """Trackers that have applied the same log entry, and have different states."""

    index: int
    hashes: Mapping[str, str]
    """The state hash of each tracker that is at this entry."""
    agreed: str | None
    """The hash that a majority of the voters has, if there is one."""

    @property
    def suspects(self) -> list[str]:
        """The trackers that differ from the majority, or all if no majority agrees."""
        return [node for node, found in self.hashes.items() if found != self.agreed]

    @property
    def remedy(self) -> str:
        if self.agreed is None:
            return (
                "No majority agrees at this entry. Pause the writers, start all trackers, and look "
                "again. If that stays so, stop all trackers, and keep the data of one with "
                "'p2p-cluster recover DIR'"
            )
        remove = " and ".join(quoted_command("remove-node", node) for node in self.suspects)
        return (
            f"Run {remove}, then add a tracker with an empty directory. Keep the old directory: it "
            f"may have writes that the others lack"
        )

    def __str__(self) -> str:
        listed = ", ".join(
            f"{node} has {found[:HASH_CHARS]}" for node, found in self.hashes.items()
        )
        return f"the state hashes differ at entry {self.index}: {listed}"


def divergences(reports: Sequence[NodeReport]) -> list[Divergence]:
    """Compare the state hashes of the trackers that have applied the same entry.

    Their releases do not matter: the cluster version defines the hash, and the log sets that
    version. The entries of clusters with different names have nothing in common.
    """
    groups: dict[tuple[str, int], list[NodeReport]] = {}
    for report in reports:
        if isinstance(applied := report.get("applied"), int) and report.state_hash:
            groups.setdefault((str(report.get("cluster")), applied), []).append(report)
    found = []
    for (_, index), group in groups.items():
        hashes = {report.node: str(report.state_hash) for report in group}
        if len({*hashes.values()}) > 1:
            voters = set[str]().union(*(_voters(report, reports) for report in group))
            votes = Counter(hashes[node] for node in voters & hashes.keys())
            agreed = next((one for one, count in votes.items() if 2 * count > len(voters)), None)
            found.append(Divergence(index, hashes, agreed))
    return found


def degraded(reports: Sequence[NodeReport]) -> dict[str, str]:
    """The nodes that are impaired or have diverged, with the reason; empty if there is none."""
    found = impaired(reports)
    for one in divergences(reports):
        for node in one.suspects:
            also = f"{found[node]}. It " if node in found else ""
            found[node] = f"{also}has diverged: {one}. {one.remedy}"
    return found


def impaired(reports: Sequence[NodeReport]) -> dict[str, str]:
    """The nodes that cannot do their work, with the reason; empty if there is none."""
    found, leader = {}, leader_of(reports)
    for report in reports:
        links = report.get("links")
        if report.linked_with:
            found[report.node] = (
                f"is connected to {', '.join(report.linked_with)}, but unreachable from here at "
                f"{report.place.endpoint} ({report.problem})"
            )
        elif report.condition != "serving":
            why = f" ({report.problem})" if report.problem else ""
            found[report.node] = f"is {report.condition}{why}"
        elif report.shut_out is not None:
            found[report.node] = f"is refused: {report.shut_out}"
        elif why := report.get("withdrawn"):
            found[report.node] = f"serves no clients: {why}"
        elif report.get("disk_full"):
            found[report.node] = "has a full disk: it accepts no writes and cannot lead"
        elif hangs_ms := report.get("disk_hangs_ms"):
            found[report.node] = f"has a disk that hangs: a sync has taken {hangs_ms / 1000:.0f} s"
        elif report.get("lacks_descriptors"):
            found[report.node] = "has no file descriptors: it accepts no writes and cannot lead"
        elif links is not None and leader not in (None, report.node, *links):
            found[report.node] = (
                f"has no connection to the leader {leader}; check the route to its Raft port"
            )
    return found


def lags(reports: Sequence[NodeReport]) -> dict[str, int | None]:
    """Return how many log entries each node is behind the leader, or None where that is unknown.

    For a node that answers, this counts the entries that it has not applied. For any other, it
    counts those that it has not acknowledged.
    """
    leader = leader_of(reports)
    leading = next((report for report in reports if report.node == leader), None)
    if leading is None:
        return {report.node: None for report in reports}
    commit, behind = leading.get("commit"), leading.get("behind") or {}
    found: dict[str, int | None] = {}
    for report in reports:
        applied = report.get("applied")
        if isinstance(commit, int) and isinstance(applied, int):
            found[report.node] = max(0, commit - applied)
        else:
            found[report.node] = behind.get(report.node)
    return found


def election_of(reports: Sequence[NodeReport]) -> dict[str, Any] | None:
    """The last election according to the leader: ``term``, ``leader``, ``reason``, ``ago_ms``. None
    if there is no leader."""
    leader = leader_of(reports)
    for report in reports:
        if report.node == leader:
            election = report.get("election")
            return dict(election) if isinstance(election, Mapping) else None
    return None


def changes_of(reports: Sequence[NodeReport]) -> dict[str, Any] | None:
    """Return the statistics of leader changes from the node that has seen most since its start, or
    None if no node has any. The keys are ``node``, ``total``, ``recent``, ``flapping`` and
    ``reasons``."""
    said = [
        {"node": report.node, **changes}
        for report in reports
        if isinstance(changes := report.get("leader_changes"), Mapping)
    ]
    return max(said, key=lambda changes: changes.get("total", 0), default=None)


def version_of(reports: Sequence[NodeReport]) -> int | None:
    """The highest cluster version that a node has applied; 1 for nodes of releases before 0.2.0.
    None if no node answers."""
    return max(
        (report.get("cluster_version") or OLDEST for report in reports if report.reachable),
        default=None,
    )


def last_backup_s(reports: Sequence[NodeReport]) -> int | None:
    """Return the Unix time of the cluster's last backup, by the clock of the machine that made it,
    or None if no backup is known."""
    newest = max(reports, key=lambda report: report.get("applied") or 0, default=None)
    return (newest.get("backup_made_s") or None) if newest is not None else None


def to_json(reports: Sequence[NodeReport]) -> dict[str, Any]:
    """The output of ``status --json``."""
    behind = lags(reports)
    return {
        "leader": leader_of(reports),
        "election": election_of(reports),
        "leader_changes": changes_of(reports),
        "cluster_version": version_of(reports),
        "last_backup_s": last_backup_s(reports),
        "degraded": degraded(reports),
        "nodes": [{**report.to_json(), "lag": behind[report.node]} for report in reports],
    }


class Event(Struct, frozen=True):
    """A change in a cluster's leader or in the state of one node, with a message for the user."""

    kind: str
    """The type of the event: ``leader_elected``, ``leader_lost``, ``node_lost``, ``node_back``,
    ``node_paused`` or ``node_silent``, ``node_added``, ``node_removed``."""
    node: str
    text: str


def changed_nodes(before: Sequence[NodeReport], after: Sequence[NodeReport]) -> list[Event]:
    """Return an event for each node that was added or removed between two rounds of reports."""
    was, now = {report.node for report in before}, {report.node for report in after}
    added = [Event("node_added", node, f"{node} was added") for node in sorted(now - was)]
    gone = [Event("node_removed", node, f"{node} was removed") for node in sorted(was - now)]
    return added + gone


def same_nodes(before: Sequence[NodeReport], after: Sequence[NodeReport]) -> list[NodeReport]:
    """Return the earlier report of each node in ``after``, so that both rounds can be compared. A
    new node gets its report from ``after``."""
    known = {report.node: report for report in before}
    return [known.get(report.node, report) for report in after]


def events(before: Sequence[NodeReport], after: Sequence[NodeReport]) -> list[Event]:
    """The events between two rounds of reports of the same nodes, in order."""
    found: list[Event] = []
    for old, new in zip(before, after, strict=True):
        found += _node_events(old, new)
    was, now = leader_of(before), leader_of(after)
    if now is not None and now != was:
        term = next(report.get("term") for report in after if report.node == now)
        found.append(Event("leader_elected", now, f"{now} leads (term {term})"))
    elif was is not None and now is None:
        why = f"{was} has lost its majority"
        if majority_runs(after):
            why = f"{was} no longer leads, and the running trackers hold an election"
        found.append(Event("leader_lost", was, f"no leader: {why}"))
    return found


def _node_events(old: NodeReport, new: NodeReport) -> list[Event]:
    node, was, now = new.node, old.condition, new.condition
    replaced = old.alive and new.alive and old.pid != new.pid
    found: list[Event] = []
    if replaced or (was != "down" and now == "down"):
        found.append(Event("node_lost", node, f"{node} is gone (pid {old.pid})"))
    if now == "serving" and (replaced or was != "serving"):
        found.append(Event("node_back", node, f"{node} is back (pid {new.pid})"))
    elif now == "paused" and was != "paused":
        found.append(Event("node_paused", node, f"{node} is paused (pid {new.pid})"))
    elif now == "silent" and was == "serving" and not replaced:
        found.append(Event("node_silent", node, f"{node} does not answer: {new.problem}"))
    return found
