"""Decides whether an agent may evict a copy, and what that would cost. Pure.

Agents that free their disks on their own could all drop the same version, so each one asks first.
This module only gathers the facts and names the pressure.
:mod:`~tracker_raft.fleet.machine.reasons` turns the facts into reasons, and the table of
:mod:`tracker_raft.protocol.deletion_rules` decides.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cache
from typing import Final, NamedTuple

from tracker_raft.fleet.machine.attempts import Attempt
from tracker_raft.fleet.machine.copies.state import CopyState
from tracker_raft.fleet.machine.reasons import Copy, copy_reasons
from tracker_raft.machine.names.retention import version_reasons
from tracker_raft.machine.names.version_info import descent_in
from tracker_raft.origins.protocol.hashed_files import MIRROR_NAMESPACE
from tracker_raft.protocol.deletion_rules import Pressure, Rank, Reason, Worth, standing, worth_of
from tracker_raft.protocol.records import FileRecord

NAMES_MAX: Final = 16
"""This many names of a content are searched for reasons. A content with more counts as tagged."""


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
    """Whether the agent also asks for the surplus copies of that content's name."""
    only_duplicates: bool = False
    is_asked: bool = True
    """Whether the store asks. Otherwise an operator wants to know what a drain must move."""


ANY_PURPOSE: Final = Purpose(is_asked=False)


