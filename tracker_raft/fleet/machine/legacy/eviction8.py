"""The rules of eviction up to cluster version 8. Pure.

An agent may evict a copy unless it is *needed*. A copy is needed in these cases:

* Its host must keep it until the successor of that host runs the reference.
* Its agent is chosen for it, or too few other agents hold it for a demand.
* It is the last copy of a version that is tagged, placed, running, or the last good one.

A version that has halted, and that no host runs, is not needed while its fix is pushed. The version
before the last good one is not needed once the next is released, or cannot be pushed beside it.

Copies on a draining host are needed like any others, but they allow no other agent to evict.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from tracker_raft.fleet.machine.copies.eviction import NAMES_MAX, Need, Purpose
from tracker_raft.fleet.machine.copies.state import CopyState
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.protocol.fields import split_reference


class Eviction8:
    """Decides whether an agent may evict a copy. ``placed`` returns the placed references of a
    name."""

    def __init__(self, state: CopyState, placed: Callable[[str], Iterable[str]]) -> None:
        self.rollouts_of: Callable[[str], Iterable[Rollout]] = lambda name: ()
        """A callback that returns the rollouts of a name's references."""
        self._state = state
        self._placed = placed

    def need(self, peer: str, content: bytes, purpose: Purpose) -> Need | None:
        """Return why ``peer`` must keep its copy, or None if it may evict it."""
        state = self._state
        if running := state.servers.handing_over(peer, content):
            return Need(running, is_planned=True)
        if state.features.earlier_good and (
            self._gives_way_to_a_fix(content) or self._gives_way_to_the_next(peer, content)
        ):
            return None
        demands = state.demands.of_content(content)
        others = state.count_others(peer, content, max((one.least for one in demands), default=1))
        for demand in demands:
            if peer in demand.chosen or others < demand.least:
                record = state.registry.by_name_or_staged(demand.name)
                return Need(record.versioned, is_planned=True)
        name = "" if others else self._protected_version(content)
        return Need(name, is_planned=False) if name else None

    def _gives_way_to_a_fix(self, content: bytes) -> bool:
        registry = self._state.registry
        names = [*registry.names_of(content, 2)]
        if len(names) != 1 or not (halted := self._halted(names[0], content)):
            return False
        history, placed = registry.history(names[0]), {*self._placed(names[0])}
        version, *equal = (one.version for one in history.kept if one.content == content)
        named = {f"{names[0]}@{tag}" for tag, at in history.tags if at == version}
        named |= {f"{names[0]}@v{version}", *names[: history.kept[-1].version == version]}
        fixes = (
            o
            for o in self._state.pushed.attempts.of_name(names[0])
            if o.is_running and o.version > version
        )
        return not equal and named & placed <= {*halted} and any(fixes)

    def _gives_way_to_the_next(self, peer: str, content: bytes) -> bool:
        state, registry = self._state, self._state.registry
        names = [*registry.names_of(content, 2)]
        if len(names) != 1 or not (ways := self._only_ways_back(names[0])):
            return False
        history, demands = registry.history(names[0]), state.demands.of_content(content)
        own, *equal = (one for one in history.kept if one.content == content)
        by_policy = history.kept[-registry.retention.versions_kept(history) :] if demands else ()
        is_tagged = any(at == own.version for _, at in history.tags)
        if equal or is_tagged or own in by_policy or own.version not in ways:
            return False
        if not ways[own.version]:
            return True
        is_pushed = any(one.is_running for one in self._state.pushed.attempts.of_name(names[0]))
        is_counted = any(peer in one.chosen for one in demands)
        return is_pushed and state.pressure.spare_bytes(peer) < (0 if is_counted else own.size)

    def _halted(self, name: str, content: bytes) -> list[str]:
        """Return the references of ``name`` that have halted at this content, if no host runs
        it."""
        return [
            one.name
            for one in self.rollouts_of(name)
            if one.is_halted and one.target and one.target.content == content
            if not any(row.runs == one.target.version for row in one.rows.values())
        ]

    def _only_ways_back(self, name: str) -> dict[int, bool]:
        """Return the versions that are spared only because they were good before the last good one.
        Each maps to whether an undo would go there now."""
        found, used = dict[int, bool](), set[int]()
        for rollout in self.rollouts_of(name):
            target = rollout.target.version if rollout.target else 0
            used.update(rollout.versions, [target])
            if (good := rollout.good) is not None:
                used.add(good.version)
                found[good.before] = found.get(good.before, False) or target in (0, good.version)
        return {version: is_next for version, is_next in found.items() if version not in used}

    def _protected_version(self, content: bytes) -> str:
        """Return a version with this content whose last copy must stay, or an empty text."""
        registry = self._state.registry
        for count, name in enumerate(registry.names_of(content, NAMES_MAX + 1)):
            history = registry.history(name)
            records, tags = history.kept, dict(history.tags)
            meant: list[int | None] = [
                *tags.values(),
                *dict(self._state.pushed.used_by_rollouts(name)),
            ]
            for reference in self._placed(name):
                which = split_reference(reference)[1]
                meant.append(tags.get(which) if isinstance(which, str) else which)
                if which is None:
                    meant.append(records[-1].version)
            for record in records:
                if record.content == content and (record.version in meant or count == NAMES_MAX):
                    return f"{name}@v{record.version}"
        return ""
