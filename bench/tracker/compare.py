"""``compare``: writes of this version beside another one, or with identity beside without.

A shared machine gets faster or slower by a third from one second to the next, so runs of seconds in
turn cannot show a difference of five percent. Here two clusters and all their clients are there all
the time, but only one cluster has work: for some tenths of a second, then the other. Two slices
that follow each other are a pair, and which cluster begins changes from pair to pair.

Both clusters are started anew several times, because each start has luck of its own. A tracker that
was once held up for long trusts its disk less for minutes, for example, and writes then cost more.
"""

from __future__ import annotations

import asyncio
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any

import click
import psutil

from bench.harness import clients, measure
from bench.harness.clients import Client, Place, Tally
from bench.harness.fleets import OurFleet
from bench.harness.measure import Sample
from bench.tracker.observers import observe
from bench.tracker.our_clients import our_publishes
from tracker_raft.cluster.launch import NODE_COMMAND
from tracker_raft.cluster.process import child_environment

THIS, OTHER, RATIO = "this", "other", "this / other"
SIZES = (1, 64, 256)
RATIOS = ("per_s", "p50_ms", "cpu_us")
SHOWN = (*RATIOS, "client_cores", "failed")
CONNECTED_S = 0.3
"""For those who watch a cluster to connect."""
WHERE = "import tracker_raft; print(tracker_raft.__file__)"


class Side:
    """One of the two clusters, and its clients."""

    def __init__(self, name: str, fleet: OurFleet, *, observed: bool = False) -> None:
        """``observed``: while it has work, others watch it."""
        self._watched = fleet.http_addresses if observed else []
        self.name = name
        self.fleet = fleet
        self._processes = [psutil.Process(fleet.pid(node)) for node in fleet.nodes]
        self._tally = Tally()
        self._clients: list[Client] = []

    def _cpu_s(self) -> float:
        used = [process.cpu_times() for process in self._processes]
        return float(sum(one.user + one.system for one in used))

    async def connect(self, count: int) -> None:
        """``count`` clients, spread over the trackers, the first of them at the leader."""
        leader, tls = self.fleet.wait_ready(), self.fleet.tls()
        nodes = sorted(self.fleet.nodes, key=lambda node: node != leader)
        found = [self.fleet.endpoint_of(node).rpartition(":") for node in nodes]
        places: list[Place] = [(host, int(port)) for host, _, port in found]
        made = await our_publishes(self._tally, places, count, tls=tls)
        self._clients = await clients.connected(made, tls)

    async def slice(self, seconds: float) -> dict[str, float]:
        watching = asyncio.create_task(observe(self._watched)) if self._watched else None
        if watching is not None:
            await asyncio.sleep(CONNECTED_S)
        try:
            return await clients.one_slice(self._tally, self._clients, seconds, self._cpu_s)
        finally:
            if watching is not None:
                watching.cancel()

    def disconnect(self) -> None:
        clients.stop(self._clients)


async def in_turn(
    sides: Sequence[Side], start: int, count: int, pairs: int, seconds: float
) -> list[Sample]:
    """The samples of ``pairs`` pairs of slices, with ``count`` clients at each cluster."""
    samples = []
    try:
        for side in sides:
            await side.connect(count)
        for number in range(pairs):
            for side in sides if number % 2 else sides[::-1]:
                values = await side.slice(seconds)
                samples.append(Sample(f"{side.name}, {count} clients", start, values))
    finally:
        for side in sides:
            side.disconnect()
    return samples


def command_of(checkout: Path) -> tuple[str, ...]:
    """What starts a tracker with the code of ``checkout``. ``-I``: neither this process's
    ``PYTHONPATH``, which has its own code, nor the working directory counts."""
    return str(checkout.absolute() / ".venv/bin/python"), "-I", "-m", "tracker_raft", "node"


def version(command: Sequence[str], checkout: Path) -> dict[str, Any]:
    """Which code a tracker started by ``command`` runs. Raises :class:`click.UsageError` if it is
    not that of ``checkout``."""
    python = command[: command.index("-m")]
    try:
        said = subprocess.run(
            [*python, "-c", WHERE], env=child_environment(), capture_output=True, text=True
        )
    except OSError as error:
        raise click.UsageError(f"{python[0]} does not run: {error.strerror}") from None
    if said.returncode:
        raise click.UsageError(f"{python[0]} has no tracker_raft: {said.stderr.strip()}")
    folder = Path(said.stdout.strip()).resolve().parent.parent
    if not folder.is_relative_to(checkout.resolve()):
        raise click.UsageError(f"{python[0]} runs the code in {folder}, expected {checkout}")
    return {"folder": str(folder), **measure.commit(folder)}


