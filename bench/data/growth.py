"""``growth``: what ten times the contents or placements cost, in CPU time.

Each size has three trackers and one agent of its own. All contents are kept as ``push`` does.

* ``get``, ``push``: one such command for a small file, with what it costs agent and trackers.
* ``gc``: ``store gc`` evicts all contents, without the cost of the command on an empty store.
* ``placing``: all names are placed and become ready, for agent and trackers.
* ``idle``: the agent while nothing changes.
"""

from __future__ import annotations

import os
import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import click

from bench.data.rollout import idle
from bench.harness import fleets, measure
from bench.harness.children import End
from bench.harness.memory import TMPFS
from bench.harness.waiting import wait_quiet, wait_until
from peer import Peer
from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.store.store import ContentStore
from tracker_raft.client.tracker_client import TrackerClient

FACTOR = 10
GOALS = {"gc": 12, "get": 2, "push": 2, "placing": 12}
"""The most that the larger size may cost, relative to the smaller one."""
FILE_BYTES = 2_000
LIMIT_S = 600.0

_wait = partial(wait_until, poll_s=0.25, limit_s=LIMIT_S)
"""It asks seldom, because the CPU time of the trackers counts."""


class Site:
    """Trackers, and a store for one agent."""

    def __init__(self, folder: Path, fleet: fleets.OurFleet, peer: Peer) -> None:
        self.folder, self.peer, self.store = folder, peer, folder / "store"
        self.client: TrackerClient = peer.client
        self._fleet = fleet
        self._files = 0

    def new_file(self) -> Path:
        self._files += 1
        path = self.folder / f"file-{self._files}"
        path.write_bytes(os.urandom(FILE_BYTES))
        return path

    def stock(self, count: int) -> list[str]:
        """Publish so many contents and put them into the store. Returns their names."""
        store, names = ContentStore(self.store), list[str]()
        for _ in range(count):
            path = self.new_file()
            manifest = scan(path).manifest
            content = content_id(encoded := manifest.encode())
            store.room_for(content, manifest)
            path.rename(store.incoming(content))
            store.adopt(content, path.name)
            self.client.publish(
                path.name,
                content=content,
                size=manifest.size,
                manifest_bytes=len(encoded),
                piece_bytes=manifest.piece_bytes,
            )
            names.append(path.name)
        store.sync()
        return names

    def shared(self) -> str:
        """The name of a new content that the agent lacks."""
        path = self.new_file()
        self.peer.share(path, path.name)
        return path.name

    def agent(self) -> End:
        return End("agent", str(self.store), ",".join(self._fleet.endpoints))

    def command(self, *words: object) -> None:
        trackers = ",".join(self._fleet.endpoints)
        options = "--trackers", trackers, "--identity", "none"
        subprocess.run(
            [sys.executable, "-m", "peer", *map(str, words), *options],
            env={**os.environ, "P2P_AGENT": f"{self.store}.socket"},
            stdout=subprocess.DEVNULL,
            timeout=LIMIT_S,
            check=True,
        )

    def cost(
        self, agent: End | None, work: Callable[[], object], runs: int = 1
    ) -> dict[str, float]:
        """CPU time of one run of ``work``, by who spends it."""
        before = self._cpu_s(agent)
        for _ in range(runs):
            work()
        self.settle(agent)
        used = {key: 1000 * (now - before[key]) / runs for key, now in self._cpu_s(agent).items()}
        return {"cpu_ms": sum(used.values()), **used}

    def settle(self, agent: End | None) -> None:
        """Wait for the work that follows a command, such as reports."""
        wait_quiet(lambda: sum(self._cpu_s(agent).values()))

    def _cpu_s(self, agent: End | None) -> dict[str, float]:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        return {
            "command_ms": commands.ru_utime + commands.ru_stime,
            "agent_ms": 0.0 if agent is None else agent.cpu_s(),
            "trackers_ms": sum(fleets.cpu_s(self._fleet).values()),
        }


@contextmanager
def new_site() -> Iterator[Site]:
    with (
        tempfile.TemporaryDirectory(dir=TMPFS if TMPFS.is_dir() else None) as folder,
        fleets.OurFleet(Path(folder, "trackers")) as fleet,
        Peer(fleet.endpoints, identity="none", agent=False) as peer,
    ):
        yield Site(Path(folder), fleet, peer)


def with_contents(count: int, runs: int, seconds: float) -> dict[str, dict[str, float]]:
    with new_site() as site:
        names, client = site.stock(count), site.client
        with site.agent() as agent:
            _wait(lambda: any(client.agents()), "the agent reports")
            for name in names:
                client.keep(name, or_fewer=True)
            _wait(lambda: not any(client.missing_copies()), "all copies count")
            wanted = [site.shared() for _ in range(runs)]

            def get() -> None:
                site.command("get", wanted.pop(), "-o", site.folder / f"got-{len(wanted)}")

            def push() -> None:
                names.append((path := site.new_file()).name)
                site.command("push", path, "--copies", 1)

            site.settle(agent)
            found = {"get": site.cost(agent, get, runs), "push": site.cost(agent, push, runs)}
            found["idle"] = idle([agent], seconds) | {"peak_mib": agent.memory_mib()["peak"]}
        for name in names:
            client.keep(name, 0)

        def gc() -> None:
            site.command("store", "gc", "--limit", "1", "--store", site.store)

        full, empty = site.cost(None, gc), site.cost(None, gc)
        return found | {"gc": {key: full[key] - empty[key] for key in full}}


def with_placements(count: int) -> dict[str, dict[str, float]]:
    with new_site() as site, site.agent() as agent:
        names, client = [site.shared() for _ in range(count)], site.client
        _wait(lambda: any(client.agents()), "the agent reports")

        def is_ready(name: str) -> bool:
            return client.rollout(name).is_complete

        def place() -> None:
            for name in names:
                client.place(name)
            for name in names:
                _wait(partial(is_ready, name), f"{name} is ready")

        return {"placing": site.cost(agent, place)}


@click.command()
@click.option("--contents", default=200, show_default=True, type=click.IntRange(1, 1_900))
@click.option("--placements", default=20, show_default=True, type=click.IntRange(1, 50))
@click.option("--runs", default=5, show_default=True, type=click.IntRange(1, 100))
@click.option("--seconds", default=60.0, show_default=True, help="For which idle CPU is counted.")
@measure.common_options
def growth(
    contents: int, placements: int, runs: int, seconds: float, as_json: bool, out: Path
) -> None:
    """What ten times the contents or placements cost an agent and the trackers."""
    settings = {"contents": contents, "placements": placements, "runs": runs, "seconds": seconds}
    result = measure.Result("growth", settings)
    sizes = list[dict[str, dict[str, float]]]()
    for times in 1, FACTOR:
        stored, placed = times * contents, times * placements
        sizes.append(with_contents(stored, runs, seconds) | with_placements(placed))
        for name, values in sizes[-1].items():
            label = f"{name} {placed if name == 'placing' else stored}"
            result.samples.append(measure.Sample(label, 1, values))
            measure.progress(result.samples[-1])
    for name, goal in GOALS.items():
        few, many = (one[name] for one in sizes)
        ratio = {"ratio": many["cpu_ms"] / max(few["cpu_ms"], 1.0), "goal": float(goal)}
        if few["agent_ms"]:
            ratio["agent_ratio"] = many["agent_ms"] / few["agent_ms"]
        result.samples.append(measure.Sample(name, 1, ratio))
    measure.finish(result, measure.medians(result), as_json=as_json, out=out)
