"""A training step between hosts: from ``push`` until the path has switched."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import time
from array import array
from collections.abc import Iterator
from pathlib import Path

from bench.harness.hosts import hosts
from bench.harness.measure import MIB, random_file
from bench.harness.memory import WarmMemory
from bench.harness.waiting import wait_until
from bench.report import bare_step
from bench.report.figure import Figure
from bench.report.transfers import Scale

SHARDS = 4


def _train(old: Path, new: Path) -> None:
    """Writes the files of ``old`` with 1 % of their 16-bit values changed in the last bit."""
    chance = random.Random(0)
    new.mkdir()
    for shard in sorted(old.iterdir()):
        with shard.open("rb") as source, (new / shard.name).open("wb") as target:
            while values := array("H", source.read(MIB)):
                for place in set(chance.choices(range(len(values)), k=len(values) // 100)):
                    values[place] ^= 1
                values.tofile(target)


def _bare_s(old: Path, new: Path, memory: WarmMemory) -> float:
    target = new.with_name("rebuilt")
    os.sync()
    with memory.lend():
        begun_s = time.perf_counter()
        bare_step.rebuild(old, new, target)
        took_s = time.perf_counter() - begun_s
    subprocess.run(["diff", "-rq", new, target], check=True)
    shutil.rmtree(target)
    return took_s


def step(folder: Path, scale: Scale) -> Iterator[Figure]:
    mib = scale.of(1024)
    firsts, steps, bares, sent = [], [], [], 0
    with hosts(2, folder) as (trainer, server), WarmMemory(2 * mib * MIB) as memory:
        server.serve("agent", "--paths", server.home / "paths")
        wait_until(lambda: " live" in trainer.p2p("agents"), "the agent reports")

        def switch_s(weights: Path, name: str, *, place: bool) -> float:
            os.sync()
            with memory.lend():
                begun_s = time.perf_counter()
                trainer.p2p("push", weights, "--name", name, "--tag", "live")
                if place:
                    trainer.p2p("place", f"{name}@live")
                trainer.p2p("rollout", f"{name}@live", "--wait")
                took_s = time.perf_counter() - begun_s
            path = server.home / "paths" / f"{name}@live"
            subprocess.run(["diff", "-rq", weights, path], check=True)
            return took_s

        for number in range(scale.rounds):
            old, new = trainer.home / f"old{number}", trainer.home / f"new{number}"
            old.mkdir()
            for shard in range(SHARDS):
                random_file(old / f"shard{shard}", mib * MIB // SHARDS)
            _train(old, new)
            firsts.append(switch_s(old, f"m{number}", place=True))
            before = trainer.sent_bytes()
            steps.append(switch_s(new, f"m{number}", place=False))
            sent += trainer.sent_bytes() - before
            bares.append(_bare_s(old, new, memory))
            shutil.rmtree(old)
            shutil.rmtree(new)
    case = f"1 % of a {mib:,} MiB model changes: from `push` until another host has switched to it"
    yield Figure(
        case,
        "pushing the whole model over the same unlimited link",
        "s",
        steps,
        firsts,
        f"{100 * sent / scale.rounds / mib / MIB:.3g} % of the bytes were sent",
    )
    yield Figure(
        f"that update of {mib:,} MiB, beside the least work that it needs",
        "a bare Python loop that hashes, patches and syncs locally",
        "s",
        steps,
        bares,
    )
