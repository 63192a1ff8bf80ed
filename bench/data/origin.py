"""``origin``: many peers want a file that only a slow server has.

All of them together read it once (:mod:`peer.origins`). Beside it:

* a peer that is reading is killed at half of the file, or the leader of the trackers
* one peer reads all of it, and the others begin when it has published the name
* each peer reads the file on its own

The *bound* is the time that the server needs to send the file once.
"""

from __future__ import annotations

import os
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import click
import psutil

from bench.harness import measure
from bench.harness.children import End
from bench.harness.fleets import OurFleet
from bench.harness.memory import TMPFS
from peer.support.throttle import Throttle
from tracker_raft import TrackerClient
from tracker_raft.cluster.ports import HOST
from tracker_raft.testing.namespaces import NamespaceNetwork, why_unavailable

CHUNK_BYTES = 64 * 1024
NAME = "bench/origin"
HALF_TIMEOUT_S = 300
ALL_TIMEOUT_S = 2 * HALF_TIMEOUT_S


class SlowServer(ThreadingHTTPServer):
    """Serves one file with ranges, to all clients together at a limited rate."""

    daemon_threads = True
    request_queue_size = 256

    def __init__(self, data: bytes, bytes_s: int, host: str = HOST) -> None:
        super().__init__((host, 0), _Request)
        self.data, self.bytes_s, self.sent = data, bytes_s, 0
        self.url = f"http://{host}:{self.server_port}/file"
        self._throttle = Throttle(bytes_s)
        self._lock = threading.Lock()
        self._half_sent = threading.Event()

    def passed(self, size: int) -> None:
        self._throttle.wait(size, time.sleep)
        with self._lock:
            self.sent += size
            if self.sent >= len(self.data) / 2:
                self._half_sent.set()

    def wait_for_half(self) -> None:
        """Wait until as much as half of the file was sent. Raises TimeoutError."""
        if not self._half_sent.wait(HALF_TIMEOUT_S):
            raise TimeoutError(
                f"sent {self.sent} of {len(self.data)} bytes in {HALF_TIMEOUT_S} s, expected half"
            )

    @contextmanager
    def running(self) -> Iterator[None]:
        thread = threading.Thread(target=self.serve_forever)
        thread.start()
        try:
            yield
        finally:
            self.shutdown()
            thread.join()
            self.server_close()


class _Request(BaseHTTPRequestHandler):
    """One request for each connection."""

    server: SlowServer

    def do_GET(self) -> None:  # the name that the base class calls
        data, (first, last) = self.server.data, (0, len(self.server.data) - 1)
        if wanted := self.headers.get("Range"):
            first, last = map(int, wanted.removeprefix("bytes=").split("-"))
            last = min(last, len(data) - 1)
        self.send_response(206 if wanted else 200)
        self.send_header("Content-Range", f"bytes {first}-{last}/{len(data)}")
        self.send_header("Content-Length", str(last + 1 - first))
        self.send_header("ETag", '"1"')
        self.end_headers()
        with suppress(OSError):  # the client has gone
            for at in range(first, last + 1, CHUNK_BYTES):
                part = data[at : min(at + CHUNK_BYTES, last + 1)]
                self.server.passed(len(part))
                self.wfile.write(part)

    def log_message(self, format: str, *args: Any) -> None:
        """Quiet."""


@dataclass(frozen=True, slots=True)
class Run:
    """Everything that one run has. The peers wait for :meth:`End.tell`."""

    server: SlowServer
    trackers: OurFleet
    ends: dict[Path, End]
    """The peers, each with its copy of the file."""


Story = Callable[[Run], None]
"""What happens in a run. Afterwards all peers in ``ends`` are fetching."""


def all_at_once(run: Run) -> None:
    for end in run.ends.values():
        end.tell("begin")


def one_first(run: Run) -> None:
    """The others begin when it has everything."""
    first, *others = run.ends.values()
    first.tell("begin")
    first.speaks_within(ALL_TIMEOUT_S)
    for end in others:
        end.tell("begin")


def reader_killed(run: Run) -> None:
    """Kill a peer that is connected to the server."""
    all_at_once(run)
    run.server.wait_for_half()
    while True:
        for copy, end in run.ends.items():
            if _is_connected(end.pid, run.server.server_port):
                psutil.Process(end.pid).kill()
                del run.ends[copy]
                return


def leader_killed(run: Run) -> None:
    all_at_once(run)
    run.server.wait_for_half()
    psutil.Process(run.trackers.pid(run.trackers.leader())).kill()


STORIES: Mapping[str, Story] = {
    "together": all_at_once,
    "reader killed": reader_killed,
    "leader killed": leader_killed,
    "one first": one_first,
}


