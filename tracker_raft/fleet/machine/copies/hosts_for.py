"""Which hosts may take a version, and why the others may not. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from tracker_raft.errors import TooFewHosts
from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.table import AgentRow, AgentTable
from tracker_raft.fleet.protocol.agents import parse_labels
from tracker_raft.fleet.protocol.staging import CheckPush
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.protocol.namespaces import namespace_of

HOSTS_NAMED_MAX: Final = 3
"""The most hosts that an error message names for each reason why they cannot take a version."""


class HostsFor:
    """Checks before a push that enough hosts can take the version. It rules out a host only when
    that is certain; agents report other obstacles later."""

    def __init__(self, agents: AgentTable, holders: HolderTable, spaces: NamespaceTable) -> None:
        self._agents = agents
        self._holders = holders
        self._namespaces = spaces

    def require(self, wanted: CheckPush) -> list[str]:
        """Return the agents that may take the pushed version, in no order. Raises
        :class:`TooFewHosts`."""
        able = [one for one in self._agents.rows() if not (one.gone or one.store)]
        causes = list[str]()
        for is_unfit, cause, cure in self._tests(wanted):
            if unfit := {one.peer: one.about.host for one in filter(is_unfit, able)}:
                able = [one for one in able if one.peer not in unfit]
                hosts, more = sorted(unfit.values()), len(unfit) - HOSTS_NAMED_MAX
                named = ", ".join(hosts[:HOSTS_NAMED_MAX]) + f" and {more} more" * (more > 0)
                causes.append(f"{named}: {cause} ({cure}). ")
        least = 1 if wanted.or_fewer else wanted.copies
        if len(able) < least:
            needed = "1 copy is" if least == 1 else f"{least} copies are"
            there = {0: "no agent", 1: "1 agent"}.get(len(able), f"{len(able)} agents")
            raise TooFewHosts(
                f"{needed} wanted, and {there} can keep {wanted.name!r}; nothing was published. "
                f"{''.join(causes)}Start 'p2p-cluster agent' on more hosts"
                f"{', or ask for fewer copies' if able else ''}"
            )
        return [one.peer for one in able]

    def _tests(self, wanted: CheckPush) -> list[tuple[Callable[[AgentRow], bool], str, str]]:
        selector, sees = parse_labels(wanted.on).items(), self._namespaces.readers(wanted.name)
        space, has_base = namespace_of(wanted.name), self._holders.of(wanted.base)
        return [
            (
                lambda one: not selector <= one.labels.items(),
                f"without the labels {wanted.on}",
                "'p2p-cluster agents' shows the labels",
            ),
            (self._agents.is_draining, "draining", "'p2p-cluster drain HOST --undo' ends that"),
            (
                lambda one: sees is not None and not sees(one.about.actor),
                f"no role in the closed namespace {space!r}",
                f"an owner gives one with 'p2p-cluster namespace grant {space} USER --as reader'",
            ),
            (
                lambda one: self._holders.get(one.peer) is None,
                "an agent that has not reported its copies yet",
                "try again shortly; upgrade it if it runs a release before 0.3.0",
            ),
            (
                # A holder of the base needs room only for the new files, and checks that itself.
                lambda one: self._lacks_room(one, wanted) and one.peer not in has_base,
                f"no room for {wanted.size:,} bytes",
                "raise the agent's --limit, or free its disk",
            ),
        ]

    def _lacks_room(self, agent: AgentRow, wanted: CheckPush) -> bool:
        """Return whether an agent certainly has no room for the version. A store that holds
        anything may share files with the version, and so need less than its size."""
        if not 0 < agent.about.store_limit_bytes < wanted.size:
            holder = self._holders.get(agent.peer)
            if holder is None or not holder.has_reported or holder.room_bytes >= wanted.size:
                return False
            if agent.reports or any(self._holders.contents(agent.peer)):
                return False
        return agent.peer not in self._holders.of(wanted.content)
