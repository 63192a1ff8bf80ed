"""Limits what the progress of a whole fleet costs the log. Pure.

A fetch's percentage and rate, and the size of a store, are *passing* facts: only people read them,
and the next report replaces them. Every tracker must apply each report that is logged.

Rules
-----
* While at most :data:`FEW` hosts have such news or lack the version, each report is logged.
* Beyond that, a tracker logs :data:`LOGGED_PER_S` reports a second, all together. The hosts take
  turns, and the reply tells each how long to wait. Any other report only renews the lease.
* Failures, labels and the reports of an agent that owes a pushed copy are never passing. Spares
  depend on the latter (:mod:`tracker_raft.fleet.machine.copies.spares`).
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import takewhile
from typing import Final

from tracker_raft.fleet.protocol.agents import AgentReport, FetchState, ReportAgent
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor

LOGGED_PER_S: Final = 100
FEW: Final = 2 * LOGGED_PER_S
"""This many hosts stay within the limit, because an agent reports its progress every 2 s."""
COUNTED_S: Final = 25.0
"""How long a host counts after a passing report. Its next heartbeat comes sooner."""


def is_passing(machine: TrackerMachine, said: ReportAgent, actor: Actor | None) -> bool:
    """Return whether a report differs from the agent's logged one in passing facts at most."""
    copies = machine.placements.copies
    if (agent := machine.placements.progress.live(said.peer)) is None:
        return False
    about = agent.about
    lasting = about.host, about.labels, about.store_limit_bytes, about.actor, agent.ttl_ms
    return (
        lasting == (said.host, said.labels, said.store_limit_bytes, actor, said.lease_ms)
        and _failures(about.reports) == _failures(said.reports)
        and about.codes == said.codes
        and not any(copies.demands.lacked_by(said.peer))
        and not any(copies.checks.owed_by(said.peer))
    )


def _failures(reports: Iterable[AgentReport]) -> list[AgentReport]:
    return [one for one in reports if one[1] == FetchState.FAILED]


def hosts_lacking(machine: TrackerMachine, content: bytes) -> int:
    """Estimate how many hosts have yet to fetch a placed content."""
    rollouts = machine.placements.rollouts
    targets = ((name, one.target) for name, one in rollouts.current.all.items())
    names = (name for name, target in targets if target is not None and target.content == content)
    hosts = max(map(rollouts.members.count, names), default=0)
    return hosts - machine.overview().size_of(content).seeders


class ProgressBudget:
    """Chooses the passing reports that one tracker logs. Times are monotonic."""

    def __init__(self) -> None:
        self._hosts: dict[str, tuple[float, float | None]] = {}
        """When each host sent its last passing report, and when one was last chosen. The host that
        has been silent longest is first."""
        self._lacking: dict[bytes, int] = {}
        self._chosen: dict[str, bytes] = {}

    def crowd(self, machine: TrackerMachine, said: ReportAgent, now_s: float) -> int:
        """Count a passing report, and return the number of hosts that share the budget."""
        _, chosen_s = self._hosts.pop(said.peer, (now_s, None))
        self._hosts[said.peer] = now_s, chosen_s
        crowd = len(self._hosts)
        for content, *_ in said.reports:
            if content not in self._lacking:
                self._lacking[content] = hosts_lacking(machine, content)
            crowd = max(crowd, self._lacking[content])
        return crowd

    def has_turn(self, peer: str, crowd: int, now_s: float) -> bool:
        """Return whether the report that was just counted goes into the next batch."""
        _, chosen_s = self._hosts[peer]
        is_due = chosen_s is None or now_s - chosen_s >= interval_s(crowd)
        return is_due and len(self._chosen) < LOGGED_PER_S

    def choose(self, peer: str, packed: bytes, now_s: float) -> None:
        self._hosts[peer], self._chosen[peer] = (now_s, now_s), packed

    def withdraw(self, peer: str) -> None:
        """Drop a host's report from the next batch, because a newer one has come."""
        self._chosen.pop(peer, None)

    def batch(self, now_s: float) -> list[bytes]:
        """Remove and return the chosen reports as packed log operations. Call it every second."""
        hosts = self._hosts
        for peer in [*takewhile(lambda peer: hosts[peer][0] < now_s - COUNTED_S, hosts)]:
            del hosts[peer]
        chosen, self._chosen, self._lacking = self._chosen, {}, {}
        return [*chosen.values()]


def interval_s(crowd: int) -> float:
    """Return the time between two reports of a host at which this many stay within the limit."""
    return crowd / LOGGED_PER_S
