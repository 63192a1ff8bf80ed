"""What a GiB costs each end, beside :mod:`bench.report.bare`: CPU time and the interpreter lock."""

from __future__ import annotations

import re
import resource
import shutil
import signal
import statistics
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import psutil

from bench.harness.hosts import PROGRAM, hosts
from bench.harness.measure import MIB, same_and_remove
from bench.harness.memory import WarmMemory
from bench.report import bare
from bench.report.figure import Figure
from bench.report.transfers import Pair, Scale

BARE = "a bare Python loop"
NAME = "large"
SAMPLES_PER_S = 200
SAMPLES_MIN, TRANSFERS_MAX = 5, 100
FAVOURED_NICE = -19


class _Way(NamedTuple):
    """A command that writes ``copy``, and the process that sends to it."""

    command: Sequence[object]
    sender: int


class _Cpu(NamedTuple):
    user_s: float
    total_s: float


def _cpu(*pids: int) -> _Cpu:
    """What these processes have used so far."""
    times = [psutil.Process(pid).cpu_times() for pid in pids]
    return _Cpu(sum(one.user + one.children_user for one in times), sum(sum(t[:4]) for t in times))


def _cpu_of_commands() -> _Cpu:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return _Cpu(used.ru_utime, used.ru_utime + used.ru_stime)


@contextmanager
def _two_ways(folder: Path, mib: int) -> Iterator[tuple[Pair, _Way, _Way]]:
    """Two hosts, and how a file travels between them by ``get`` and by the bare loop."""
    with hosts(2, folder) as (giver, taker):
        pair = Pair(giver, taker)
        pair.share(NAME, mib * MIB)
        loop, at = (sys.executable, "-m", bare.__name__), (giver.address, pair.certificate)
        sender = giver.start(*loop, "send", NAME, *at, pair.key, ready="listening")
        yield (
            pair,
            _Way((*PROGRAM, "get", NAME, "-o", "copy"), pair.seeders[NAME].pid),
            _Way((*loop, "receive", "copy", *at, mib * MIB), sender.pid),
        )


def cpu(folder: Path, scale: Scale) -> Iterator[Figure]:
    mib = scale.of(1024)
    user, total, sending = (defaultdict[str, list[float]](list) for _ in range(3))
    with _two_ways(folder, mib) as (pair, get, loop), WarmMemory(3 * mib * MIB) as memory:
        agent = pair.taker.serve("agent").pid

        def run(label: str, way: _Way, *options: str) -> None:
            with memory.lend():
                before = _cpu_of_commands(), _cpu(agent), _cpu(way.sender)
                pair.taker.run(*way.command, *options)
                after = _cpu_of_commands(), _cpu(agent), _cpu(way.sender)
            command, helper, sender = (
                _Cpu(new.user_s - old.user_s, new.total_s - old.total_s)
                for old, new in zip(before, after, strict=True)
            )
            user[label].append((command.user_s + helper.user_s) * 1024 / mib)
            total[label].append((command.total_s + helper.total_s) * 1024 / mib)
            sending[label].append(sender.total_s * 1024 / mib)
            same_and_remove(pair.giver.home / NAME, pair.taker.home / "copy")

        for _ in range(scale.rounds):
            run("bare", loop)
            run("get", get, "--no-agent")
            for label, options in (("linked", ["--link"]), ("copied", [])):
                run(label, get, *options)
                pair.taker.p2p("store", "rm", NAME)
    for label, way in (
        ("get", "`get`"),
        ("linked", "linked through the agent"),
        ("copied", "copied through the agent"),
    ):
        yield Figure(f"the receiver's user time: {way}", BARE, "s/GiB", user[label], user["bare"])
    for end, spent in (("receiver", total), ("seeder", sending)):
        case, limit = f"the {end}'s user and system time", f"each core of the {end}"
        yield Figure(case, BARE, "s/GiB", spent["get"], spent["bare"], limit=limit)


