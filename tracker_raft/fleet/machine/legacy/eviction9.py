"""The rules of eviction at cluster version 9. Pure.

They use today's reasons, but while a push may still fail, it takes neither the only source of a
version nor the last copy of the good version before the last one. Only an overdue version is
expendable.
"""

from __future__ import annotations

from tracker_raft.fleet.machine.attempts import Attempt
from tracker_raft.fleet.machine.copies.eviction import NAMES_MAX, Eviction, Need, Purpose
from tracker_raft.protocol.deletion_rules import Pressure, Reason, standing


class Eviction9(Eviction):
    def need(self, peer: str, content: bytes, purpose: Purpose) -> Need | None:
        registry, servers, arriving = self._registry, self._state.servers, purpose.content
        names = registry.names_of(arriving, NAMES_MAX) if arriving else []
        released = [one for one in names if servers.is_released(one, arriving)]
        pushed = [one.name for one in self._pushed.attempts.running_with(arriving)]
        is_copy = arriving and (not names or self._state.demands.of_content(arriving))
        may_fail = (purpose.is_asked and self._is_pushed_to(peer)) or (is_copy and not released)
        (asked, others), needs = self._asked(peer, content), []
        for version, reasons in self.reasons(peer, content, arriving).items():
            name, _, number = version.partition("@v")
            is_next = purpose.is_last_resort and name in (*pushed, *released)
            left = standing(reasons, Pressure.NEXT_VERSION if is_next else Pressure.ROOM)
            if left or (may_fail and name and not others and self._resists(name, number, reasons)):
                is_planned = version in asked or bool(servers.handing_over(peer, content))
                needs.append(Need(version, is_planned))
        return max(needs, key=lambda one: one.is_planned, default=None)

    def _resists(self, name: str, number: str, reasons: set[Reason]) -> bool:
        """Whether a last copy stays for a push, although it would give way to a release."""
        is_earlier_good = (int(number), Reason.SURPLUS) in self._registry.retention.uses(name)
        return is_earlier_good or Reason.ONLY_SOURCE in reasons

    def _is_pushed_to(self, peer: str) -> bool:
        """Whether the agent is chosen for a running push, which may have taken the room."""
        attempts, demands = self._pushed.attempts, self._state.demands
        pushes = (attempts.get(*lease[1:]) for lease in attempts.leases)
        asking = (d for o in pushes if o and o.is_running for d in demands.of_content(o.content))
        return any(peer in one.chosen for one in asking)

    def evicted(self, peer: str, content: bytes, purpose: Purpose) -> None:
        for name in self._registry.names_of(content, NAMES_MAX) if purpose.is_last_resort else ():
            self._pushed.overdue.review(name, content)

    def _expendable(self, name: str, push: Attempt | None) -> set[int]:
        return self._pushed.overdue_versions(self._registry, name)
