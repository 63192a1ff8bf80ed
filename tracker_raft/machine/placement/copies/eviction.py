"""Decides whether an agent may evict a copy, from cluster version 9 on. Pure.

Agents that free their disks on their own could all drop the same version, so each one asks first.
This module only gathers the facts and names the pressure. :mod:`~machine.names.reasons` turns the
facts into reasons, and the table of :mod:`tracker_raft.protocol.reasons` decides.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cache
from typing import Final, NamedTuple

from tracker_raft.machine.names.reasons import Copy, copy_reasons, version_reasons
from tracker_raft.machine.placement.copies.state import CopyState
from tracker_raft.protocol.hashed_files import MIRROR_NAMESPACE
from tracker_raft.protocol.reasons import Pressure, Reason, standing
from tracker_raft.protocol.records import FileRecord

NAMES_MAX: Final = 16
"""This many names of a content are searched for reasons. A content with more counts as tagged."""
_PLANNED: Final = frozenset({Reason.KEPT, Reason.SURPLUS, Reason.HANDOVER})


class Need(NamedTuple):
    """The version for which a copy must stay."""

    name: str
    """The version, as ``NAME@vN``."""
    is_planned: bool
    """Whether the trackers replace the copy on their own when its host is drained."""


class Purpose(NamedTuple):
    """What an agent makes room for."""

    content: bytes = b""
    is_last_resort: bool = False
    is_pushed_to: bool = False
    """Whether the agent is chosen for a running push, which may have taken the room."""


ANY_PURPOSE: Final = Purpose()


class Eviction:
    def __init__(self, state: CopyState) -> None:
        self._state, self._registry = state, state.registry

    def need(self, peer: str, content: bytes, purpose: Purpose) -> Need | None:
        """Return why ``peer`` must keep its copy, or None if it may evict it."""
        needs = [
            Need(version, is_planned=not _PLANNED.isdisjoint(left))
            for version, reasons in self.reasons(peer, content, purpose.content).items()
            if (left := standing(reasons, self._pressure(version.partition("@")[0], purpose)))
        ]
        return max(needs, key=lambda one: one.is_planned, default=None)

    def purpose(self, peer: str, content: bytes, *, is_last_resort: bool) -> Purpose:
        attempts, demands = self._registry.attempts, self._state.demands
        pushes = (attempts.get(*lease[1:]) for lease in attempts.leases)
        asking = (d for o in pushes if o and o.is_running for d in demands.of_content(o.content))
        return Purpose(content, is_last_resort, any(peer in one.chosen for one in asking))

    def _pressure(self, name: str, purpose: Purpose) -> Pressure:
        """Name the pressure on a version of ``name``. A copy that gave way to a push comes back
        with no more force than that push had, or a failed push could still destroy a version."""
        registry, arriving, servers = self._registry, purpose.content, self._state.servers
        names = registry.names_of(arriving, NAMES_MAX) if arriving else []
        released = [one for one in names if servers.is_released(one, arriving)]
        pushed = [one.name for one in registry.attempts.running_with(arriving)]
        is_copy = arriving and (not names or self._state.demands.of_content(arriving))
        may_fail = purpose.is_pushed_to or (is_copy and not released)
        if purpose.is_last_resort and name in (*pushed, *released):
            return Pressure.NEXT_PUSH if may_fail else Pressure.NEXT_RELEASE
        return Pressure.PUSH if may_fail else Pressure.ROOM

    def reasons(self, peer: str, content: bytes, arriving: bytes = b"") -> dict[str, set[Reason]]:
        """Return the reasons of a copy for each ``NAME@vN`` that has its content. Those of a
        content without a version are under the empty name."""
        state, registry = self._state, self._registry
        demands = state.demands.of_content(content)
        others = state.count_others(peer, content, max((o.least for o in demands), default=1))
        asking = (one.name for one in demands if peer in one.chosen or others < one.least)
        asked = {registry.by_name_or_staged(one).versioned: None for one in asking}
        host = Copy(
            is_last=not others,
            is_handed_over=bool(state.servers.handing_over(peer, content)),
            is_built_on=any(peer in one.chosen for one in state.built_on(content)),
            is_backed_up=registry.backed_up.needs(content),
        )
        # Staged versions, and those of further names, have only these facts.
        found = {one: copy_reasons(host._replace(is_asked_for=True), ()) for one in asked}
        for count, name in enumerate(registry.names_of(content, NAMES_MAX + 1)):
            for version, copy, reasons in self._versions(name, content, arriving, host, peer):
                reasons |= {Reason.TAGGED} if count == NAMES_MAX else set()
                found[version] = copy_reasons(copy._replace(is_asked_for=version in asked), reasons)
        return found or {"": copy_reasons(host, ())}

    def shown(
        self, peer: str, contents: Iterable[bytes]
    ) -> Iterator[tuple[bytes, str, set[Reason]]]:
        """Yield the reasons of copies with all those of their versions, for people to read."""
        registry = self._registry

        @cache
        def of_name(name: str) -> dict[int, set[Reason]]:
            history = registry.history(name)
            return version_reasons(history, registry.versions_kept(history), registry.uses(name))

        for content in contents:
            for versioned, reasons in self.reasons(peer, content).items():
                name, _, number = versioned.partition("@v")
                own = of_name(name).get(int(number or 0))
                yield (content, "", reasons) if own is None else (content, versioned, reasons | own)

    def _versions(
        self, name: str, content: bytes, arriving: bytes, host: Copy, peer: str
    ) -> Iterator[tuple[str, Copy, set[Reason]]]:
        registry, history = self._registry, self._registry.history(name)
        newest = later = registry.versions_kept(history)
        if (push := registry.attempts.get(name, arriving)) is not None and push.is_running:
            after = history if push.keep is None else history._replace(keep=push.keep)
            later = registry.versions_kept(after) - (not history.has(push.version))
        # Only the last copy has the reasons of its version, and those of a rollout are costly.
        now = version_reasons(history, newest, registry.uses(name) if host.is_last else ())
        then, overdue = version_reasons(history, later, ()), registry.overdue_versions(name)
        for one in (o.record(name, ()) for o in history.kept if o.content == content):
            is_settled = registry.attempts.running(name, one.version) is None
            copy = host._replace(
                has_halted=is_settled and self._state.servers.has_halted(name, one.version),
                is_outdated=is_settled and not then[one.version],
                is_overdue=is_settled and one.version in overdue,
                is_only_source=host.is_last and not self._has_other_source(one, peer),
            )
            yield one.versioned, copy, now[one.version]

    def _has_other_source(self, record: FileRecord, peer: str) -> bool:
        """Whether an origin or a sharing program has a version. Agents count by their copies."""
        if record.origin or record.name.startswith(f"{MIRROR_NAMESPACE}/"):
            return True
        seeders = self._state.swarm.seeders(record.content)
        return any(one != peer and self._state.agents.get(one) is None for one in seeders)
