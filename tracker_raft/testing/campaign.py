"""Carries out ``p2p-cluster chaos``: it puts a cluster under load and faults, and records the run
so that it can be judged later too."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from pathlib import Path
from types import TracebackType
from typing import Any, Protocol, Self

from msgspec import Struct

from tracker_raft.errors import Damaged, NotFound, P2PError
from tracker_raft.testing.chaos import Chaos
from tracker_raft.testing.cluster import ChaosCluster
from tracker_raft.testing.directories import remove_leftovers
from tracker_raft.testing.evidence import Observations, Transfer
from tracker_raft.testing.footprint import Meter, lasting_strays
from tracker_raft.testing.linearizability import History
from tracker_raft.testing.transfers import Transfers
from tracker_raft.testing.workload import CLIENTS, Workload
from tracker_raft.versions import SOFTWARE

HISTORY_NAME = "history.jsonl"
RUN_NAME = "run.json"
AGENTS = 3
"""The number of agents that ``p2p-cluster chaos`` starts by default."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a chaos run, which are all that is needed to repeat it."""

    seed: int
    minutes: float
    nodes: int = 3
    nemeses: tuple[str, ...] = ()
    """The names of the faults to inject. An empty tuple means all."""
    agents: int = 0

    @property
    def command(self) -> str:
        """The command line that repeats this run."""
        words = [f"p2p-cluster chaos --minutes {self.minutes:g} --seed {self.seed}"]
        words += [f"--nodes {self.nodes}"] * (self.nodes != 3)
        words += [f"--agents {self.agents}"] * (self.agents != AGENTS)
        return " ".join([*words, *(f"--nemesis {name}" for name in self.nemeses)])


class CampaignRun(Struct):
    """The record of a finished chaos run: its plan, its history and its observations."""

    plan: Plan
    began: str
    """The start of the run in ISO 8601 and UTC, for display."""
    software: str
    history: History
    evidence: Observations

    def save(self, directory: Path) -> None:
        """Write the run to two files in ``directory``, which :meth:`load` reads. Raises
        ``OSError``."""
        self.history.save(directory / HISTORY_NAME)
        value = {
            "plan": asdict(self.plan),
            "began": self.began,
            "software": self.software,
            "evidence": self.evidence.to_json(),
        }
        (directory / RUN_NAME).write_text(json.dumps(value), encoding="utf-8")

    @classmethod
    def load(cls, directory: Path) -> Self:
        """Read a saved run from ``directory``. Raise :class:`NotFound` if there is none, and
        :class:`Damaged` if it cannot be read."""
        try:
            value: dict[str, Any] = json.loads((directory / RUN_NAME).read_text(encoding="utf-8"))
            plan = value["plan"]
            plan["nemeses"] = tuple(plan["nemeses"])
            history = History.load(directory / HISTORY_NAME)
            evidence = Observations.from_json(value["evidence"])
            return cls(Plan(**plan), value["began"], value["software"], history, evidence)
        except FileNotFoundError as error:
            raise NotFound(f"no run in {directory}: there is no {error.filename}") from None
        except (KeyError, TypeError, ValueError) as error:
            raise Damaged(f"the run in {directory} cannot be read: {error!r}") from None


class ReleaseLoad(Protocol):
    """The fleet's share of a campaign. It pushes releases to the agents during a ``with`` block."""

    done: dict[str, list[Transfer]]
    """The outcomes of its checks, by the promise that each one tests."""
    problems: list[str]

    def __enter__(self) -> Self: ...

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None: ...

    def check_without_trackers(self) -> None:
        """Check, after the block, that the hosts work while all trackers are down."""


def carry_out(
    plan: Plan,
    make_releases: Callable[[ChaosCluster, Callable[[], float]], ReleaseLoad],
    progress: Callable[[str], None],
) -> tuple[CampaignRun, Path]:
    """Carry out a chaos run. Return its record, and the directory that holds it and the trackers'
    data.

    ``make_releases`` takes the cluster, and a function that returns the seconds since the run
    began. ``progress`` is called with each fault as it begins, and when they are over. The
    directory is the caller's to remove.
    Raises :class:`~tracker_raft.errors.LocalError` when the cluster does not start.
    """
    began = datetime.now(UTC).isoformat(timespec="seconds")
    remove_leftovers()
    cluster = ChaosCluster.up(plan.nodes, agents=plan.agents)
    load = Workload(cluster)
    problems: list[str] = []
    try:
        meter = Meter(cluster, load.history.now)
        transfers = Transfers(cluster, load.history.now)
        releases = make_releases(cluster, load.history.now)
        with releases if plan.agents else nullcontext(), load, meter, transfers:
            _under_faults(plan, cluster, load, progress, problems)
            progress("the faults are over; waiting for clients and peers, then checking")
        evidence = load.evidence()
        evidence.samples, evidence.transfers = meter.samples, transfers.done
        try:
            releases.check_without_trackers()
        except P2PError as error:
            problems.append(f"without trackers: {error}")
        evidence.releases = releases.done
        problems += [*transfers.problems, *releases.problems]
        problems += [f"{name} is left" for name in lasting_strays(cluster)]
        directory = Path(cluster.keep())
    finally:
        try:
            cluster.down()
        except AssertionError as error:
            problems.append(str(error))
    evidence.problems += problems
    run = CampaignRun(plan, began, SOFTWARE, load.history, evidence)
    run.save(directory)
    return run, directory


def _under_faults(
    plan: Plan,
    cluster: ChaosCluster,
    load: Workload,
    progress: Callable[[str], None],
    problems: list[str],
) -> None:
    def began(fault: str) -> None:
        progress(f"{load.history.now():7.1f} s  {fault:32} {load.acknowledged:9,} acknowledged")

    chaos = Chaos(
        cluster, seed=plan.seed, nemeses=plan.nemeses, history=load.history, progress=began
    )
    try:
        load.wait_for(CLIENTS)  # else the first outage is the start of the clients
        with chaos:
            chaos.wait(plan.minutes * 60)
    except Exception as error:  # noqa: BLE001 a fault that does not heal is a finding
        problems.append(f"{chaos}: {error}")
        with suppress(P2PError):
            cluster.heal()