def py_spy() -> str | None:
    return shutil.which("py-spy", path=Path(sys.executable).parent) or shutil.which("py-spy")


def _sampler(output: Path) -> list[str]:
    """The start of a command that records who holds the interpreter lock."""
    if (program := py_spy()) is None:
        raise FileNotFoundError("py-spy is not installed (pip install '.[bench]')")
    options = f"--gil --idle --nonblocking --format raw --rate {SAMPLES_PER_S}"
    return [program, "record", *options.split(), "--output", str(output)]


@contextmanager
def _sampling(pid: int, output: Path, *before: str) -> Iterator[None]:
    command = [*before, *_sampler(output), "--pid", str(pid)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as sampler:
        assert sampler.stdout is not None
        try:
            if not sampler.stdout.readline():  # it greets when it has attached
                raise RuntimeError(f"py-spy cannot attach to process {pid}")
            yield
        finally:
            sampler.send_signal(signal.SIGINT)
            sampler.communicate()


@contextmanager
def sampling_favoured(pid: int, output: Path) -> Iterator[None]:
    """Record who holds the lock, with a sampler that gets a core before other processes."""
    with _sampling(pid, output, "nice", "-n", str(FAVOURED_NICE)):
        yield


def held_s(output: Path) -> float:
    """Reads and removes a recording. Imports are left out, because they do not grow with a file."""
    # The sampler does not stop the process, so a name in a stack may be any bytes.
    stacks = re.findall(rb"^(.*) (\d+)$", output.read_bytes(), re.MULTILINE)
    samples = sum(int(count) for stack, count in stacks if b"_find_and_load" not in stack)
    output.unlink()
    return samples / SAMPLES_PER_S


def needs_more(recorded_s: Sequence[float]) -> bool:
    """Say whether a transfer must be repeated, given what :func:`held_s` read of the earlier ones.

    On a fast processor, a bare loop holds the lock so briefly that one transfer may give no sample.
    """
    samples = round(sum(recorded_s) * SAMPLES_PER_S)
    return samples < SAMPLES_MIN and len(recorded_s) < TRANSFERS_MAX


def lock(folder: Path, scale: Scale) -> Iterator[Figure]:
    yield from _lock(folder, scale.of(1024), scale.rounds)


def lock_shard(folder: Path, scale: Scale) -> Iterator[Figure]:
    """Measure a model's shard of 5 GB, whose pieces are four times as large."""
    yield from _lock(folder, scale.of(5 * 10**9 // MIB), scale.rounds)


def _lock(folder: Path, mib: int, rounds: int) -> Iterator[Figure]:
    outputs = {end: folder / f"{end}.samples" for end in ("receiver", "seeder")}
    # py-spy may fail when its child ends first, so the copy tells whether the command worked.
    sampled = "sh", "-c", '"$@" || true', "sh", *_sampler(outputs["receiver"]), "--"
    held = defaultdict[tuple[str, str], list[float]](list)
    warm_mib = mib + min(mib, 1024)
    with _two_ways(folder, mib) as (pair, get, loop), WarmMemory(warm_mib * MIB) as memory:
        for _ in range(rounds):
            for label, way in (("get", get), ("bare", loop)):
                recorded: dict[str, list[float]] = {end: [] for end in outputs}
                while any(map(needs_more, recorded.values())):
                    with memory.lend(), _sampling(way.sender, outputs["seeder"]):
                        pair.taker.run(*sampled, *way.command)
                    same_and_remove(pair.giver.home / NAME, pair.taker.home / "copy")
                    for end, output in outputs.items():
                        recorded[end].append(held_s(output))
                for end, seconds in recorded.items():
                    held[end, label].append(statistics.mean(seconds) * 1024 / mib)
    for end in outputs:
        case = f"the {end} holds the interpreter lock, for a file of {mib:,} MiB"
        limit = f"the {end}'s interpreter lock, for a file of {mib:,} MiB"
        yield Figure(case, BARE, "s/GiB", held[end, "get"], held[end, "bare"], limit=limit)
