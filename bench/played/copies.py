"""Reports a played host's copies and ready names, as :mod:`peer.fleet.agent.copy_reports` does."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Set
from typing import NamedTuple

from bench.played import tally
from bench.played.caller import Caller
from bench.played.loop import Repeat
from bench.played.tally import World
from peer.fleet.agent.copy_reports import GAP_S, GATHER_S
from peer.fleet.agent.heartbeat import CALL_S, RETRY_S
from peer.fleet.agent.reports import to_report
from tracker_raft.errors import Conflict, P2PError
from tracker_raft.fleet.protocol.copies import ReadHeldCopies, ReportCopies

ROOM_BYTES = 10**12


class Offer(NamedTuple):
    held: Set[bytes]
    ready: Mapping[bytes, int]
    """The version for the mark of each ready name."""
    expects_more: bool


class CopyReports:
    def __init__(self, world: World, caller: Caller, peer: str, offer: Callable[[], Offer]) -> None:
        self._world, self._caller, self._peer, self._offer = world, caller, peer, offer
        self._loop = Repeat(world.loop, self._step)
        self._seen = self._handled = 0
        self._revision: int | None = None
        self._counted: set[bytes] = set()
        self._said: bytes | None = None
        self._ever_ready: set[bytes] = set()
        self._send_at_s = 0.0

    def wake(self) -> None:
        self._loop.wake(GAP_S)

    def seen(self, revision: int) -> None:
        """Record the revision of the copies that came with the assignments."""
        before, self._seen = self._seen, revision
        if revision != self._revision or not before:
            self.wake()

    async def _step(self, now_s: float) -> float | None:
        if not (seen := self._seen):
            return None
        if seen not in (self._handled, self._revision):
            self._revision = None
        self._handled = seen
        try:
            revision = await self._read() if self._revision is None else self._revision
            return await self._report(revision, now_s)
        except Conflict:
            return GAP_S
        except P2PError:
            return RETRY_S

    async def _read(self) -> int:
        body = await self._caller.call(ReadHeldCopies(self._peer), CALL_S)
        before, self._counted = self._counted, {one["content"] for one in body["copies"]}
        self._world.counts[tally.COPIES_LOST] += len(before - self._counted)
        revision: int = body["revision"]
        self._revision, self._said = revision, None
        return revision

    async def _report(self, revision: int, now_s: float) -> float | None:
        offer = self._offer()
        added, lost = to_report(self._counted, offer.held, ())
        ready = b"".join(sorted(offer.ready))
        if ready == self._said and not (added or lost):
            self._send_at_s = 0.0
            return None
        if offer.expects_more and self._said is not None and not lost:
            self._send_at_s = self._send_at_s or now_s + GATHER_S
            if now_s < self._send_at_s:
                return self._send_at_s - now_s
        self._send_at_s, self._revision = 0.0, None
        report = ReportCopies(self._peer, revision, (*added,), (*lost,), ROOM_BYTES, ready, True)
        self._revision = (await self._caller.call(report, CALL_S))["revision"]
        self._said, self._counted = ready, self._counted.union(added).difference(lost)
        self._world.counts[tally.COPIES_LOST] += len(lost)
        for mark in offer.ready.keys() - self._ever_ready:
            self._world.ready[offer.ready[mark]] += 1
        self._ever_ready.update(offer.ready)
        return None
