"""What some hosts spend together: the bytes on their links and disks, and their CPU time.

Every process in a host's network namespace counts, so no helper of a program is missed. The kernel
adds the counts of an ended process to those of its parent.
"""

from __future__ import annotations

import os
import select
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import NamedTuple

import psutil

from bench.harness.hosts import Host
from bench.harness.waiting import LIMIT_S, end_of


class Usage(NamedTuple):
    cpu_s: float = 0.0
    read: float = 0.0
    """The bytes that calls of ``read`` have returned, also from the page cache."""
    written: float = 0.0
    """The bytes of the pages that must go to a disk. A page counts again only after a sync."""
    wire: float = 0.0
    """The bytes that have left the hosts, with all headers."""

    def since(self, before: Usage) -> Usage:
        return Usage(*(new - old for new, old in zip(self, before, strict=True)))


def _total(parts: Iterable[Usage]) -> Usage:
    return Usage(*map(sum, zip(*parts, strict=True)))


def own_cpu_s(pid: int) -> float:
    """Read the CPU clock of a process, whose id Linux derives from the process id. The times in
    ``/proc`` count in steps of 10 ms, which is too coarse."""
    return time.clock_gettime(~pid << 3 | 2)


def wake_ups(pid: int) -> int:
    """Return how often the living threads of a process have gone to sleep. ``/proc/PID/status``
    counts only the main thread."""
    count = 0
    for status in Path(f"/proc/{pid}/task").glob("*/status"):
        with suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            count += int(status.read_text().partition("\nvoluntary_ctxt_switches:")[2].split()[0])
    return count


def _of_process(pid: int) -> Usage:
    process = psutil.Process(pid)
    times, counts = process.cpu_times(), process.io_counters()
    cpu_s = own_cpu_s(pid) + times.children_user + times.children_system
    return Usage(cpu_s, counts.read_chars, counts.write_bytes)


def _network_of(pid: int) -> Path:
    return Path(f"/proc/{pid}/ns/net").readlink()


class Meter:
    """The usage of ``hosts``. A command counts beyond its end only if :meth:`run` has run it."""

    def __init__(self, hosts: Sequence[Host]) -> None:
        self._hosts = hosts
        self._ended = Usage()

    def so_far(self) -> Usage:
        wire = Usage(wire=sum(host.sent_bytes() for host in self._hosts))
        return _total((self._ended, wire, *self._running()))

    def cpu_s(self) -> float:
        return self.so_far().cpu_s

    def _running(self) -> Iterator[Usage]:
        networks = {_network_of(host.space.pid) for host in self._hosts}
        for pid in psutil.pids():
            with suppress(OSError, psutil.Error):  # it has ended
                if _network_of(pid) in networks:
                    yield _of_process(pid)

    def run(self, host: Host, *command: object) -> None:
        """Run a program in the home of ``host``, and keep its usage."""
        with TemporaryFile() as output, host.spawn(command, output) as process:
            handle = end_of(process.pid)
            try:
                if not select.select([handle], [], [], LIMIT_S)[0]:
                    raise TimeoutError(f"not within {LIMIT_S:g} s: {command}")
                # The counts of an ended process stay until somebody waits for it.
                self._ended = _total((self._ended, _of_process(process.pid)))
            finally:
                os.close(handle)
                process.kill()
            if process.wait() != 0:
                output.seek(0)
                raise RuntimeError(f"{host.name}: {command}: {output.read().decode()}")
