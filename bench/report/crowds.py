"""A model reaches many hosts over unlimited links: what each host spends, beside a bare chain."""

from __future__ import annotations

import statistics
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.harness.hosts import PROGRAM, hosts
from bench.report import costs, own_core
from bench.report.figure import Figure
from bench.report.fleet import ROUNDS_MAX, TRACKER_NICE, Cost, Fleet
from bench.report.transfers import Scale
from bench.rivals import torrents

MEGABYTES, KIB = 300, 1024
CHAIN = "a bare chain of Python loops"
WITH_PIECES = """
import runpy, peer.files.source.scan
peer.files.source.scan.piece_bytes_for = lambda _: {}
runpy.run_module("peer", run_name="__main__")
"""
"""A publisher that cuts a small file as it would cut a large one."""


@dataclass(frozen=True, slots=True)
class Crowd:
    agents: int
    piece_kib: int | None = None
    sets_ceilings: bool = False

    @contextmanager
    def _fleet(self, folder: Path, size: int) -> Iterator[Fleet]:
        with (
            TemporaryDirectory(dir=folder) as homes,
            hosts(2 + self.agents, Path(homes), tracker_nice=TRACKER_NICE) as every,
        ):
            yield Fleet(every, size, None)

    def measure(self, folder: Path, scale: Scale) -> Iterator[Figure]:
        """Without libtorrent, this gives the other rows and then raises ImportError."""
        size, has_rival = scale.of(MEGABYTES) * 10**6, not torrents.absent()
        rounds, piece_bytes = range(min(scale.rounds, ROUNDS_MAX)), (self.piece_kib or 512) * KIB
        program, among = PROGRAM, f"among {self.agents}"
        if self.piece_kib:
            program = PROGRAM[0], "-c", WITH_PIECES.format(piece_bytes)
            among += f", with pieces of {self.piece_kib // KIB} MiB"
        ours, chain, rival = [], [], []
        for _ in rounds:
            with self._fleet(folder, size) as fleet:
                chain.append(fleet.by_chain(piece_bytes))
                if has_rival:
                    rival.append(fleet.by_libtorrent())
                ours.append(fleet.by_agents(program, is_warm=True))

        def per_gib(spent: Sequence[Cost], field: str) -> list[float]:
            return [getattr(cost, field) * 2**30 / size for cost in spent]

        case = f"a host's user time {among}"
        yield Figure(case, CHAIN, "s/GiB", per_gib(ours, "user_s"), per_gib(chain, "user_s"))
        if self.sets_ceilings:
            yield Figure(
                f"a host's whole CPU time {among}",
                CHAIN,
                "s/GiB",
                per_gib(ours, "cpu_s"),
                per_gib(chain, "cpu_s"),
                limit=f"each core of a host {among}",
            )
        torrents.require()
        ours_s, rival_s = (statistics.median(per_gib(one, "cpu_s")) for one in (ours, rival))
        yield Figure(
            f"{size // 10**6} MB on the last host {among}, unlimited links",
            "libtorrent, unencrypted",
            "s",
            [cost.seconds for cost in ours],
            [cost.seconds for cost in rival],
            f"a host's whole CPU time is {ours_s:.1f} s/GiB, and libtorrent's {rival_s:.1f}",
        )


@dataclass(frozen=True, slots=True)
class OwnCore(Crowd):
    """A crowd whose first receiver has a core of its own, so that no wait for a core counts."""

    def measure(self, folder: Path, scale: Scale) -> Iterator[Figure]:
        size = scale.of(MEGABYTES) * 10**6
        spent: list[own_core.Spent] = []
        chain, ours = [], []
        for _ in range(min(scale.rounds, ROUNDS_MAX)):
            with self._fleet(folder, size) as fleet:
                fleet.watch_first = lambda pid: own_core.watching(pid, size, folder / "spy", spent)
                while costs.needs_more([one.lock_s * size / 2**30 for one in spent]):
                    fleet.by_chain(512 * KIB)
                chain.append(own_core.Spent(*map(statistics.mean, zip(*spent, strict=True))))
                fleet.by_agents(is_warm=True)
                ours.append(spent[-1])
                spent.clear()
        host = f"a host among {self.agents}"
        copies = statistics.median(one.copies_sent for one in ours)
        yield Figure(
            f"{host}, on a core of its own, holds the interpreter lock",
            CHAIN,
            "s/GiB",
            [one.lock_s for one in ours],
            [one.lock_s for one in chain],
            note=f"it sent {copies:.1f} copies",
            limit=f"the interpreter lock of {host}",
        )
        ours_s, chain_s = ([one.receiving_s for one in some] for some in (ours, chain))
        mbit = 8 * 2**30 / 1e6 / statistics.median(ours_s)
        busy = statistics.median(one.cpu_s for one in ours)
        yield Figure(
            f"that host among {self.agents} receives the file, while all others share one core",
            CHAIN,
            "s/GiB",
            ours_s,
            chain_s,
            note=f"{mbit:.0f} Mbit/s; its CPU time is {busy:.1f} s/GiB",
        )


CROWDS = {
    "model-5": Crowd(5),
    "model-5-core": OwnCore(5),
    "model-9": Crowd(9),
    "model-16": Crowd(16, sets_ceilings=True),
    "model-16-core": OwnCore(16),
    "model-16-shard": Crowd(16, piece_kib=2048),
    "model-32": Crowd(32),
}
