"""Makes room for placed versions on hosts that are full of kept ones. Pure.

A host is *pressed* from when a placed version fails there until it lacks none. It then has an
allowance for kept versions: its room, less what the placed ones need. Sizes ignore the files that
versions share, so only a failure moves anything.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from tracker_raft.fleet.machine.agents.holders import HolderTable
from tracker_raft.fleet.machine.agents.table import AgentRow
from tracker_raft.fleet.machine.copies.conditions import Failures, check_peer_and_number
from tracker_raft.fleet.machine.copies.demands import DemandTable
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import INTEGER_MAX

_MARGIN: Final = 16
"""The divisor for a version's overhead on disk: its manifest and partial blocks take up to 1/16 of
its size."""


class Pressure:
    """Tracks the hosts on which kept versions must make room for placed ones. ``placed_on`` returns
    the references that are placed on an agent."""

    def __init__(
        self,
        digest: Digest,
        holders: HolderTable,
        demands: DemandTable,
        failures: Failures,
        placed_on: Callable[[str], Iterable[str]],
    ) -> None:
        self._allowances = KeyedRows[int]("pressed", digest)
        self._holders = holders
        self._demands = demands
        self._failures = failures
        self._placed_on = placed_on

    def __bool__(self) -> bool:
        return bool(self._allowances)

    def allowance(self, peer: str) -> int | None:
        """Return how many bytes of kept versions a host that is short of room may hold, or None if
        it is not short."""
        return self._allowances.get(peer)

    def is_over(self, peer: str) -> bool:
        """Return whether a host's kept versions exceed its allowance, even without those that are
        moving away."""
        allowance, demands = self.allowance(peer), self._demands
        return (
            allowance is not None
            and demands.kept_bytes[peer] - demands.leaving_bytes[peer] > allowance
        )

    def placed(self, peer: str) -> dict[bytes, int]:
        """The contents that are placed on an agent, with their sizes."""
        return dict(one for one in map(self._demands.resolve, self._placed_on(peer)) if one[0])

    def update(self, agent: AgentRow) -> bool:
        """Recompute an agent's allowance for kept versions after its report, and return whether it
        changed."""
        before, after = self.allowance(agent.peer), self._measure(agent)
        self._allowances.put((agent.peer,), after)
        return before != after

    def _measure(self, agent: AgentRow) -> int | None:
        peer, holder = agent.peer, self._holders.get(agent.peer)
        failed, was_pressed = self._failures.of(agent), self.allowance(peer) is not None
        if holder is None or not holder.has_reported or not (failed or was_pressed):
            return None
        placed, limit = self.placed(peer), agent.about.store_limit_bytes or INTEGER_MAX
        lacking = {
            content: size
            for content, size in placed.items()
            if size <= limit and peer not in self._holders.of(content)
        }
        if not lacking or not (was_pressed or lacking.keys() & failed):
            return None
        needed = sum(lacking.values())
        both = self._kept_among(peer, placed)
        return min(max(0, holder.room_bytes - needed - needed // _MARGIN) + both, INTEGER_MAX)

    def spare_bytes(self, peer: str) -> int:
        """Return an agent's room beside the copies that it is chosen for. It may be negative."""
        holder = self._holders.get(peer)
        kept = self._demands.kept_bytes[peer] - self._kept_among(peer, self.placed(peer))
        return (holder.room_bytes if holder else 0) - kept

    def _kept_among(self, peer: str, placed: Iterable[bytes]) -> int:
        """Return the bytes that are both kept and placed here, and so need no room twice."""
        demands = (one for content in placed for one in self._demands.of_content(content))
        return sum(one.size for one in demands if one.is_kept and peer in one.chosen)

    def end(self, peer: str) -> None:
        self._allowances.put((peer,), None)

    def table(self) -> Table:
        """Describe the snapshot table ``pressed``: (peer, allowance)."""
        return self._allowances.table(check_peer_and_number)
