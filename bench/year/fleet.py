"""Runs three trackers, three servers, a follower and a job, each with its own home and key."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import psutil

from bench.harness.homes import COMMAND, Homes, Stopped
from bench.harness.waiting import wait_until
from bench.year.calendar import Calendar
from bench.year.programs import REFERENCE, VERSION_BYTES
from peer.fleet.store.store import ContentStore

SWITCH: Final = 'grep good "$P2P_SWITCH_PATH/label" > "$HOME/new" && mv "$HOME/new" "$HOME/serves"'
DISK_BYTES: Final = 20 * VERSION_BYTES
LARGE_DISK_BYTES: Final = 1 << 30
SETTLED_VERSIONS: Final = 4
"""A server keeps the three versions of the policy, and may keep the way back."""


class Footprint(NamedTuple):
    cpu_s: float
    memory: int
    descriptors: int
    threads: int
    files: int
    disk: int


class Fleet:
    """The processes of one run in ``top``. Call :meth:`close` even if :meth:`start` fails."""

    def __init__(self, top: Path) -> None:
        self._top, self._trackers = top, ("--data-dir", str(top / "trackers"))
        self._calendar = Calendar(top / "calendar")
        self._homes = Homes(top, self._calendar.environment)
        self._running: dict[str, subprocess.Popen[str]] = {}
        self._numbers = itertools.count(1)
        self._servers: list[str] = []
        self._disks: set[str] = set()

    def start(self) -> None:
        self._mount("trackers", LARGE_DISK_BYTES)
        self._run("operator", "up", "3", "--detach", *self._trackers)
        for _ in range(3):
            self._add_server()
        self._run("operator", "place", REFERENCE, "--at-once", "1")
        for program, role in (("job", "publisher"), ("follower", "reader")):
            self._join(program, role)
            self._spawn(program, sys.executable, "-m", "bench.year.programs", program)
        self._run("operator", "agents", "--wait", "3")

    def close(self) -> None:
        for host in [*self._running]:
            self._kill(host)
        with suppress(Stopped):
            self._run("operator", "down", *self._trackers)
        for host in [*self._disks]:
            self._unmount(host)

    # -- what happens in a year -------------------------------------------------------------------

    def release(self, label: str) -> str:
        """Let the job release a version, and return its outcome."""
        job = self._running["job"]
        assert job.stdout is not None
        print(label, file=job.stdin, flush=True)
        return str(job.stdout.readline().strip()) or (self._top / "job.log").read_text()[-1000:]

    def await_serving(self, label: str) -> None:
        files = [self._top / host / "serves" for host in (*self._servers, "follower")]
        wait_until(
            lambda: all(one.exists() and one.read_text().strip() == label for one in files),
            f"all hosts serve {label!r}",
        )

    def pass_week(self) -> None:
        """Jump, and wait for the agents, whose leases a real week would not have ended."""
        self._calendar.advance(7)
        time.sleep(2)
        self._calendar.fire_timers()
        time.sleep(1)
        self._run("operator", "agents", "--wait", "3")

    def restart_server(self) -> None:
        self._kill(self._servers[-1])
        self._start_agent(self._servers[-1])

    def replace_server(self) -> None:
        """Let a machine vanish, and start one with another name."""
        self._kill(host := self._servers.pop())
        self._unmount(host)
        self._add_server()

    def move_tracker(self) -> None:
        """Replace the youngest tracker by one at another address."""
        old = [*self._tracker_pids()][-1]
        self._run("operator", "add-node", *self._trackers)
        self._run("operator", "remove-node", old, *self._trackers)
        shutil.rmtree(self._top / "trackers" / old, ignore_errors=True)  # with its machine

    def crowd_store(self, versions: int) -> tuple[str, str]:
        """Put other versions into the store of one server. Return it, and a server like it."""
        crowded, other = self._servers[:2]
        self._join("owner", "publisher")
        for host in (crowded, other, "owner"):
            self._mount(host, LARGE_DISK_BYTES)
        program = sys.executable, "-m", "bench.year.programs"
        self._spawn("owner", *program, "owner", str(versions))
        wait_until((self._top / "owner/serves").exists, "the other versions are published")
        environment = self._homes.environment(crowded)
        subprocess.run([*program, "reader", str(versions)], env=environment, check=True)
        self._kill("owner")
        store = self._store(crowded)
        wait_until(lambda: _synced(store) >= versions, "the versions are synced", poll_s=2)
        return crowded, other

    # -- measuring --------------------------------------------------------------------------------

    def await_freed(self) -> None:
        stores = [*map(self._store, self._servers)]
        wait_until(
            lambda: all(len(one.contents()) <= SETTLED_VERSIONS for one in stores),
            "the servers free the dropped versions",
        )

    def _store(self, host: str) -> ContentStore:
        return ContentStore(self._top / host / ".local/share/p2p-cluster-store")

    def footprints(self) -> dict[tuple[str, int], Footprint]:
        """Measure each process, by its name and id."""
        homes = {self._top / host: one.pid for host, one in self._running.items()}
        homes |= {self._top / "trackers" / node: pid for node, pid in self._tracker_pids().items()}
        return {(home.name, pid): _footprint(home, pid) for home, pid in homes.items()}

    def _tracker_pids(self) -> dict[str, int]:
        nodes = json.loads(self._run("operator", "status", "--json", *self._trackers))["nodes"]
        return {one["id"]: one["pid"] for one in nodes}

    # -- processes --------------------------------------------------------------------------------

    def _run(self, host: str, *words: str) -> str:
        try:
            return self._homes.run(host, *words)
        except Stopped as error:
            raise Stopped(f"on day {self._calendar.day}, {error}") from None

    def _spawn(self, host: str, *words: str) -> None:
        with (self._top / f"{host}.log").open("a") as log:
            self._running[host] = subprocess.Popen(
                words,
                env=self._homes.environment(host),
                cwd=self._top / host,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if host == "job" else log,
                stderr=log,
                text=True,
            )

    def _kill(self, host: str) -> None:
        with self._running.pop(host) as process:
            process.kill()

    def _mount(self, host: str, size: int) -> None:
        """Give a host a disk of its own, or change the size of that disk."""
        (home := self._top / host).mkdir(exist_ok=True)
        options = f"size={size},{'remount' if host in self._disks else 'mode=700'}"
        subprocess.run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", home], check=True)
        self._disks.add(host)

    def _unmount(self, host: str) -> None:
        subprocess.run(["umount", "--lazy", self._top / host], check=True)
        self._disks.remove(host)

    def _join(self, host: str, role: str) -> None:
        self._mount(host, DISK_BYTES)
        self._homes.join(host, role)

    def _add_server(self) -> None:
        self._servers.append(host := f"server{next(self._numbers)}")
        self._join(host, "reader")
        self._start_agent(host)

    def _start_agent(self, host: str) -> None:
        self._spawn(host, COMMAND, "agent", "--on-switch", SWITCH)


def _footprint(home: Path, pid: int) -> Footprint:
    sizes, process = {}, psutil.Process(pid)
    for directory, _, names in os.walk(home):
        for name in (".", *names):
            with suppress(FileNotFoundError):
                found = Path(directory, name).lstat()
                sizes[found.st_ino] = found.st_blocks * 512
    used = sum(process.cpu_times()[:2]), process.memory_info().rss, process.num_fds()
    return Footprint(*used, process.num_threads(), len(sizes), sum(sizes.values()))


def _synced(store: ContentStore) -> int:
    store.read_again()
    return len(store.snapshot().durable)
