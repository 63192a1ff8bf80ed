"""The leases of a played host: its heartbeat (:mod:`peer.fleet.agent.heartbeat`), and its place in
swarms (:mod:`peer.transfer.announce.lease`)."""

from __future__ import annotations

from collections.abc import Callable

from bench.played import tally
from bench.played.caller import Caller
from bench.played.loop import Repeat
from bench.played.tally import World
from peer.fleet.agent import heartbeat
from peer.fleet.agent.signers import SIGNERS_LABEL
from peer.transfer.announce import lease
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client.results import AgentLease
from tracker_raft.fleet.protocol.agents import AgentReport, ReportAgent
from tracker_raft.fleet.protocol.copies import RegisterAgent
from tracker_raft.protocol.swarm import JoinMany, Renew

LABELS = f"{SIGNERS_LABEL}=first"


class Heartbeat:
    """``progress`` returns the reports for the next heartbeat. ``on_heard`` is called each time
    that the host becomes registered, and ``on_reply`` with each reply and its request's time."""

    def __init__(
        self,
        world: World,
        caller: Caller,
        peer: str,
        host: str,
        progress: Callable[[], tuple[AgentReport, ...]],
        on_heard: Callable[[], None],
        on_reply: Callable[[AgentLease, float], None],
    ) -> None:
        self.run, self.is_heard, self.store_bytes = heartbeat.new_run(), False, 0
        self.loop = Repeat(world.loop, self._step)
        self._world, self._caller, self._peer, self._host = world, caller, peer, host
        self._progress, self._on_heard, self._on_reply = progress, on_heard, on_reply
        self._is_lost = False
        self._until_s = self._took_s = self._sent_s = self._progress_s = 0.0

    def show_progress(self) -> None:
        self.loop.wake(self._news_s)

    def lost(self) -> None:
        self.is_heard, self._until_s, self._is_lost = False, 0.0, True
        self.loop.wake(heartbeat.FAILURE_S)

    @property
    def _news_s(self) -> float:
        return max(heartbeat.NEWS_S, heartbeat.NEWS_CALLS * self._took_s, self._progress_s)

    async def _step(self, now_s: float) -> float:
        world, reports, self._is_lost = self._world, self._progress(), False
        lease_ms = round(1000 * heartbeat.LEASE_S)
        fields = self._peer, self._host, LABELS, self.store_bytes, 0, lease_ms, reports
        is_sure = now_s + 2 * heartbeat.CALL_S < self._until_s
        operation = ReportAgent(*fields) if is_sure else RegisterAgent(*fields, run=self.run)
        try:
            body = await self._caller.call(operation, heartbeat.CALL_S, is_background=True)
        except P2PError:
            return heartbeat.RETRY_S
        if self._is_lost:  # while this report was on its way
            return heartbeat.FAILURE_S
        world.registered += not self._sent_s
        world.confirmed += self._sent_s < world.fault_at_s <= now_s
        self._sent_s, self._until_s = now_s, now_s + heartbeat.LEASE_S
        self._took_s = world.loop.now_s() - now_s
        self._on_reply(granted := AgentLease.of(body), now_s)
        self._progress_s = granted.progress_s
        if not self.is_heard:
            self.is_heard = True
            self._on_heard()
        usual_s = heartbeat.LEASE_S / heartbeat.REPORTS_PER_LEASE
        return min(usual_s, self._news_s - self._took_s) if reports else usual_s


class SwarmLease:
    """``on_change`` is called when :attr:`listed` has changed."""

    def __init__(
        self, world: World, caller: Caller, peer: str, address: str, on_change: Callable[[], None]
    ) -> None:
        self.listed: set[bytes] = set()
        """The complete contents whose swarms list this host."""
        self._world, self._caller, self._peer, self._address = world, caller, peer, address
        self._on_change, self._loop = on_change, Repeat(world.loop, self._step)
        self._contents: dict[bytes, bool] = {}
        self._unlisted: dict[bytes, None] = {}
        self._covered_until_s = 0.0

    def renewed(self, left_s: float, asked_s: float) -> None:
        """Record that a heartbeat has renewed this lease."""
        granted_s = max(left_s, lease.GRANTED_S_MIN)
        self._covered_until_s = asked_s + lease.covered_s(granted_s, lease.LEASE_S)

    async def join(self, content: bytes, *, complete: bool) -> None:
        """Join a swarm now, or later if the trackers do not answer."""
        self._contents[content], self._unlisted[content] = complete, None
        try:
            await self._join([content], complete, is_background=False)
        except P2PError:
            self._loop.wake(lease.RETRY_S)
        self._loop.wake(lease.LEASE_S / lease.RENEWALS_PER_LEASE)

    async def _join(self, contents: list[bytes], complete: bool, *, is_background: bool) -> None:
        continues = len(self._contents) > len(self._unlisted) or bool(self.listed)
        lease_ms = round(1000 * lease.LEASE_S)
        join = JoinMany(
            self._peer, self._address, tuple(contents), complete, "", lease_ms, continues
        )
        try:
            await self._caller.call(join, is_background=is_background)
        except NotFound:
            self._lose_all()
            raise
        for content in contents:
            if self._contents[content] is complete:
                self._unlisted.pop(content, None)
        if complete:
            self.listed.update(contents)
            self._on_change()

    def _lose_all(self) -> None:
        self._world.counts[tally.LEASES_LOST] += 1
        self._covered_until_s = 0.0
        self._unlisted, self.listed = dict.fromkeys(self._contents), set()
        self._on_change()

    async def _step(self, now_s: float) -> float:
        if not self._unlisted and now_s < self._covered_until_s:
            return self._covered_until_s - now_s
        try:
            if self._unlisted:
                complete = self._contents[next(iter(self._unlisted))]
                due = [one for one in self._unlisted if self._contents[one] is complete]
                await self._join(due[: lease.JOINS_MAX], complete, is_background=True)
            else:
                await self._renew()
        except P2PError:
            return lease.RETRY_S
        return 0.0 if self._unlisted else lease.LEASE_S / lease.RENEWALS_PER_LEASE

    async def _renew(self) -> None:
        try:
            await self._caller.call(Renew(self._peer), lease.CALL_DEADLINE_S, is_background=True)
        except NotFound:
            self._lose_all()
            raise
