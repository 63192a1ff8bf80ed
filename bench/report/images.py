"""containerd pulls an image from docker-registry: through the agent's mirror, and directly."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from bench.harness.certificates import make_certificate
from bench.harness.containers import DockerRegistry, containerd, missing
from bench.harness.hosts import Host, hosts, on_each
from bench.harness.memory import WarmMemory
from bench.report.figure import Figure
from bench.report.fleet import ROUNDS_MAX, TRACKER_NICE
from bench.report.transfers import Scale

LAYERS_KB = (
    *(30_000, 1, 9_000, 2, 55_000, 300, 160_000, 5, 18_000, 1_200),
    *(90_000, 40, 4_000, 1, 25_000, 700, 2_500, 120, 4_100, 10),
)
"""Like a real image, it has a few large layers, and many that add a script or a setting."""
HOSTS, UPLINK_MBIT = 8, 100
LOGIN = "bench:bench", "bench:$2b$04$zroA.9Ma6R1wsHdfIfcste7.aTqx1elspHdek38MmiaLoY4hOWRwO"
HUGE_MB, MEMORY_GOAL_MIB = 5000, 200
MIRROR = "http://127.0.0.1:7183"


class Pulls(NamedTuple):
    """When the last of some pulls ended, and what the registry sent for all of them."""

    seconds: float
    sent_bytes: int
    requests: int


class Site:
    """A registry, and hosts that trust it."""

    def __init__(self, server: Host, pullers: Sequence[Host], *, is_private: bool = False) -> None:
        certificate = make_certificate(server.home, server.address)
        self.registry, self.pullers = (
            DockerRegistry(server, certificate, login=LOGIN if is_private else None),
            pullers,
        )
        self._options = ("--user", LOGIN[0]) if is_private else ()
        self._pushed = 0
        for host in pullers:
            host.environment["SSL_CERT_FILE"] = certificate[0]
            host.environment["P2P_ORIGINS"] = f"oci://{self.registry.name}/"

    def new_image(self, sizes: Sequence[int]) -> str:
        """Push an image whose layers neither the trackers nor any host know."""
        self._pushed += 1
        self.registry.push("team/server", f"v{self._pushed}", sizes)
        return f"{self.registry.name}/team/server:v{self._pushed}"

    def pull(self, image: str, count: int, *, mirrored: bool) -> Pulls:
        """Let ``count`` empty runtimes pull at the same time."""
        with ExitStack() as ends, ThreadPoolExecutor(count) as pool:
            runtimes = [ends.enter_context(containerd(host)) for host in self.pullers[:count]]
            for runtime in runtimes if mirrored else ():
                runtime.use_only(self.registry.name, MIRROR)
            os.sync()
            asked = self.registry.requests()
            sent, begun_s = self.registry.host.sent_bytes(), time.perf_counter()
            list(pool.map(lambda one: one.pull(image, *self._options), runtimes))
            return Pulls(
                time.perf_counter() - begun_s,
                self.registry.host.sent_bytes() - sent,
                self.registry.requests() - asked,
            )


@contextmanager
def _site(count: int, folder: Path, *, is_private: bool = False) -> Iterator[Site]:
    if absent := missing():
        raise FileNotFoundError(f"install these programs: {', '.join(absent)}")
    with (
        TemporaryDirectory(dir=folder) as homes,
        hosts(2 + count, Path(homes), tracker_nice=TRACKER_NICE) as (_, server, *pullers),
    ):
        yield Site(server, pullers, is_private=is_private)


def _start_mirror(host: Host, options: Sequence[str] = ()) -> int:
    """Start an agent, and return its process id."""
    agent = host.serve("agent", "--oci", *options)
    host.wait_listening(7183)
    return agent.pid


def _layers(scale: Scale) -> tuple[list[int], str]:
    sizes = [scale.of(1000 * kilobytes) for kilobytes in LAYERS_KB]
    return sizes, f"an image of {sum(sizes) / 1e6:.0f} MB in {len(sizes)} layers"


def image_fleet(folder: Path, scale: Scale) -> Iterator[Figure]:
    sizes, words = _layers(scale)
    alone, together = [], []
    rounds = min(scale.rounds, ROUNDS_MAX)
    for _ in range(rounds):
        with _site(HOSTS, folder) as site:
            image = site.new_image(sizes)
            site.registry.host.limit_uplink(UPLINK_MBIT)
            alone.append(site.pull(image, 1, mirrored=False))
            on_each(site.pullers, _start_mirror)
            together.append(site.pull(image, HOSTS, mirrored=True))
    seconds = [one.seconds for one in together]
    yield Figure(
        f"the last of {HOSTS} hosts pulls {words}, registry at {UPLINK_MBIT} Mbit/s",
        "one host's direct pull",
        "s",
        seconds,
        [one.seconds for one in alone],
    )
    copies = [ours.sent_bytes / one.sent_bytes for ours, one in zip(together, alone, strict=True)]
    case = f"sent by the registry to those {HOSTS} hosts"
    yield Figure(case, "one direct pull", "copies", copies, [1.0] * rounds)


def image_requests(folder: Path, scale: Scale) -> Iterator[Figure]:
    sizes = [scale.of(100 * kilobytes) for kilobytes in LAYERS_KB]
    for kind in ("public", "private"):
        with _site(HOSTS, folder, is_private=kind == "private") as site:
            image = site.new_image(sizes)
            direct = site.pull(image, HOSTS, mirrored=False).requests
            site.registry.host.limit_uplink(UPLINK_MBIT)
            on_each(
                site.pullers, partial(_start_mirror, options=("--oci-share", site.registry.name))
            )
            ours = site.pull(image, HOSTS, mirrored=True).requests
        case = f"requests of {HOSTS} hosts for a {kind} image of {len(sizes)} layers"
        yield Figure(case, "their direct pulls", "requests", [ours], [direct])


def image_alone(folder: Path, scale: Scale) -> Iterator[Figure]:
    sizes, words = _layers(scale)
    ours: list[float] = []
    theirs: list[float] = []
    with _site(1, folder) as site, WarmMemory(5 * sum(sizes)) as memory:
        _start_mirror(site.pullers[0])
        for _ in range(scale.rounds):
            image = site.new_image(sizes)
            for seconds, mirrored in ((ours, True), (theirs, False)):
                with memory.lend():
                    seconds.append(site.pull(image, 1, mirrored=mirrored).seconds)
    case = f"one host pulls {words} through its mirror, unlimited link"
    yield Figure(case, "a direct pull", "s", ours, theirs)


def image_memory(folder: Path, scale: Scale) -> Iterator[Figure]:
    megabytes = scale.of(HUGE_MB)
    with _site(1, folder) as site, containerd(site.pullers[0]) as runtime:
        agent = _start_mirror(site.pullers[0])
        runtime.use_only(site.registry.name, MIRROR)
        runtime.fetch(site.new_image([megabytes * 10**6]))
        status = Path(f"/proc/{agent}/status").read_text(encoding="utf-8")
    peak_mib = int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) / 1024
    case = f"peak memory of an agent that mirrors a layer of {megabytes:,} MB"
    yield Figure(case, "our budget", "MiB", [peak_mib], [MEMORY_GOAL_MIB])
