"""One host of five is sick: what that adds to a push, and to a pull that it reads for all."""

from __future__ import annotations

import json
import signal
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.harness.hosts import PROGRAM, Host, hosts, on_each
from bench.harness.measure import random_file, same_and_remove
from bench.harness.waiting import wait_until
from bench.report.figure import Figure
from bench.report.transfers import Scale

AGENTS, MEGABYTES, MBIT, SLOW_MBIT, PORT = 5, 8, 40, 0.256, 8000
ROUNDS_MAX = 3
BESIDE = "the same fleet, healthy"
ORIGIN = f"""
import http.server, pathlib
class Ranges(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        data = pathlib.Path(self.path[1:]).read_bytes()
        first, _, last = self.headers.get("Range", "=0-").partition("=")[2].partition("-")
        body = data[int(first) : int(last or len(data)) + 1]
        self.send_response(206 if "Range" in self.headers else 200)
        if "Range" in self.headers:
            end = int(first) + len(body) - 1
            self.send_header("Content-Range", f"bytes {{first}}-{{end}}/{{len(data)}}")
        self.send_header("Content-Length", len(body))
        self.send_header("Accept-Ranges", "bytes")
        self.send_header("ETag", f'"{{self.path}}"')
        self.end_headers()
        if self.command == "GET":
            pathlib.Path(self.path[1:] + ".asked").touch()
            self.wfile.write(body)
    do_HEAD = do_GET
http.server.ThreadingHTTPServer(("", {PORT}), Ranges).serve_forever()
"""


class Fleet:
    """A publisher, which is also the origin, and five agents."""

    def __init__(self, every: list[Host], size: int) -> None:
        tracker, self.publisher, *self.agents = every
        self._size, self._url = size, f"http://{self.publisher.address}:{PORT}/"
        for host in every[1:]:
            host.environment["P2P_ORIGINS"] = self._url
            host.limit_uplink(MBIT)
        on_each(self.agents, lambda host: host.serve("agent"))
        tracker.p2p("agents", "--wait", AGENTS)
        self.chosen = self.agents[0]

    def push(self) -> float:
        """Push a new version. All versions of a name prefer the same hosts."""
        random_file(self.publisher.home / "data", self._size)
        begun_s = time.perf_counter()
        said = self.publisher.p2p("push", "data", "--name", "m", "--copies", 2, "--json")
        seconds = time.perf_counter() - begun_s
        holder = json.loads(said.splitlines()[-1])["holders"][0]["host"]
        self.chosen = next(one for one in self.agents if one.name == holder)
        return seconds

    def pull(self, name: str) -> float:
        """Let two hosts get a URL, which the first host has begun to read."""
        source = self.publisher.home / name
        random_file(source, self._size)
        self.publisher.p2p("publish", name, "--origin", self._url + name)
        (asked := source.with_suffix(".asked")).unlink(missing_ok=True)
        self.agents[0].start(*PROGRAM, "get", name)
        wait_until(asked.exists, "the first host reads")
        begun_s = time.perf_counter()
        on_each(self.agents[1:3], lambda host: host.p2p("get", name))
        seconds = time.perf_counter() - begun_s
        for host in self.agents[1:3]:
            same_and_remove(source, host.home / name)
        return seconds


@contextmanager
def _fleet(folder: Path, scale: Scale) -> Iterator[Fleet]:
    with TemporaryDirectory(dir=folder) as homes, hosts(2 + AGENTS, Path(homes)) as every:
        yield Fleet(every, scale.of(MEGABYTES) * 10**6)


def _killed(host: Host) -> None:
    host.started[0].kill()


def _frozen(host: Host) -> None:
    host.started[0].send_signal(signal.SIGSTOP)


def _slow(host: Host) -> None:
    host.limit_downlink(SLOW_MBIT)


SICKNESSES: dict[str, Callable[[Host], None]] = {
    "is killed": _killed,
    "is frozen": _frozen,
    "receives 256 kbit/s": _slow,
}


def sick_host(folder: Path, scale: Scale) -> Iterator[Figure]:
    rounds, size = range(min(scale.rounds, ROUNDS_MAX)), f"{scale.of(MEGABYTES)} MB"
    for sickness, sicken in SICKNESSES.items():
        well, sick, again = [], [], []
        for _ in rounds:
            with _fleet(folder, scale) as fleet:
                well.append(fleet.push())
                sicken(fleet.chosen)
                sick.append(fleet.push())
                again.append(fleet.push())
        note = f"the next push takes {statistics.median(again):.1f} s"
        yield Figure(f"push of {size}, a chosen host {sickness}", BESIDE, "s", sick, well, note)
    well, sick = [], []
    for _ in rounds:
        with _fleet(folder, scale) as fleet:
            fleet.publisher.start(sys.executable, "-c", ORIGIN)
            fleet.publisher.wait_listening(PORT)
            well.append(fleet.pull("first"))
            _slow(fleet.agents[0])
            sick.append(fleet.pull("second"))
    yield Figure(
        f"get of a URL of {size}, whose reader receives 256 kbit/s", BESIDE, "s", sick, well
    )
