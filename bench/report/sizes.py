"""What many watches, tagged versions and files cost, beside fewer or our budget. On loopback."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE, STDOUT

from bench.everyday import inputs
from bench.everyday.command import METER, Stage, cluster_in
from bench.everyday.growth import TIMES
from bench.harness.homes import COMMAND
from bench.harness.measure import same_and_remove
from bench.report.edits import small_files
from bench.report.figure import Figure
from bench.report.transfers import Scale
from tracker_raft import TrackerClient

PEERS_BUDGET_MB = 300


def watches(folder: Path, scale: Scale) -> Iterator[Figure]:
    absent, factor = dict[str, str](), scale.of(inputs.WATCHES) / inputs.WATCHES
    with cluster_in(folder):
        stages = [Stage(folder, one, absent) for one in (TIMES * factor, factor)]
        rounds = [[x.cost("watches", "asyncio").cpu_s for x in stages] for _ in range(scale.rounds)]
    if absent:
        raise RuntimeError(*absent.values())
    count = scale.of(inputs.WATCHES)
    case = f"a client's CPU time for {TIMES * count:,} watches, each with one change"
    many, few = zip(*rounds, strict=True)
    yield Figure(case, f"ours with {count:,}", "s", many, few)


def tagged(folder: Path, scale: Scale) -> Iterator[Figure]:
    count, rounds = scale.of(100), []
    with cluster_in(folder), TrackerClient() as client:
        stage = Stage(folder, 1, {})
        for name in (f"round{number}" for number in range(scale.rounds)):
            costs = []
            for part in range(TIMES):
                before_s = stage.trackers_s()
                for number in range(part * count, (part + 1) * count):
                    new = client.publish(name, **inputs.content_of((name, number)), replace=True)
                    client.tag(new.file, f"build-{number}")
                costs.append(stage.trackers_s() - before_s)
            rounds.append((costs[-1], costs[0]))
    case = f"the trackers' CPU time for the last {count} of {TIMES * count:,} tagged versions"
    last, first = zip(*rounds, strict=True)
    yield Figure(case, f"the first {count}", "s", last, first)


def wide_memory(folder: Path, scale: Scale) -> Iterator[Figure]:
    count, source, copy = scale.of(200_000), folder / "source", folder / "copy"
    small_files(count).write(source)
    with (
        cluster_in(folder),
        subprocess.Popen(
            [COMMAND, "share", source], stdout=PIPE, stderr=STDOUT, text=True
        ) as share,
    ):
        try:
            if not any(line.startswith("serving") for line in share.stdout or ()):
                raise RuntimeError("the share has ended")
            get = sys.executable, str(METER), COMMAND, "get", source.name, "-o", str(copy)
            get_mb = json.loads(subprocess.check_output(get))["peak_mib"] * 2**20 / 1e6
            status = Path(f"/proc/{share.pid}/status").read_text()
            share_mb = int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6
        finally:
            share.terminate()
    same_and_remove(source, copy)
    case = f"peak memory of `share` and `get` together, for {count:,} files"
    note = f"{share_mb:.0f} and {get_mb:.0f} MB"
    yield Figure(case, "our budget", "MB", [share_mb + get_mb], [PEERS_BUDGET_MB], note)
