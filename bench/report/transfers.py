"""Whole commands between hosts, each beside a rival or a limit. Every copy is compared."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.harness.certificates import make_certificate
from bench.harness.children import End
from bench.harness.hosts import FRAME_OVERHEAD, PROGRAM, Host, hosts
from bench.harness.measure import MIB, random_file, same_and_remove
from bench.harness.memory import WarmMemory
from bench.report.figure import Figure
from bench.rivals import torrents

LINK_MBIT, FLOW_MBIT = 400, 50
DELAY_S = 0.075
"""In each direction."""
BARE_PYTHON = """
import ssl, sys, urllib.request, click
context = ssl.create_default_context(cafile=sys.argv[1])
open("copy", "wb").write(urllib.request.urlopen(sys.argv[2], context=context).read())
"""
PEAK_MEMORY = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss / 1024)
"""


@dataclass(frozen=True, slots=True)
class Scale:
    rounds: int
    share: float = 1.0
    """Of the usual sizes; less for a quick look."""

    def of(self, count: int) -> int:
        return max(1, round(count * self.share))


class Pair:
    """A host that serves its home, also by nginx, and one that fetches from it."""

    def __init__(self, giver: Host, taker: Host) -> None:
        self.giver, self.taker = giver, taker
        self.seeders: dict[str, subprocess.Popen[bytes]] = {}
        self.certificate, self.key = make_certificate(giver.home, giver.address)
        (giver.home / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {giver.home}/nginx.pid; events {{}} http {{"
            f"access_log off; sendfile on; server {{ listen 443 ssl; listen 80; root {giver.home};"
            f"ssl_protocols TLSv1.3; ssl_certificate {self.certificate}; "
            f"ssl_certificate_key {self.key}; }} }}"
        )
        giver.start("nginx", "-e", "stderr", "-c", giver.home / "nginx.conf")

    def share(self, name: str, size: int, *options: str) -> Path:
        random_file(self.giver.home / name, size)
        self.seeders[name] = self.giver.serve("share", name, "--name", name, *options)
        os.sync()
        return self.giver.home / name

    def url(self, name: str) -> str:
        return f"https://{self.giver.address}/{name}"

    def timed(self, source: Path, *command: object) -> Callable[[], float]:
        """Measures a command that writes ``copy``."""

        def seconds() -> float:
            begun_s = time.perf_counter()
            self.taker.run(*command)
            took_s = time.perf_counter() - begun_s
            same_and_remove(source, self.taker.home / "copy")
            return took_s

        return seconds

    def get(self, source: Path, *options: str) -> Callable[[], float]:
        return self.timed(source, *PROGRAM, "get", source.name, "-o", "copy", *options)

    def curl(self, source: Path, url: str) -> Callable[[], float]:
        return self.timed(source, "curl", "-sSf", "--cacert", self.certificate, "-o", "copy", url)


def _warm(memory: WarmMemory, measure: Callable[[], float]) -> Callable[[], float]:
    def seconds() -> float:
        with memory.lend():
            return measure()

    return seconds


def large_file(folder: Path, scale: Scale) -> Iterator[Figure]:
    mib = scale.of(1024)
    with hosts(2, folder) as (giver, taker), WarmMemory(2 * mib * MIB) as memory:
        pair = Pair(giver, taker)
        source = pair.share("large", mib * MIB)
        ours, curl = pair.get(source), pair.curl(source, pair.url("large"))
        yield Figure.in_turns(
            f"`get` of {mib:,} MiB",
            "curl over HTTPS from nginx",
            scale.rounds,
            _warm(memory, ours),
            _warm(memory, curl),
        )

        def transfer() -> float:
            done = taker.p2p("get", "large", "-o", "copy", "--json").splitlines()[-1]
            same_and_remove(source, taker.home / "copy")
            return float(json.loads(done)["seconds"])

        torrent = folder / "torrent"
        torrents.require()
        torrents.make(source, torrent)

        def end(host: Host, role: str, *more: str) -> End:
            arguments = role, str(torrent), str(host.home), host.address, *more
            return torrents.end(*arguments, enter=host.space.enter)

        def libtorrent() -> float:
            with end(taker, "fetch", giver.address) as fetching:
                fetching.tell([seeder.said["port"]])
                times = fetching.hear()
            same_and_remove(source, taker.home / "large")
            return float(times["ended"] - times["begun"])

        with end(giver, "seed") as seeder:
            yield Figure.in_turns(
                "the same transfer without start-up",
                "libtorrent, unencrypted",
                scale.rounds,
                _warm(memory, transfer),
                _warm(memory, libtorrent),
            )


def small_file(folder: Path, scale: Scale) -> Iterator[Figure]:
    with hosts(2, folder) as (giver, taker):
        pair = Pair(giver, taker)
        source = pair.share("small", MIB)
        bare = sys.executable, "-c", BARE_PYTHON, pair.certificate, pair.url("small")
        yield Figure.in_turns(
            "`get` of 1 MiB",
            "a bare Python download",
            3 * scale.rounds,
            pair.get(source),
            pair.timed(source, *bare),
        )


def far_seeder(folder: Path, scale: Scale) -> Iterator[Figure]:
    megabytes = scale.of(600)
    with hosts(2, folder) as (giver, taker), WarmMemory(2 * megabytes * MIB) as memory:
        pair, at = Pair(giver, taker), giver.address
        relay = sys.executable, "-m", "bench.report.relay", DELAY_S, at, "7101:7100", "4443:443"
        giver.start(*relay, ready="relaying")
        behind_relay = "--listen", f"{at}:7100", "--advertise", f"{at}:7101"
        source = pair.share("far", megabytes * 10**6, *behind_relay)
        yield Figure.in_turns(
            f"{megabytes} MB from a seeder {2000 * DELAY_S:.0f} ms away",
            "one HTTPS stream through the same relay",
            scale.rounds,
            _warm(memory, pair.get(source)),
            _warm(memory, pair.curl(source, f"https://{at}:4443/far")),
        )


def capped_flows(folder: Path, scale: Scale) -> Iterator[Figure]:
    megabytes, rounds = scale.of(400), max(1, scale.rounds // 2)
    with hosts(2, folder) as (giver, taker), WarmMemory(2 * megabytes * MIB) as memory:
        pair = Pair(giver, taker)
        giver.limit_flows(LINK_MBIT, FLOW_MBIT)
        get = _warm(memory, pair.get(pair.share("capped", megabytes * 10**6)))
        seconds = [get() for _ in range(rounds)]
    yield Figure(
        f"{megabytes} MB from one seeder, each flow capped at {FLOW_MBIT} of {LINK_MBIT} Mbit/s",
        "one copy over the whole link",
        "s",
        seconds,
        [megabytes * FRAME_OVERHEAD * 8 / LINK_MBIT] * rounds,
    )


def many_files(folder: Path, scale: Scale) -> Iterator[Figure]:
    count = scale.of(50_000)
    with hosts(2, folder) as (giver, taker):
        source = giver.home / "tree"
        for number in range(count):
            (place := source / str(number // 500)).mkdir(parents=True, exist_ok=True)
            (place / str(number)).write_bytes(os.urandom(10_000))
        giver.serve("share", "tree", "--name", "tree")

        def get_s(*options: str) -> float:
            """Time one get. Its copy stays, because ext4 creates files slowly after deletions."""
            copy = taker.home / f"copy-{time.monotonic_ns()}"
            os.sync()
            begun_s = time.perf_counter()
            taker.p2p("get", "tree", "-o", copy, *options)
            took_s = time.perf_counter() - begun_s
            subprocess.run(["diff", "-rq", source, copy], check=True)
            return took_s

        def through_a_new_agent() -> float:
            agent = taker.serve("agent", "--store", f"store-{time.monotonic_ns()}")
            took_s = get_s()
            agent.terminate()
            agent.wait()
            return took_s

        yield Figure.in_turns(
            f"{count:,} files of 10 kB through the agent",
            "`get --no-agent`",
            min(scale.rounds, 3),
            through_a_new_agent,
            lambda: get_s("--no-agent"),
        )


def memory(folder: Path, scale: Scale) -> Iterator[Figure]:
    mib = scale.of(10 * 1024)
    with hosts(2, folder) as (giver, taker):
        source = Pair(giver, taker).share("huge", mib * MIB)
        peak = taker.run(sys.executable, "-c", PEAK_MEMORY, *PROGRAM, "get", "huge", "-o", "copy")
        same_and_remove(source, taker.home / "copy")
    yield Figure(
        f"peak memory of a `get` of {mib:,} MiB", "our budget", "MiB", [float(peak)], [100]
    )
