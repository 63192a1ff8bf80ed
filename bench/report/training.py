"""A training step between hosts: from ``push`` until the path has switched."""

from __future__ import annotations

import os
import random
import shutil
import subprocess
import sys
import time
from array import array
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from bench.harness.hosts import Host, hosts
from bench.harness.measure import MIB, random_file
from bench.harness.memory import WarmMemory
from bench.harness.waiting import wait_until
from bench.report import bare_step
from bench.report.figure import Figure
from bench.report.transfers import Scale

SHARDS = 4
TRAINER = """
import sys, peer
with peer.Peer() as host:
    for line in sys.stdin:
        host.push(*line.split(), tag="live", wait=True)
        print("switched", flush=True)
"""


def _train(old: Path, new: Path, seed: int = 0) -> None:
    """Writes the files of ``old`` with 1 % of their 16-bit values changed in the last bit."""
    chance = random.Random(seed)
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


@contextmanager
def _running_peer(host: Host) -> Iterator[Callable[[Path, str], None]]:
    """Start a trainer on ``host``, and yield a function that lets it push a folder of its home."""
    with subprocess.Popen(
        [*host.space.enter, sys.executable, "-c", TRAINER],
        cwd=host.home,
        env=host.environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:

        def push(weights: Path, name: str) -> None:
            print(weights.name, name, file=process.stdin, flush=True)
            if not (process.stdout and process.stdout.readline()):
                raise RuntimeError("the trainer ended; its words are above")

        yield push


def step(folder: Path, scale: Scale) -> Iterator[Figure]:
    mib = scale.of(1024)
    firsts, steps, running, bares, sent = [], [], [], [], 0
    with (
        hosts(2, folder) as (trainer, server),
        WarmMemory(2 * mib * MIB) as memory,
        _running_peer(trainer) as by_peer,
    ):
        server.serve("agent", "--paths", server.home / "paths")
        wait_until(lambda: " live" in trainer.p2p("agents"), "the agent reports")

        def by_commands(weights: Path, name: str, *, place: bool = False) -> None:
            trainer.p2p("push", weights, "--name", name, "--tag", "live")
            if place:
                trainer.p2p("place", f"{name}@live")
            trainer.p2p("rollout", f"{name}@live", "--wait")

        def switch_s(weights: Path, name: str, release: Callable[[Path, str], None]) -> float:
            os.sync()
            with memory.lend():
                begun_s = time.perf_counter()
                release(weights, name)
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
            firsts.append(switch_s(old, f"m{number}", partial(by_commands, place=True)))
            before = trainer.sent_bytes()
            steps.append(switch_s(new, f"m{number}", by_commands))
            sent += trainer.sent_bytes() - before
            bares.append(_bare_s(old, new, memory))
            shutil.rmtree(old)
            _train(new, newer := trainer.home / f"newer{number}", seed=1)
            running.append(switch_s(newer, f"m{number}", by_peer))
            shutil.rmtree(new)
            shutil.rmtree(newer)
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
    yield Figure("that update from a running `Peer`", "the same bare loop", "s", running, bares)
