"""A played host: the requests of an agent that runs a server, without its store and its peers."""

from __future__ import annotations

import itertools
import ssl
from ipaddress import IPv4Address

from bench.played import tally
from bench.played.caller import Caller
from bench.played.copies import CopyReports, Offer
from bench.played.loop import Repeat
from bench.played.presence import Heartbeat, SwarmLease
from bench.played.server import Server
from bench.played.tally import World
from peer.fleet.agent import assignments, dropped
from peer.fleet.agent.heartbeat import RETRY_S
from peer.transfer.announce import invited
from tracker_raft.client import invitations
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client import agent_client
from tracker_raft.fleet.client.results import AgentLease, Assignments
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.assignment_changes import KnownRows
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.retention import ReadDropped
from tracker_raft.protocol.swarm import Invitations
from tracker_raft.support.backoff import backoff_s

FIRST_SOURCE = IPv4Address("127.7.0.1")
PEER_PORT = 7100


class Host:
    """The host with this ``number``. ``context`` has its key, which ``peer`` must belong to."""

    def __init__(
        self, world: World, number: int, name: str, peer: str, context: ssl.SSLContext
    ) -> None:
        source = str(FIRST_SOURCE + number)
        self.world, self.peer, self.serials = world, peer, itertools.count(1)
        self.stored: set[bytes] = set()
        self.caller = caller = Caller(world, source, context)
        self.copies = CopyReports(world, caller, peer, self._offer)
        self.lease = SwarmLease(world, caller, peer, f"{source}:{PEER_PORT}", self.copies.wake)
        self._watch = Repeat(world.loop, self._await_assignments)
        self.heartbeat = Heartbeat(
            world, caller, peer, name, self._progress, self._watch.wake, self._granted
        )
        self._invited = Repeat(world.loop, self._await_invitations)
        self._dropped = Repeat(world.loop, self._ask_dropped)
        self._servers: dict[str, Server] = {}
        self._seen, self._is_paced, self._retries, self._looks = "", False, 0, 0
        self._known = KnownRows()
        self._found: Assignments | None = None
        self._drops: bytes | None = None

    def start(self) -> None:
        self.heartbeat.loop.wake()
        self._invited.wake(invited.SETTLE_S)

    def keep(self, content: bytes) -> None:
        """Record that a fetch has ended."""
        self.stored.add(content)
        self.copies.wake()
        self._looks = 2
        self._dropped.wake(self.world.draws.uniform(0, dropped.LOOK_S))

    def _granted(self, granted: AgentLease, asked_s: float) -> None:
        if granted.swarm_lease_s is not None:
            self.lease.renewed(granted.swarm_lease_s, asked_s)
        before, self._drops = self._drops, granted.drops
        if before != granted.drops and self.stored:
            self._dropped.wake(self.world.draws.uniform(0, dropped.LOOK_S))

    def _progress(self) -> tuple[AgentReport, ...]:
        return tuple(report for one in self._servers.values() for report in one.progress())

    def _offer(self) -> Offer:
        servers = self._servers.values()
        ready = {mark: version for one in servers for mark, version in one.ready().items()}
        return Offer(self.lease.listed, ready, any(one.fetch for one in servers))

    async def _await_assignments(self, now_s: float) -> float | None:
        if not self.heartbeat.is_heard:
            return None
        wait_s, before = assignments.poll_s(self._found), self._seen
        known, wait_ms = self._known, round(1000 * wait_s)
        poll = AwaitAssignments(self.peer, before, wait_ms, known.hashes, known.is_of(before))
        deadline_s = wait_s + self.world.config.deadline_s
        try:
            body = await self.caller.wait(poll, wait_s, deadline_s, agent_client.SILENCE_S)
        except NotFound:
            self.world.counts[tally.LEASES_LOST] += 1
            self._seen, self._found = "", None
            self.copies.seen(0)
            self.heartbeat.lost()
            return None
        except P2PError:
            return RETRY_S
        body = self._known.completed(body)
        self._known, found = KnownRows(body), agent_client._assignments(body)
        self.caller.pacing.note_fleet(body.get("fleet", 0))
        if found.run != self.heartbeat.run:  # the lease had ended, and a plain report opened it
            self._seen = ""
            self.heartbeat.lost()
            return None
        self._assigned(found)
        if found.revision == before:
            return max(0.0, now_s + assignments.GAP_S - self.world.loop.now_s())
        if any(one.turn.state is SwitchState.QUEUED for one in found.assignments):
            return 0.0
        return len(found.assignments) * assignments.GAP_PER_NAME_S

    def _assigned(self, found: Assignments) -> None:
        self._seen, self._found = found.revision, found
        self.copies.seen(found.copies_revision)
        for one in found.assignments:
            if (server := self._servers.get(one.name)) is None:
                server = self._servers[one.name] = Server(self, one)
            elif server.assignment == one:
                continue
            server.assignment = one
            server.loop.wake()
        is_paced = any(one.turn.paced for one in found.assignments)
        self.world.paced += is_paced - self._is_paced
        self._is_paced = is_paced

    async def _await_invitations(self, _now_s: float) -> float:
        wait_s = invitations.WAIT_S
        poll = Invitations(self.peer, round(1000 * wait_s))
        try:
            await self.caller.wait(
                poll, wait_s, wait_s + invitations.OUTAGE_S, invitations.SILENCE_S
            )
        except P2PError:
            self._retries += 1
            return backoff_s(self._retries - 1, invited.RETRY_MIN_S, invited.RETRY_MAX_S)
        self._retries = 0
        return 0.0

    async def _ask_dropped(self, _now_s: float) -> float:
        self._looks -= 1
        try:
            await self.caller.call(ReadDropped(tuple(self.stored)), is_background=True)
        except P2PError:
            return dropped.IDLE_S
        if self._looks > 0:
            return dropped.LOOK_S
        return dropped.IDLE_S if self._drops is None else dropped.UNMARKED_S
