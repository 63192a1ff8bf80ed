"""``rollout``: a tag moves, and many agents fetch what it means now.

Each agent is a process with a store, as on a host of its own. All share this machine.

* ``tiny``: the new version is a file of a few bytes, so this is what a rollout takes by itself.
* ``tenth``: every tenth piece of a file is new. ``moved`` is what all peers sent, relative to those
  pieces times the agents: 1 means that nothing else was sent.
* ``idle``: CPU and memory of an agent while nothing changes.
"""

from __future__ import annotations

import os
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import click

from bench.harness import measure
from bench.harness.children import End
from bench.harness.fleets import OurFleet
from bench.harness.memory import TMPFS
from peer import Peer
from tracker_raft.fleet.protocol.placements import RolloutState

TAG = "stable"
TINY, TENTH = "models/tiny", "models/tenth"
PIECE_BYTES = 512 * 1024
"""Of files up to 2 GiB."""
NEW_EVERY = 10
POLL_S = 0.01
LIMIT_S = 300.0


class Release:
    """Publishes versions of a file that all agents should have, and waits for them."""

    def __init__(self, name: str, folder: Path, giver: Peer, agents: list[End]) -> None:
        self._name, self._folder, self._giver, self._agents = name, folder, giver, agents
        self._version = 0

    def run(self, data: bytes) -> dict[str, float]:
        """ms from the moment at which the tag moves until half of the agents have ``data``, and
        all; and the bytes that all peers sent for it."""
        self._version += 1
        path = self._folder / f"{self._name.rpartition('/')[2]}-{self._version}"
        path.write_bytes(data)
        self._giver.share(path, self._name, replace=True)
        sent, begun_s = self._sent(), time.perf_counter()
        self._giver.client.tag(self._name, TAG, self._version)
        if self._version == 1:
            self._giver.client.place(f"{self._name}@{TAG}")
        have_ms = [1000 * (at_s - begun_s) for at_s in self._wait(begun_s + LIMIT_S)]
        return {
            "p50_ms": measure.percentile(have_ms, 50),
            "last_ms": have_ms[-1],
            "sent": self._sent() - sent,
        }

    def _wait(self, until_s: float) -> list[float]:
        """When each agent had the present version, in order. Raises TimeoutError."""
        have: dict[str, float] = {}
        while len(have) < len(self._agents):
            time.sleep(POLL_S)
            now = self._giver.client.rollout(f"{self._name}@{TAG}")
            if now.file is not None and now.file.version == self._version:
                for host in now.hosts:
                    if host.state is RolloutState.HAS:
                        have.setdefault(host.peer, time.perf_counter())
            if time.perf_counter() > until_s:
                raise TimeoutError(f"{len(have)} of {len(self._agents)} have it: {now}")
        return [*have.values()]

    def _sent(self) -> int:
        for agent in self._agents:
            agent.tell("sent")
        return self._giver.bytes_served + sum(agent.hear()["sent"] for agent in self._agents)


def idle(agents: list[End], seconds: float) -> dict[str, float]:
    """Of one agent."""
    before_s, begun_s = sum(agent.cpu_s() for agent in agents), time.perf_counter()
    time.sleep(seconds)
    used_s = sum(agent.cpu_s() for agent in agents) - before_s
    passed_s = (time.perf_counter() - begun_s) * len(agents)
    own_mib = sum(agent.memory_mib()["own"] for agent in agents)
    return {"cpu_percent": 100 * used_s / passed_s, "own_mib": own_mib / len(agents)}


def with_new_pieces(data: bytes) -> bytes:
    """``data`` with every tenth piece new."""
    changed = bytearray(data)
    for start in range(0, len(data), NEW_EVERY * PIECE_BYTES):
        changed[start : start + PIECE_BYTES] = os.urandom(PIECE_BYTES)
    return bytes(changed)


@click.command()
@click.option("--agents", "count", default=50, show_default=True, type=click.IntRange(1, 200))
@click.option(
    "--pieces", default=20, show_default=True, type=click.IntRange(10), help="Of 512 KiB each."
)
@click.option("--runs", default=5, show_default=True, type=click.IntRange(1, 15))
@click.option("--seconds", default=30.0, show_default=True, help="For which idle CPU is counted.")
@click.option("--dir", "base", type=Path, metavar="DIR", help="Where the stores lie.")
@measure.common_options
def rollout(
    count: int,
    pieces: int,
    runs: int,
    seconds: float,
    base: Path | None,
    as_json: bool,
    out: Path,
) -> None:
    """Many agents get a new version: how long it takes, and what is sent."""
    pieces -= pieces % NEW_EVERY
    settings = {"agents": count, "pieces": pieces, "runs": runs, "seconds": seconds}
    result = measure.Result("rollout", settings)
    data = os.urandom(pieces * PIECE_BYTES)
    if base is None and TMPFS.is_dir():
        base = TMPFS  # else the trackers wait for the disk, which all stores share
    with ExitStack() as stack:
        folders = (
            stack.enter_context(tempfile.TemporaryDirectory(dir=one)) for one in (None, base)
        )
        own, folder = map(Path, folders)
        trackers = stack.enter_context(OurFleet(own)).endpoints
        giver = stack.enter_context(Peer(trackers, identity="none", agent=False))
        stores = [str(folder / f"store-{number}") for number in range(count)]
        agents = [stack.enter_context(End("agent", one, ",".join(trackers))) for one in stores]
        tiny, tenth = (Release(one, folder, giver, agents) for one in (TINY, TENTH))

        def release_tiny() -> dict[str, float]:
            return tiny.run(os.urandom(8))

        def release_tenth() -> dict[str, float]:
            nonlocal data
            data = with_new_pieces(data)
            values = tenth.run(data)
            return {**values, "moved": values["sent"] / (len(data) / NEW_EVERY * count)}

        release_tiny()
        result.samples.append(measure.Sample("all new", 1, tenth.run(data)))
        result.samples += measure.alternate(
            runs, {"tiny": release_tiny, "tenth": release_tenth}, measure.progress
        )
        result.samples.append(measure.Sample("idle", 1, idle(agents, seconds)))
    measure.finish(result, measure.medians(result), as_json=as_json, out=out)
