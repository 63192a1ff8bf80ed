"""Runs each job through each interface at both sizes, each size on a cluster of its own."""

from __future__ import annotations

import json
import math
import os
import shlex
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import click

from bench.everyday import growth, inputs
from bench.everyday.growth import TIMES, Cost
from bench.everyday.jobs import JOBS
from bench.harness import measure
from bench.harness.homes import COMMAND, Homes
from bench.harness.meters import own_cpu_s
from bench.harness.waiting import wait_quiet
from tracker_raft.cluster.state import ProcessMark

HOST = "operator"
METER = Path(__file__).with_name("meter.py")


class Stage:
    """Three trackers, and this process as the peer that serves the inputs in ``top``."""

    def __init__(self, top: Path, factor: float, absent: dict[str, str]) -> None:
        """``absent`` gets the error of each call that fails."""
        self._top, self._factor, self._absent = top, factor, absent
        marks = map(ProcessMark.load, (top / "trackers").glob("*.pid"))
        self._trackers = [mark.pid for mark in marks if mark is not None]

    def trackers_s(self) -> float:
        return sum(map(own_cpu_s, self._trackers))

    def _others_s(self) -> float:
        return self.trackers_s() + time.process_time()

    def cost(self, job: str, interface: str) -> Cost:
        top, own = self._top, f"own-{os.urandom(4).hex()}"
        command = [sys.executable, "-m", "bench.everyday.caller", job, interface]
        command += [str(top), str(self._factor), own]
        if interface == "command":
            words = shlex.split(JOBS[job].command)
            command = [COMMAND, *(x.format(top=top, out=top / "out" / own, own=own) for x in words)]
        wait_quiet(self._others_s)
        before_s = self._others_s()
        run = subprocess.run(
            [sys.executable, METER, *command], cwd=measure.ROOT, capture_output=True, check=False
        )
        others_s = self._others_s() - before_s
        if run.returncode:
            self._absent[f"{job} through {interface}"] = " ".join(run.stderr.decode().split()[-40:])
            return Cost(math.nan, math.nan, math.nan)
        shutil.rmtree(top / "out", ignore_errors=True)
        return Cost(others_s=others_s, **json.loads(run.stdout))


@contextmanager
def cluster_in(top: Path) -> Iterator[None]:
    """Run three trackers during the block, as the default cluster of this process."""
    homes, data = Homes(top, {}), ("--data-dir", f"{top}/trackers")
    homes.run(HOST, "up", "3", "--detach", *data)
    try:
        with patch.dict(os.environ, homes.environment(HOST), clear=True):
            yield
    finally:
        homes.run(HOST, "down", *data)


def interfaces_of(job: str) -> list[str]:
    has = {"Python": True, "asyncio": JOBS[job].has_twin, "command": bool(JOBS[job].command)}
    return [interface for interface, is_there in has.items() if is_there]


def costs(
    calls: Sequence[tuple[str, str]], factor: float, runs: int, absent: dict[str, str]
) -> list[Cost]:
    """Return the median costs of ``calls``, each a job with an interface."""
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as folder,
        cluster_in(top := Path(folder)),
        inputs.published(top, factor),
    ):
        stage = Stage(top, factor, absent)
        rounds = [[stage.cost(*call) for call in calls] for _ in range(runs)]
    by_call = zip(*rounds, strict=True)
    return [Cost(*map(statistics.median, zip(*own, strict=True))) for own in by_call]


@click.command()
@click.option("--job", "chosen", multiple=True, type=click.Choice(tuple(JOBS)))
@click.option("--runs", default=1, type=click.IntRange(1, 3), help="Rounds of each call.")
@click.option(
    "--scale",
    default=1.0,
    type=click.FloatRange(0, 1, min_open=True),
    help="Multiply the sizes by this, for a quick look.",
)
@measure.common_options
def everyday(chosen: tuple[str, ...], runs: int, scale: float, as_json: bool, out: Path) -> None:
    """Each everyday call at a usual size and at ten times that, through each interface."""
    result = measure.Result("everyday", {"runs": runs, "scale": scale})
    calls = [(job, interface) for job in chosen or JOBS for interface in interfaces_of(job)]
    both = [costs(calls, factor, runs, result.absent) for factor in (scale, TIMES * scale)]
    lines = [*growth.HEAD]
    for (job, interface), usual, large in zip(calls, *both, strict=True):
        if f"{job} through {interface}" in result.absent:
            continue
        words, grows = JOBS[job].words, JOBS[job].grows
        lines.append(growth.line(words, interface, usual, large, grows=grows))
        marks = growth.too_fast(usual, large, grows=grows)
        figures = {"usual": usual._asdict(), "large": large._asdict(), "too_fast": marks}
        result.figures[f"{job} through {interface}"] = figures
    measure.finish(result, lines, as_json=as_json, out=out)
    if result.absent:
        raise click.ClickException("; ".join(f"{x}: {why}" for x, why in result.absent.items()))
