"""``agents``: what a thousand hosts that keep what is placed on them cost the trackers.

Simulated agents in this process, each with a connection and real long polls, spread over three
trackers on loopback. One placement is for all of them.

* ``idle``: CPU of each tracker while nothing changes: long polls end and heartbeats come. Beside
  it: the same trackers with no agent.
* ``rollout``: a tag moves; the time from the call until the median and the last agent know it.
* ``fetching``: CPU while every agent reports its progress every two seconds.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, Self

import click

from bench.harness import fleets, measure
from bench.tracker.load import FRAME_BYTES_MAX
from tracker_raft.client import TrackerClient
from tracker_raft.config import PROTOCOL_VERSION, Address
from tracker_raft.protocol import wire
from tracker_raft.protocol.commands import (
    AgentReport,
    AwaitAssignments,
    OpenSession,
    Operation,
    ReportAgent,
)

NAME, TAG = "models/rolled", "stable"
WAIT_S = 30.0
LEASE_S = 60.0
REPORT_S = 2.0
"""Between two reports of an agent that fetches."""
GB = 10**9


class SimulatedAgent:
    """One agent: a heartbeat and a long poll on one connection."""

    def __init__(self, number: int, place: Address, phase: float) -> None:
        """``phase``: from 0 to 1; when in each interval it reports."""
        self.peer, self.phase = f"agent-{number}", phase
        self.knows_s: dict[int, float] = {}
        """When it learned of each version."""
        self._place = place
        self._waiting: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._ids = count(1)
        self._seqs = count(1)
        self._session = 0
        self._tasks: list[asyncio.Task[None]] = []
        self._report = ReportAgent(self.peer, f"host-{number}", lease_ms=round(LEASE_S * 1000))

    async def start(self) -> None:
        self._reader, self._writer = await asyncio.open_connection(*self._address())
        hello = {"id": 0, "op": "hello", "protocol": PROTOCOL_VERSION}
        self._writer.write(wire.encode(hello, FRAME_BYTES_MAX))
        self._tasks.append(asyncio.create_task(self._read()))
        self._session = (await self._ask(OpenSession()))["session"]
        await self.report()
        self._tasks += [asyncio.create_task(self._beat()), asyncio.create_task(self._follow())]

    def _address(self) -> tuple[str, int]:
        return self._place.host, self._place.port

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        self._writer.close()

    async def report(self, *reports: AgentReport) -> None:
        operation = ReportAgent(self.peer, self._report.host, "", 0, 0, 60_000, reports)
        seq = next(self._seqs)
        await self._ask(operation, session=self._session, seq=seq, low=seq)

    async def _beat(self) -> None:
        await asyncio.sleep(self.phase * LEASE_S / 3)
        while True:
            await self.report()
            await asyncio.sleep(LEASE_S / 3)

    async def _follow(self) -> None:
        revision = ""
        while True:
            wanted = AwaitAssignments(self.peer, revision, round(WAIT_S * 1000))
            reply = await self._ask(wanted, deadline_ms=round(2 * WAIT_S * 1000))
            revision = reply["revision"]
            for one in reply["assignments"]:
                self.knows_s.setdefault(one["file"]["version"], time.perf_counter())

    async def _ask(self, operation: Operation, **more: int) -> dict[str, Any]:
        number = next(self._ids)
        answer = self._waiting[number] = asyncio.get_running_loop().create_future()
        frame = wire.encode({"id": number, **operation.to_wire(), **more}, FRAME_BYTES_MAX)
        self._writer.write(frame)
        reply = await answer
        if "ok" not in reply:
            raise RuntimeError(f"{self.peer}: {operation.op} got {reply}")
        found: dict[str, Any] = reply["ok"]
        return found

    async def _read(self) -> None:
        decoder = wire.FrameDecoder(FRAME_BYTES_MAX)
        while data := await self._reader.read(1 << 16):
            for message in decoder.feed(data):
                if (waiting := self._waiting.pop(message.get("id", 0), None)) is not None:
                    waiting.set_result(message)


class Agents:
    """An asynchronous context manager: this many agents, connected."""

    def __init__(self, fleet: fleets.OurFleet, size: int) -> None:
        places = [Address.parse(endpoint) for endpoint in fleet.endpoints]
        self.all = [SimulatedAgent(n, places[n % len(places)], n / size) for n in range(size)]

    async def __aenter__(self) -> Self:
        for start in range(0, len(self.all), 100):  # trackers allow 256 connections without a hello
            await asyncio.gather(*(agent.start() for agent in self.all[start : start + 100]))
        return self

    async def __aexit__(self, *exc: object) -> None:
        for agent in self.all:
            agent.close()

    async def know(self, version: int) -> list[float]:
        """When each learned of ``version``, once all did."""
        # Polling is simpler than an event for "all of them".
        while not all(version in agent.knows_s for agent in self.all):  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        return [agent.knows_s[version] for agent in self.all]


async def _used(fleet: fleets.OurFleet, seconds: float) -> dict[str, float]:
    """CPU of the leader and of the busiest follower, in percent of a core."""
    leader, before, begun_s = fleet.wait_ready(), fleets.cpu_s(fleet), time.perf_counter()
    await asyncio.sleep(seconds)
    passed_s = time.perf_counter() - begun_s
    used = {node: 100 * (s - before[node]) / passed_s for node, s in fleets.cpu_s(fleet).items()}
    return {"leader_percent": used.pop(leader), "follower_percent": max(used.values())}


async def _rollout(client: TrackerClient, agents: Agents, version: int) -> dict[str, float]:
    """ms until they know that the tag has moved to ``version``."""
    begun_s = time.perf_counter()
    await asyncio.to_thread(client.tag, NAME, TAG, version)
    tagged_s = time.perf_counter()
    known = sorted(1000 * (at_s - begun_s) for at_s in await agents.know(version))
    return {
        "tag_ms": 1000 * (tagged_s - begun_s),
        "p50_ms": measure.percentile(known, 50),
        "last_ms": known[-1],
    }


async def _fetching(fleet: fleets.OurFleet, agents: Agents, seconds: float) -> dict[str, float]:
    """CPU while all of them report."""
    until_s = time.perf_counter() + seconds

    async def fetch(agent: SimulatedAgent) -> None:
        await asyncio.sleep(agent.phase * REPORT_S)
        while (left_s := until_s - time.perf_counter()) > 0:
            percent = round(100 * (1 - left_s / seconds))
            await agent.report(AgentReport(bytes(32), "fetching", max(0, percent), GB))
            await asyncio.sleep(REPORT_S)

    fetching = [asyncio.create_task(fetch(agent)) for agent in agents.all]
    used = await _used(fleet, seconds)
    await asyncio.gather(*fetching)
    return used


async def _measure(
    fleet: fleets.OurFleet, size: int, runs: int, seconds: float
) -> list[measure.Sample]:
    samples = []

    def add(name: str, run: int, values: dict[str, float]) -> None:
        samples.append(measure.Sample(name, run, values))
        measure.progress(samples[-1])

    with TrackerClient(fleet.endpoints) as client:
        publish = partial(client.publish, NAME, size=GB, manifest_bytes=100, piece_bytes=1 << 20)
        for version in range(1, runs + 2):
            publish(content=bytes([version]) * 32, replace=True)
        client.tag(NAME, TAG, 1)
        client.place(f"{NAME}@{TAG}")
        add("without agents", 1, await _used(fleet, seconds))
        async with Agents(fleet, size) as agents:
            await agents.know(1)
            for run in range(1, runs + 1):
                add("rollout", run, await _rollout(client, agents, run + 1))
                await asyncio.sleep(1)
            add("idle", 1, await _used(fleet, seconds))
            add("fetching", 1, await _fetching(fleet, agents, seconds))
    return samples


@click.command()
@click.option("--agents", "size", default=1000, show_default=True, type=click.IntRange(1, 9000))
@click.option("--runs", default=5, show_default=True, type=click.IntRange(1, 15), help="Rollouts.")
@click.option("--seconds", default=60.0, show_default=True, help="For which CPU is counted.")
@measure.common_options
def agents(size: int, runs: int, seconds: float, as_json: bool, out: Path) -> None:
    """A thousand agents: a rollout, and what they cost while idle."""
    result = measure.Result("agents", {"agents": size, "runs": runs, "seconds": seconds})
    with tempfile.TemporaryDirectory() as folder, fleets.OurFleet(Path(folder)) as fleet:
        fleet.wait_ready()
        result.samples = asyncio.run(_measure(fleet, size, runs, seconds))
    measure.finish(result, measure.medians(result), as_json=as_json, out=out)