@click.command()
@click.option(
    "--against",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    metavar="CHECKOUT",
    help="The other cluster runs the code of this checkout, which has a .venv with it.",
)
@click.option(
    "--secure",
    is_flag=True,
    help="With identity: both clusters with --against, else only this one.",
)
@click.option(
    "--observed",
    is_flag=True,
    help="This cluster is scraped each second, and its live page is open in ten browsers. Use "
    "slices of a second or more.",
)
@click.option(
    "--clients",
    "sizes",
    default=SIZES,
    multiple=True,
    type=click.IntRange(1, 5000),
    help="May be given several times. Default: 1, 64 and 256.",
)
@click.option("--starts", default=10, show_default=True, type=click.IntRange(1))
@click.option("--pairs", default=12, show_default=True, type=click.IntRange(1), help="In each.")
@click.option("--seconds", default=0.2, show_default=True, help="For each slice.")
@measure.common_options
def compare(
    against: Path | None,
    secure: bool,
    observed: bool,
    sizes: tuple[int, ...],
    starts: int,
    pairs: int,
    seconds: float,
    as_json: bool,
    out: Path,
) -> None:
    """Writes of two versions, or with and without identity or observers, in short slices."""
    settings: dict[str, Any] = {"starts": starts, "pairs": pairs, "seconds": seconds}
    settings |= {"clients": list(sizes), "secure": secure, "observed": observed}
    result = measure.Result("compare", settings)
    command = NODE_COMMAND if against is None else command_of(against)
    settings[THIS] = version(NODE_COMMAND, measure.ROOT)
    settings[OTHER] = version(command, against or measure.ROOT)
    for start in range(1, starts + 1):
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            both = secure and against is not None
            fleets = {
                THIS: OurFleet(Path(folder, THIS), secure=secure),
                OTHER: OurFleet(Path(folder, OTHER), command=command, secure=both),
            }
            sides = [
                Side(name, stack.enter_context(fleet), observed=observed and name == THIS)
                for name, fleet in fleets.items()
            ]
            for count in sizes:
                samples = asyncio.run(in_turn(sides, start, count, pairs, seconds))
                result.samples += samples
                values = {key: median(ratios(samples, count, key)[0]) for key in RATIOS}
                measure.progress(Sample(f"{RATIO}, {count} clients", start, values))
    result.figures = figures(result, sizes)
    measure.finish(result, lines(result), as_json=as_json, out=out)


def ratios(samples: Sequence[Sample], count: int, column: str) -> list[list[float]]:
    """This cluster's figures through the other's, within each pair, for each start."""
    found: dict[int, tuple[list[float], list[float]]] = {}
    for name in (THIS, OTHER):
        for sample in samples:
            if sample.contender == f"{name}, {count} clients":
                both = found.setdefault(sample.round, ([], []))
                both[name == OTHER].append(sample.values[column])
    return [[a / b for a, b in zip(*both, strict=True)] for both in found.values()]


def figures(result: measure.Result, sizes: Sequence[int]) -> dict[str, Any]:
    """Medians of each cluster, and of the ratios."""
    found: dict[str, Any] = {}
    for count in sizes:
        for name in (f"{THIS}, {count} clients", f"{OTHER}, {count} clients"):
            found[name] = {column: measure.summary(result.values(name, column)) for column in SHOWN}
        found[f"{RATIO}, {count} clients"] = {
            column: measure.sure_median(ratios(result.samples, count, column)) for column in RATIOS
        }
    return found


def lines(result: measure.Result) -> list[str]:
    """The table a reader sees."""
    shown = []
    for name in (THIS, OTHER):
        code = result.settings[name]
        changed = ", changed" if code["dirty"] else ""
        shown.append(f"{name}: {code['folder']}, commit {code['id']}{changed}")
    shown.append(f"{'':26}" + "".join(f"{column:>22}" for column in SHOWN))
    for name, values in result.figures.items():
        cells = [
            f"{value['median']:.3f} ({value['low']:.3f}-{value['high']:.3f})"
            if "low" in value
            else f"{value['median']:.4g}"
            for value in values.values()
        ]
        shown.append(f"{name:26}" + "".join(f"{cell:>22}" for cell in cells))
    return shown
