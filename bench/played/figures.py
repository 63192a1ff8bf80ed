"""What one phase of a played fleet has cost. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from bench.played import records, tally
from bench.played.records import Elections, Step


@dataclass(frozen=True, slots=True)
class Phase:
    name: str
    hosts: int
    seconds: float
    is_finished: bool
    tracker_cpu_s: float
    """The CPU time of the busiest tracker."""
    memory_bytes: int
    """The memory of the largest tracker at the end."""
    connections: int
    """The connections at all trackers at the end."""
    elections: Elections
    counts: Mapping[str, int]
    driver_cpu_s: float
    driver_late_s: float
    """The longest delay of a host's timer."""
    back_s: float | None = None
    """The time from a fault until all hosts were connected again."""
    wait_bytes_s: float | None = None
    """What ``rollout --wait`` received, without TLS and headers."""
    steps: Sequence[Step] = field(default=(), repr=False)

    @property
    def step_s(self) -> float:
        """The longest step of any tracker, or 0 if none was long enough for a record."""
        return max((step.cpu_s for step in self.steps), default=0.0)

    @property
    def core_percent(self) -> float:
        return 100 * self.tracker_cpu_s / self.seconds

    @property
    def driver_percent(self) -> float:
        return 100 * self.driver_cpu_s / self.seconds

    @property
    def lost(self) -> int:
        return sum(self.counts.get(kind, 0) for kind in (tally.LEASES_LOST, tally.COPIES_LOST))

    def values(self) -> dict[str, float]:
        found = {
            "seconds": self.seconds,
            "longest_step_ms": 1000 * self.step_s,
            "tracker_ms_per_host": 1000 * self.tracker_cpu_s / self.hosts,
            "tracker_percent": self.core_percent,
            "tracker_mb": self.memory_bytes / 1e6,
            "connections_per_host": self.connections / self.hosts,
            "lost": self.lost,
            **{f"elections_{why}": count for why, count in self.elections._asdict().items()},
            "driver_percent": self.driver_percent,
            "driver_late_ms": 1000 * self.driver_late_s,
            "back_s": self.back_s,
            "wait_bytes_s": self.wait_bytes_s,
        }
        return {key: value for key, value in found.items() if value is not None}

    def lines(self, profile_lines: int = 0) -> list[str]:
        back = "" if self.back_s is None else f", connected after {self.back_s:.1f} s"
        long = sum(step.cpu_s > records.STEP_GOAL_S for step in self.steps)
        counts = sorted(self.counts.items(), key=lambda item: -item[1])
        lines = [
            f"{self.name}: {self.seconds:.1f} s{back}{'' if self.is_finished else ', UNFINISHED'}",
            f"  tracker: {1000 * self.tracker_cpu_s / self.hosts:.2f} ms/host, "
            f"{self.core_percent:.0f} % of a core, longest step {1000 * self.step_s:.0f} ms "
            f"({long} over the goal), {self.memory_bytes / 1e6:.0f} MB, "
            f"{self.connections / self.hosts:.2f} connections/host",
            f"  leases and copies lost: {self.lost}; elections: {self.elections.after_faults} "
            f"after faults, {self.elections.after_long_steps} after long steps, "
            f"{self.elections.others} others",
            f"  driver: {1000 * self.driver_cpu_s / self.hosts:.2f} ms/host, "
            f"{self.driver_percent:.0f} % of a core, up to {1000 * self.driver_late_s:.0f} ms late",
            "  each host: " + ", ".join(f"{key} {n / self.hosts:.4g}" for key, n in counts if n),
        ]
        if self.wait_bytes_s is not None:
            lines.append(f"  rollout --wait: {self.wait_bytes_s:,.0f} bytes/s")
        slow = [step for step in self.steps if step.cpu_s > records.PROFILED_STEP_S]
        over = f"steps over {1000 * records.PROFILED_STEP_S:g} ms"
        for title, steps in ("all steps", self.steps), (over, slow):
            if table := records.profile(steps, profile_lines):
                lines += [f"  {title}: {table[0]}", *(f"    {line}" for line in table[1:])]
        return lines