def _is_connected(pid: int, port: int) -> bool:
    """Whether a process has an open connection to ``port``."""
    rows = [row.split() for row in Path(f"/proc/{pid}/net/tcp").read_text("ascii").splitlines()[1:]]
    sockets = {f"socket:[{row[9]}]" for row in rows if int(row[2].partition(":")[2], 16) == port}
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError):  # closed meanwhile
            if str(link.readlink()) in sockets:
                return True
    return False


def together(
    data: bytes, rate: int, peers: int, *, base: Path | None, namespaces: bool, story: Story
) -> dict[str, float]:
    """``base``: where the copies lie."""
    with ExitStack() as stack:
        folders = (
            stack.enter_context(tempfile.TemporaryDirectory(dir=one)) for one in (None, base)
        )
        own, copies = map(Path, folders)
        network = None
        enter: list[list[str]] = [[]] * peers
        if namespaces:
            network = stack.enter_context(closing(NamespaceNetwork()))
            enter = [network.command(one, ()) for one in network.places(peers)]
            os.environ["P2P_INSECURE"] = "1"  # it serves other machines
        server = SlowServer(data, rate, HOST if network is None else network.clients_host)
        stack.enter_context(server.running())
        os.environ["P2P_ORIGINS"] = server.url
        trackers = stack.enter_context(OurFleet(own, network))
        with TrackerClient(trackers.endpoints) as client:
            client.bind_origin(NAME, server.url)
        ends = {}
        for number, command in enumerate(enter):
            copy = copies / str(number)
            arguments = "fetch", NAME, str(copy), ",".join(trackers.endpoints)
            ends[copy] = stack.enter_context(End(*arguments, enter=command))
        run = Run(server, trackers, ends)
        begun_s = time.monotonic()
        story(run)
        last_s = max(float(end.hear()["ended"]) for end in run.ends.values())
        for copy in run.ends:
            if copy.read_bytes() != data:
                raise AssertionError(f"{copy} is not what the server has")
        return _values(server, last_s - begun_s)


def _values(server: SlowServer, seconds: float) -> dict[str, float]:
    size = len(server.data)
    return {"read": server.sent / size, "s": seconds, "bounds": seconds * server.bytes_s / size}


def alone(data: bytes, rate: int, peers: int) -> dict[str, float]:
    """Each reads the whole file."""
    server = SlowServer(data, rate)

    def read(_: int) -> None:
        with urllib.request.urlopen(server.url) as reply:
            while reply.read(1 << 20):
                pass

    with server.running(), ThreadPoolExecutor(peers) as pool:
        begun = time.monotonic()
        list(pool.map(read, range(peers)))
        return _values(server, time.monotonic() - begun)


@click.command()
@click.option("--peers", default=10, show_default=True, type=click.IntRange(2, 100))
@click.option("--mb", default=200, show_default=True, type=click.IntRange(1))
@click.option("--rate", default=20, show_default=True, help="Of the server, in MB/s.")
@click.option("--runs", default=1, show_default=True, type=click.IntRange(1))
@click.option("--namespaces", is_flag=True, help="Each peer on a machine of its own. Needs root.")
@click.option("--dir", "base", type=Path, metavar="DIR", help="Where the copies lie.")
@click.option("--alone/--no-alone", "with_alone", default=True, help="Also each for itself.")
@measure.common_options
def origin(
    peers: int,
    mb: int,
    rate: int,
    runs: int,
    namespaces: bool,
    base: Path | None,
    with_alone: bool,
    as_json: bool,
    out: Path,
) -> None:
    """Many peers and one slow server: bytes that it sends, and when the last peer is done."""
    if namespaces and (why := why_unavailable()) is not None:
        raise click.UsageError(why)
    if base is None and TMPFS.is_dir():
        base = TMPFS  # else the trackers wait for the disk, which all copies share
    settings = {"peers": peers, "mb": mb, "rate_mb_s": rate, "runs": runs, "namespaces": namespaces}
    result = measure.Result("origin", settings)
    data = os.urandom(mb * 1_000_000)
    server = data, rate * 1_000_000, peers
    measured: dict[str, measure.Measure] = {
        name: partial(together, *server, base=base, namespaces=namespaces, story=story)
        for name, story in STORIES.items()
    }
    if with_alone:
        measured["each alone"] = partial(alone, *server)
    result.samples = measure.alternate(runs, measured, measure.progress)
    result.figures = {
        name: {key: measure.summary(result.values(name, key)) for key in ("read", "s", "bounds")}
        for name in measured
    }
    measure.finish(result, lines(result), as_json=as_json, out=out)


def lines(result: measure.Result) -> list[str]:
    """The table a reader sees."""
    shown = [f"{'':14}{'server sent':>14}{'last peer':>12}{'of the bound':>14}"]
    for name, value in result.figures.items():
        read, seconds, bounds = (value[key]["median"] for key in ("read", "s", "bounds"))
        shown.append(f"{name:14}{read:>13.3f}x{seconds:>10.1f} s{bounds:>13.2f}x")
    return shown
