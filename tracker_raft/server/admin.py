"""Administration of one tracker: status, ping, members, leadership transfer, log and snapshots.

The tracker that receives such a request answers it itself; changes of members need the leader.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable
from dataclasses import asdict
from functools import partial
from typing import Any

from tracker_raft.config import NodeConfig
from tracker_raft.errors import Forbidden, P2PError, Unavailable, UnknownOperation, Unsupported
from tracker_raft.protocol.access import (
    Actor,
    Enroll,
    ObtainIdentity,
    ReadAuthority,
    RenewCertificate,
    SetIdentity,
)
from tracker_raft.protocol.audit import NOTE_ID_BYTES, NoteAction
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.founding import as_text
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.rollover import RotateAuthorities
from tracker_raft.protocol.trackers import (
    AddNode,
    Ping,
    ReadLog,
    ReadStats,
    RemoveNode,
    SnapshotPart,
    Status,
    TakeSnapshot,
    TransferLeadership,
)
from tracker_raft.raft.membership.configuration import fingerprint
from tracker_raft.raft.proposals.pending import (
    NOWHERE,
    Position,
    Reply,
    ReplyCallback,
    opened,
)
from tracker_raft.raft.replica import Replica
from tracker_raft.raft.transport.links import TcpLinks
from tracker_raft.server.backups import Backups
from tracker_raft.server.certificates import Asking, CertificateClient, Certificates
from tracker_raft.server.own_identity import OwnIdentity
from tracker_raft.support.system import descriptors
from tracker_raft.support.system import real_time as time
from tracker_raft.versions import NEWEST, OLDEST, SOFTWARE

log = logging.getLogger(__name__)

TRANSFER_TIMEOUTS = 4.0
"""A leadership transfer is abandoned after this many election time-outs."""
LEAVE_LOOK_S = 0.02
"""How often a leader that stops checks whether anybody is left to take over."""


class Admin:
    """Answers the administrative requests to one tracker."""

    def __init__(
        self,
        config: NodeConfig,
        boot: str,
        replica: Replica,
        links: TcpLinks,
        identity: OwnIdentity,
    ) -> None:
        self._identity = identity
        self._config = config
        self._boot = boot
        self._replica = replica
        self._links = links
        self._backups = Backups(config.data_dir, replica)
        self._certificates = Certificates(
            identity,
            replica,
            members=lambda: [row["node"] for row in self._members(None)],
            trackers=lambda: links.trackers,
        )
        self._started_s = time.monotonic()
        self.http = ""
        """The address of the HTTP port, or an empty string if there is none."""
        self.why_withdrawn: Callable[[], str] = str
        """A function that says why the tracker serves no clients, or returns an empty string."""
        self.stats: Callable[[Actor | None], Awaitable[bytes]] | None = None
        """A function that builds the JSON reply to ``stats`` for a caller. It is None until the
        tracker serves."""

    def request(
        self,
        operation: Operation,
        deadline_s: float,
        answer: ReplyCallback,
        asker: CertificateClient,
    ) -> None:
        """Run one request and call ``answer`` once, by ``deadline_s`` (loop time).

        Refusals may be raised instead. ``asker`` is the connection, which is charged for the
        resources held for it.
        """
        match operation:
            case Ping():
                answer({"ok": {}}, NOWHERE)
            case Status():
                hosts = asker.clear_hosts() if self._identity.protection.offered else ()
                answer({"ok": {**self.status(), "clear_clients": hosts}}, NOWHERE)
            case ReadStats():
                self._answer_stats(asker.actor, answer)
            case TakeSnapshot():
                self._backups.take(operation, deadline_s, answer, asker)
            case SnapshotPart():
                self._backups.part(operation, answer, asker)
            case ReadLog(limit):
                answer({"ok": self._replica.log_tail(limit)}, NOWHERE)
            case ReadAuthority() | Enroll() | RenewCertificate():
                self._certificates.request(operation, Asking(asker, deadline_s, answer))
            case SetIdentity(mode):
                audited = self._audited(operation.op, mode, deadline_s, asker, answer)
                self._identity.set_mode(mode, deadline_s, audited)
            case ObtainIdentity(line):
                self._identity.obtain(line, answer)
            case RotateAuthorities(mode):
                audited = self._audited(operation.op, mode, deadline_s, asker, answer)
                self._rotate(mode, deadline_s, asker, audited)
            case AddNode(node, birth, raft, endpoint):
                done = self._noted(operation, deadline_s, asker, answer)
                self._replica.add_member(node, birth, raft, endpoint, deadline_s, done)
            case RemoveNode(node):
                done = self._noted(operation, deadline_s, asker, answer)
                self._replica.remove_member(node, deadline_s, done)
            case TransferLeadership(to) if to == self._config.node and self._leads:
                answer({"ok": {"leader": to}}, NOWHERE)
            case TransferLeadership(to):

                def settled(leader: str | None, error: P2PError | None) -> None:
                    if error is None and to not in (
                        None,
                        leader,
                    ):  # an earlier transfer was running
                        error = Unavailable(f"leadership went to {leader}, not to {to}")
                    reply = {"ok": {"leader": leader}} if error is None else error.to_wire()
                    answer(reply, NOWHERE)

                self._replica.transfer_leadership(to, self._patience_s, settled)
            case _:
                raise UnknownOperation(f"operation {operation.op!r} is not known here")

    def _answer_stats(self, actor: Actor | None, answer: ReplyCallback) -> None:
        if self.stats is None:
            raise Unavailable("this tracker has just started; nothing was done")

        def made(task: asyncio.Future[bytes]) -> None:
            try:
                answer({"ok": {"json": task.result().decode()}}, NOWHERE)
            except asyncio.CancelledError:
                pass  # the tracker stops
            except Exception as error:  # noqa: BLE001 the boundary: the event loop calls this
                answer(self._replica.boundary.met("stats", error).to_wire(), NOWHERE)

        asyncio.ensure_future(self.stats(actor)).add_done_callback(made)

    def _noted(
        self,
        change: AddNode | RemoveNode,
        deadline_s: float,
        asker: CertificateClient,
        answer: ReplyCallback,
    ) -> Callable[[dict[str, Any] | None, P2PError | None], None]:
        """Return a callback that answers with the result of a change of members, and audits who
        asked if it succeeded."""

        def settled(reply: dict[str, Any] | None, error: P2PError | None) -> None:
            if error is None:
                self._note(change.op, change.node, deadline_s, asker)
            answer({"ok": reply} if error is None else error.to_wire(), NOWHERE)

        return settled

    def _note(self, action: str, detail: str, deadline_s: float, asker: CertificateClient) -> None:
        """Log who asked for a change that succeeded."""
        if asker.actor is None:
            return
        try:
            note = NoteAction(asker.actor, action, detail, os.urandom(NOTE_ID_BYTES))
            packed = pack_operation(0, 0, 0, note.to_wire())
            self._replica.submit(packed, deadline_s, lambda reply, at: None, own=True)
        except P2PError as refusal:
            log.warning("%s is not in the audit trail: %s", action, refusal)

    def _rotate(
        self, mode: str, deadline_s: float, asker: CertificateClient, answer: ReplyCallback
    ) -> None:
        authorities = self._identity.authorities
        if authorities is None:
            raise Unsupported("this cluster has no identity, so no authorities; nothing was done")

        rotate = partial(authorities.rotate, mode, deadline_s, answer)
        unless_revoked(self._replica, asker.actor, deadline_s, answer, rotate)

    def _audited(
        self,
        action: str,
        detail: str,
        deadline_s: float,
        asker: CertificateClient,
        answer: ReplyCallback,
    ) -> ReplyCallback:
        """Wrap ``answer`` so that a successful action is first recorded in the audit trail."""

        def settled(reply: Reply, at: Position) -> None:
            if "ok" in opened(reply):
                self._note(action, detail, deadline_s, asker)
            answer(reply, at)

        return settled

    @property
    def _leads(self) -> bool:
        return self._replica.leads

    @property
    def _patience_s(self) -> float:
        elections = self._replica.status().elections
        return TRANSFER_TIMEOUTS * (elections.election_timeout_s + elections.sync_s)

    def close(self) -> None:
        """Close the snapshots that are held for clients."""
        self._backups.close()

    async def leave(self) -> None:
        """Transfer leadership before this tracker stops, if it leads and others are connected."""
        left: asyncio.Future[None] = asyncio.get_running_loop().create_future()

        def done(leader: str | None, error: P2PError | None) -> None:
            if not left.done():
                left.set_result(None)

        if not self._leads or not self._links.connected:
            return
        try:
            self._replica.transfer_leadership(None, self._patience_s, done)
        except P2PError as error:
            log.info("leadership was not transferred: %s", error)
            return
        until_s = time.monotonic() + 2 * self._patience_s
        while not left.done() and self._links.connected and time.monotonic() < until_s:
            await asyncio.wait([left], timeout=LEAVE_LOOK_S)

    def _members(self, behind: dict[str, int] | None) -> list[dict[str, Any]]:
        links = self._links
        members = links.allowed.in_force.configuration.completed(links.identity).members
        return [
            {
                "node": member.node,
                "incarnation": member.incarnation,
                "votes": member.votes,
                "raft": member.raft,
                "endpoint": member.endpoint,
                "behind": None if behind is None else behind.get(member.node, 0),
            }
            for member in members
        ]

    def status(self) -> dict[str, Any]:
        """The reply to ``status``; ``docs/internals/protocol.md`` lists the fields."""
        config, replica, links = self._config, self._replica, self._links
        status = replica.status()
        elections, history = status.elections, replica.membership.history
        own = next(m for m in config.members if m.node == config.node)
        return {
            "node": config.node,
            "cluster": config.cluster,
            "cluster_version": replica.machine.version,
            "software": SOFTWARE,
            "supports": (OLDEST, NEWEST),
            "role": status.role,
            "leader": status.leader,
            "term": status.term,
            "commit": status.commit,
            "applied": status.applied,
            "state_hash": status.state_hash,
            "endpoint": str(config.client_advertised),
            "raft": str(own.raft),
            "http": self.http or None,
            "pid": os.getpid(),
            "boot": self._boot,
            "uptime_s": round(time.monotonic() - self._started_s, 3),
            "links": list(links.connected),
            "tls_links": list(links.secure),
            "refused": dict(links.refused),
            "failures": replica.boundary.counts,
            "alone_ms": _milliseconds(links.alone_s),
            "disk_full": status.disk_full,
            "disk_hangs_ms": round(status.disk_hangs_s * 1000),
            "lacks_descriptors": status.lacks_descriptors,
            "open_files_max": descriptors.limit(),
            "clients_max": config.limits.client_connections_max,
            **self._identity.status(),
            "snapshot": status.snapshot,
            "backup_made_s": replica.machine.settings.backup_made_s,
            "clock_ms": round(time.time() * 1000),
            "log_entries": status.log_entries,
            "journal_syncs": status.journal_syncs,
            "log_bytes": elections.log_bytes,
            "election_timeout_ms": round(elections.election_timeout_s * 1000),
            "election_timeout_set_ms": round(elections.election_timeout_set_s * 1000),
            "late_ms": round(elections.late_s * 1000),
            "sync_ms": round(elections.sync_s * 1000),
            "leader_changes": asdict(elections.changes),
            "election": elections.last_election(),
            "leader_silent_ms": _milliseconds(elections.leader_silent_s),
            "behind": elections.behind,
            # 'add-node' needs the storage id of a joining node; that of a member stays secret.
            "birth": links.me.storage_id if links.me.joining else fingerprint(links.me.storage_id),
            "joining": links.me.joining,
            "history": history.mark if history.firm else None,
            "founding": (founding := replica.machine.founding) and as_text(founding.id),
            "withdrawn": self.why_withdrawn() or None,
            "takes_name": config.takes_name and not history.firm,
            "votes": replica.membership.votes,
            "members": self._members(elections.behind),
            "members_index": replica.membership.index,
            "members_settled": replica.membership.is_settled,
            **replica.machine.counts(),
        }


def _milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else round(seconds * 1000)


def unless_revoked(
    replica: Replica,
    actor: Actor | None,
    deadline_s: float,
    answer: ReplyCallback,
    act: Callable[[], None],
) -> None:
    """Call ``act`` once this tracker has caught up, unless ``actor`` is revoked by then. This is
    for an operation whose log entry does not say who asked."""

    def current(error: P2PError | None) -> None:
        try:
            if error is not None:
                raise error
            if actor is not None and replica.machine.is_revoked(actor.key):
                raise Forbidden(f"the certificate of {actor.name} was revoked; nothing was done")
            act()
        except P2PError as refusal:
            answer(refusal.to_wire(), NOWHERE)

    replica.read(Level.LINEARIZABLE, 0, deadline_s, current)
