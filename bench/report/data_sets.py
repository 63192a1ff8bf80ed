"""A job adds a partition to a data set that only other hosts have."""

from __future__ import annotations

import json
import os
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.harness.hosts import Host, hosts
from bench.harness.measure import random_file
from bench.report.figure import Figure
from bench.report.transfers import Scale

FILE_BYTES, FILES, FEW_FILES, JOBS = 10**7, 1000, 10, 16


def _folder(job: Host, name: str, files: int, size: int) -> Path:
    (top := job.home / name).mkdir()
    for number in range(files):
        random_file(top / f"{name}-{number}", size)
    return top


def _add(job: Host, name: str, part: Path) -> int:
    """Add ``part``, and return the size of the new manifest."""
    said = job.p2p("push", part, "--base", f"{name}@latest", "--tag", "latest", "--json")
    return int(json.loads(said.splitlines()[-1])["manifest_bytes"])


def data_set(folder: Path, scale: Scale) -> Iterator[Figure]:
    size, seconds = scale.of(FILE_BYTES), {"small": list[float](), "large": list[float]()}
    sent, least = list[float](), list[float]()
    with TemporaryDirectory(dir=folder) as homes, hosts(3, Path(homes)) as (_, job, holder):
        holder.serve("agent")
        job.p2p("agents", "--wait", "1")
        for name, files in (("small", FEW_FILES), ("large", scale.of(FILES))):
            job.p2p(
                "push", top := _folder(job, name, files, size), "--name", name, "--tag", "latest"
            )
            shutil.rmtree(top)
        for number in range(scale.rounds):
            for name, times in seconds.items():
                part = _folder(job, f"{name}{number}", 1, size)
                os.sync()
                before, begun_s = job.sent_bytes(), time.perf_counter()
                manifest_bytes = _add(job, name, part)
                times.append(time.perf_counter() - begun_s)
            sent.append((job.sent_bytes() - before) / 1e6)
            least.append((size + manifest_bytes) / 1e6)
        parts = [_folder(job, f"job{number}", 1, size) for number in range(JOBS)]
        begun_s = time.perf_counter()
        with ThreadPoolExecutor(JOBS) as pool:
            list(pool.map(lambda part: _add(job, "large", part), parts))
        together_s = time.perf_counter() - begun_s
    case = f"`push --base` adds {size / 1e6:g} MB to {files * size / 1e9:g} GB in {files:,} files"
    yield Figure(case, f"adding them to {FEW_FILES} files", "s", seconds["large"], seconds["small"])
    yield Figure("sent to its holder", "the new file and the manifest", "MB", sent, least)
    in_turn_s = JOBS * sum(seconds["large"]) / scale.rounds
    yield Figure(
        f"{JOBS} such jobs at once", f"{JOBS} times one job", "s", [together_s], [in_turn_s]
    )