class Eviction:
    def __init__(self, state: CopyState) -> None:
        self._state, self._registry, self._pushed = state, state.registry, state.pushed

    def need(self, peer: str, content: bytes, purpose: Purpose) -> Need | None:
        """Return why ``peer`` must keep its copy, or None if it may evict it."""
        purpose = self._completed(peer, content, purpose)
        is_handed_over, needs = bool(self._state.servers.handing_over(peer, content)), []
        for version, reasons in self.reasons(peer, content, purpose.content).items():
            left = standing(reasons, self._pressure(version.partition("@")[0], purpose))
            if left or (Reason.ONLY_SOURCE in reasons and self._spares_last(peer, purpose)):
                is_asked_for = version in self._asked(peer, content)[0]
                needs.append(Need(version, is_planned=is_handed_over or is_asked_for))
        return max(needs, key=lambda one: one.is_planned, default=None)

    def _spares_last(self, peer: str, purpose: Purpose) -> bool:
        """Whether last copies stay. A copy that has given way to a push tries to return at once,
        and must not take the room of one while that push runs."""
        registry, arriving = self._registry, purpose.content
        names = registry.names_of(arriving, NAMES_MAX) if arriving else ()
        pushes = (one for name in names for one in self._pushed.attempts.of_name(name))
        found = (self.reasons(peer, arriving, one.content) for one in pushes if one.is_running)
        is_returning = any(
            Reason.SURPLUS in reasons and not standing(reasons, Pressure.NEXT_VERSION)
            for versions in found
            for reasons in versions.values()
        )
        return purpose.only_duplicates or is_returning

    def _completed(self, peer: str, content: bytes, purpose: Purpose) -> Purpose:
        """An agent before release 0.8.0 does not say what needs the room. Take it to be the push or
        the release of the same name that this agent still lacks."""
        state, registry = self._state, self._registry
        holder = state.holders.get(peer)
        is_old = holder is not None and holder.has_reported and not state.checks.is_able(peer)
        if purpose.content or not (purpose.is_asked and is_old):
            return purpose
        lacked = {one.content for one in state.demands.lacked_by(peer)}
        for name in registry.names_of(content, NAMES_MAX):
            pushes = (one.content for one in self._pushed.attempts.of_name(name) if one.is_running)
            kept = registry.versions_of(name) if state.servers.is_placed_on(name, peer) else ()
            released = (o.content for o in kept if state.servers.is_released(name, o.content))
            for arriving in (*filter(lacked.__contains__, pushes), *released):
                if peer not in state.holders.of(arriving):
                    return purpose._replace(content=arriving, is_last_resort=True)
        return purpose

    def _pressure(self, name: str, purpose: Purpose) -> Pressure:
        is_next = purpose.is_last_resort and (
            self._push(name, purpose.content) is not None
            or self._state.servers.is_released(name, purpose.content)
        )
        return Pressure.NEXT_VERSION if is_next else Pressure.ROOM

    def _push(self, name: str, content: bytes) -> Attempt | None:
        push = self._pushed.attempts.get(name, content)
        return push if push is not None and push.is_running else None

    def evicted(self, peer: str, content: bytes, purpose: Purpose) -> None:
        """Let the record of a version that has given way go with its last copy."""
        purpose = self._completed(peer, content, purpose)
        registry = self._registry
        for name in registry.names_of(content, NAMES_MAX):
            if self._pressure(name, purpose) is Pressure.NEXT_VERSION:
                expendable = self._expendable(name, self._push(name, purpose.content))
                for one in registry.records_of(name):
                    is_meant = one.content == content and one.version in expendable
                    if is_meant and not self._has_other_source(one, peer):
                        self._pushed.overdue.give_up(name, one.version)

    def worth(self, peer: str, content: bytes, arriving: bytes) -> Worth:
        """Return what the eviction of a copy would cost. Only the record of a drop makes it a
        leftover, because the trackers may be new, or restored from an old backup."""
        reasons = {one for some in self.reasons(peer, content, arriving).values() for one in some}
        least = Rank.LEFTOVER if self._registry.retention.is_dropped(content) else Rank.DUPLICATE
        return worth_of(reasons, Worth(least))

    def _asked(self, peer: str, content: bytes) -> tuple[dict[str, None], int]:
        """Return the versions that ask for this copy, and the number of other copies."""
        demands, find = self._state.demands.of_content(content), self._registry.by_name_or_staged
        others = self._state.count_others(peer, content, max((o.least for o in demands), default=1))
        asking = (one.name for one in demands if peer in one.chosen or others < one.least)
        return {find(one).versioned: None for one in asking}, others

    def reasons(self, peer: str, content: bytes, arriving: bytes = b"") -> dict[str, set[Reason]]:
        """Return the reasons of a copy for each ``NAME@vN`` that has its content. Those of a
        content without a version are under the empty name."""
        state, registry = self._state, self._registry
        asked, others = self._asked(peer, content)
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
        return found or {"": copy_reasons(host._replace(is_only_source=host.is_backed_up), ())}

    def shown(
        self, peer: str, contents: Iterable[bytes]
    ) -> Iterator[tuple[bytes, str, set[Reason]]]:
        """Yield the reasons of copies with all those of their versions, for people to read."""
        registry = self._registry

        @cache
        def of_name(name: str) -> dict[int, set[Reason]]:
            history = registry.history(name)
            return version_reasons(
                history, registry.retention.versions_kept(history), registry.retention.uses(name)
            )

        for content in contents:
            for versioned, reasons in self.reasons(peer, content).items():
                name, _, number = versioned.partition("@v")
                own = of_name(name).get(int(number or 0))
                yield (content, "", reasons) if own is None else (content, versioned, reasons | own)

    def _versions(
        self, name: str, content: bytes, arriving: bytes, host: Copy, peer: str
    ) -> Iterator[tuple[str, Copy, set[Reason]]]:
        registry, history = self._registry, self._registry.history(name)
        newest = later = registry.retention.versions_kept(history)
        if (push := self._push(name, arriving)) is not None:
            after = history if push.keep is None else history._replace(keep=push.keep)
            later = registry.retention.versions_kept(after) - (not history.has(push.version))
        # Only the last copy has the reasons of its version, and those of a rollout are costly.
        now = version_reasons(
            history, newest, registry.retention.uses(name) if host.is_last else ()
        )
        then, expendable = version_reasons(history, later, ()), self._expendable(name, push)
        for one in (o.record(name, ()) for o in history.kept if o.content == content):
            is_settled = self._pushed.attempts.running(name, one.version) is None
            copy = host._replace(
                has_halted=is_settled and self._state.servers.has_halted(name, one.version),
                is_outdated=is_settled and not then[one.version],
                is_expendable=is_settled and one.version in expendable,
                is_only_source=host.is_last and not self._has_other_source(one, peer),
            )
            yield one.versioned, copy, now[one.version]

    def _expendable(self, name: str, push: Attempt | None) -> set[int]:
        """Return the versions whose last copy need not outlast the next version's arrival. A push
        may still fail, so its own ``keep`` can only spare versions."""
        registry, history = self._registry, self._registry.history(name)
        if push is None or push.version <= history.kept[-1].version:
            return self._pushed.overdue_versions(registry, name)
        after = history if push.keep is None else history._replace(keep=push.keep)
        stored = registry.retention.versions_kept(history)
        now = version_reasons(history, stored, ())
        then = version_reasons(
            history, max(stored, registry.retention.versions_kept(after)) - 1, ()
        )
        dropped = {version for version in then if not then[version]}
        newest = descent_in(history.kept[-1].about)
        if newest.bare_job and not newest.stands_for:  # a tag's undo leaves the bare name its work
            dropped.discard(history.kept[-1].version)
        return {one for one in dropped if not now[one] or self._state.servers.was_undone(name, one)}

    def _has_other_source(self, record: FileRecord, peer: str) -> bool:
        """Whether an origin or a sharing program has a version. Agents count by their copies."""
        if record.origin or record.name.startswith(f"{MIRROR_NAMESPACE}/"):
            return True
        seeders = self._state.swarm.seeders(record.content)
        return any(one != peer and self._state.agents.get(one) is None for one in seeders)
