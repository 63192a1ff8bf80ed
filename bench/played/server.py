"""One placed name on a played host: its fetch, and the switch of its server, which always succeeds.
:mod:`peer.fleet.agent.switching` chooses the steps."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from bench.played.loop import Repeat
from peer.fleet.agent.heartbeat import CALL_S, RETRY_S
from peer.fleet.agent.switches import _must_pause, _Pause
from peer.fleet.agent.switching import Name, Running, Step, needs_turn, steps_for
from peer.fleet.store.local.journal import Entry
from peer.limits import PeerLimits
from peer.transfer.announce.lease import CALL_DEADLINE_S
from peer.transfer.announce.trackers import SKIP_MAX, PeerFinder
from peer.transfer.download.peer_search import served_pause_s
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.results import Assignment, Turn, turn_of
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.copies import ready_mark
from tracker_raft.fleet.protocol.rollouts import ReportRunning, ReportSwitch
from tracker_raft.fleet.protocol.turns import TurnStep
from tracker_raft.identity.tickets import RENEW_S
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.swarm import Peers

if TYPE_CHECKING:
    from bench.played.host import Host

LOOK_S = PeerLimits().ask_interval_s
SHORT_FETCH_S = 0.05
RATE_BYTES_S = 10**7
COMMAND = "serve"


class Server:
    def __init__(self, host: Host, assignment: Assignment) -> None:
        self.assignment = assignment
        self.loop = Repeat(host.world.loop, self._step)
        self.fetch: tuple[FileRecord, float] | None = None
        """The version that the host fetches, and since when."""
        self._host, self._world = host, host.world
        self._entry: Entry | None = None
        self._pauses: dict[Step, _Pause] = {}
        self._is_switching, self._swarm_size = False, 0

    def ready(self) -> dict[bytes, int]:
        """Return the mark and the version of this name, if the server runs what is assigned."""
        name = self._observe()
        if name.wanted is None or self._is_switching or needs_turn(name):
            return {}
        if name.wanted.content not in self._host.lease.listed:
            return {}
        return {ready_mark(name.reference, name.wanted): name.wanted.version}

    def progress(self) -> tuple[AgentReport, ...]:
        if self.fetch is None or not self._world.holds_fetches:
            return ()
        record, since_s = self.fetch
        percent = int(100 * RATE_BYTES_S * (self._world.loop.now_s() - since_s) / record.size)
        rate = RATE_BYTES_S + self._world.draws.randrange(RATE_BYTES_S // 10)
        return (AgentReport(bytes(record.content), percent=min(percent, 99), rate_bytes_s=rate),)

    def _observe(self) -> Name:
        wanted, turn = self.assignment.record, self.assignment.turn
        good = self._entry and self._entry.good
        is_stored = wanted is not None and wanted.content in self._host.stored
        return Name(
            self.assignment.name,
            COMMAND,
            self._entry,
            good.content if good else None,
            is_placed=True,
            turn=replace(turn, asks=0) if turn.asks and not turn.may_ask else turn,
            wanted=wanted,
            is_stored=is_stored,
            is_prepared=is_stored,
            running=Running(self._runs),
        )

    @property
    def _runs(self) -> int:
        return self._entry.good.version if self._entry and self._entry.good else 0

    async def _step(self, now_s: float) -> float | None:
        name = self._observe()
        if name.wanted is not None and not name.is_stored:
            await self._fetch(name.wanted, now_s)
            return 0.0
        steps = steps_for(name)
        for step in steps:
            if not _must_pause(step, name, self._pauses, now_s):
                await self._run(step, name)
                self._pauses[step] = _Pause(name, self._world.loop.now_s() + RETRY_S)
                return 0.0
        return RETRY_S if steps else None

    async def _fetch(self, record: FileRecord, now_s: float) -> None:
        host, world, content = self._host, self._world, bytes(record.content)
        self.fetch, skip = (record, now_s), world.draws.randrange(SKIP_MAX)
        host.heartbeat.store_bytes += record.size
        host.copies.wake()
        await self._ask_for_peers(Peers(content, PeerFinder.PEERS_MAX, skip, True), Level.SESSION)
        if world.holds_fetches:
            await self._go_on(content, skip, now_s)
        else:
            await world.loop.sleep(SHORT_FETCH_S)
        await host.lease.join(content, complete=True)
        self.fetch = None
        host.keep(content)

    async def _go_on(self, content: bytes, skip: int, asked_s: float) -> None:
        """Play a long fetch among enough peers."""
        host, world, ticket_s = self._host, self._world, asked_s
        await host.lease.join(content, complete=False)
        host.heartbeat.show_progress()
        world.fetching += 1
        while world.holds_fetches:
            if (now_s := world.loop.now_s()) >= asked_s + served_pause_s(LOOK_S, self._swarm_size):
                asked_s, skip = now_s, skip + PeerFinder.PEERS_MAX
                if is_due := now_s >= ticket_s + RENEW_S:
                    ticket_s = now_s
                peers = Peers(content, PeerFinder.PEERS_MAX, skip, is_due)
                await self._ask_for_peers(peers, Level.LOCAL)
            await world.loop.sleep(LOOK_S)
        world.fetching -= 1

    async def _ask_for_peers(self, peers: Peers, level: Level) -> None:
        with suppress(P2PError):  # the download has other peers, or asks again
            found = await self._host.caller.call(peers, CALL_DEADLINE_S, level)
            self._swarm_size = found["total"]

    async def _run(self, step: Step, name: Name) -> None:
        host = self._host
        if step is Step.RELEASE:
            await self._tell(name.turn, TurnStep.DONE)
        elif step is Step.CORRECT:
            about = host.peer, host.heartbeat.run, name.reference, self._runs
            with suppress(P2PError):
                await host.caller.call(ReportRunning(*about, serial=next(host.serials)), CALL_S)
        elif step is Step.TAKE and name.wanted is not None:
            await self._take(name.wanted)
        else:
            raise RuntimeError(f"a played host cannot take the step {step.name}")

    async def _take(self, wanted: FileRecord) -> None:
        if (await self._tell(wanted, TurnStep.ASK)).granted:
            self._is_switching = True
            await self._world.loop.sleep(self._world.switch_s)
            self._entry = Entry(self.assignment.name, good=wanted, runs_good=True)
            await self._tell(wanted, TurnStep.DONE)
            self._is_switching = False
            self._host.copies.wake()

    async def _tell(self, about: FileRecord | Turn, step: TurnStep) -> Turn:
        host = self._host
        fields = host.peer, host.heartbeat.run, self.assignment.name, about.version, about.content
        report = ReportSwitch(*fields, step, serial=next(host.serials), runs=self._runs)
        try:
            return turn_of((await host.caller.call(report, CALL_S))["turn"])
        except P2PError:
            return Turn()
