"""Gives one host of a fleet a core of its own, and records what it spends there."""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

import psutil

from bench.report import costs

LOOK_S = 0.02
BEGUN_PART = 0.01
"""A host counts as receiving from this part of the file on, so that no start-up counts."""


class Spent(NamedTuple):
    """What the host has spent. The times are seconds for each GiB of the file."""

    lock_s: float
    cpu_s: float
    receiving_s: float
    copies_sent: float


def _threads(process: psutil.Process) -> list[int]:
    with suppress(psutil.NoSuchProcess):
        return [thread.id for thread in process.threads()]
    return []


def _pin(process: psutil.Process, cores: set[int]) -> None:
    for thread in _threads(process):
        with suppress(ProcessLookupError):
            os.sched_setaffinity(thread, cores)


@contextmanager
def alone(pid: int) -> Iterator[None]:
    """Run ``pid`` on one core, and this process and its other descendants on the rest. New threads
    and processes inherit their place.

    The threads of ``pid`` keep ``SCHED_FIFO`` afterwards. Without it, a thread that the holder of
    the interpreter lock wakes would take the core from that holder, and its work would count.
    """
    *rest, own = cores = sorted(os.sched_getaffinity(0))
    if not rest:
        raise RuntimeError("a core for one host alone needs two cores")
    bench = psutil.Process()
    try:
        for thread in _threads(psutil.Process(pid)):
            with suppress(ProcessLookupError):
                os.sched_setscheduler(thread, os.SCHED_FIFO, os.sched_param(1))
        for process in (bench, *bench.children(recursive=True)):
            _pin(process, {own} if process.pid == pid else set(rest))
        yield
    finally:
        for process in (bench, *bench.children(recursive=True)):
            _pin(process, set(cores))


def _traffic(pid: int) -> tuple[int, int]:
    """Return the bytes that the host of ``pid`` has received and sent."""
    counts = Path(f"/proc/{pid}/net/dev").read_text().partition("eth0:")[2].split()
    return int(counts[0]), int(counts[8])


@contextmanager
def watching(pid: int, size: int, samples: Path, results: list[Spent]) -> Iterator[None]:
    """Append to ``results`` what ``pid`` spends while a file of ``size`` bytes is distributed."""
    process, ended, reached_s = psutil.Process(pid), threading.Event(), list[float]()
    received, sent = _traffic(pid)

    def time_arrival() -> None:
        for part in (BEGUN_PART, 1):
            while _traffic(pid)[0] - received < part * size and not ended.wait(LOOK_S):
                pass
            reached_s.append(time.perf_counter())

    timer = threading.Thread(target=time_arrival)
    with alone(pid), costs.sampling_favoured(pid, samples):
        cpu_s = sum(process.cpu_times()[:2])
        timer.start()
        try:
            yield
        finally:
            ended.set()
            timer.join()
        cpu_s = sum(process.cpu_times()[:2]) - cpu_s
    gib = size / 2**30
    results.append(
        Spent(
            lock_s=costs.held_s(samples) / gib,
            cpu_s=cpu_s / gib,
            receiving_s=(reached_s[1] - reached_s[0]) / (1 - BEGUN_PART) / gib,
            copies_sent=(_traffic(pid)[1] - sent) / size,
        )
    )
