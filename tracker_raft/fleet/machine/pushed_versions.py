"""Adds the rules of pushes and rollouts to the table of names. Pure.

The registry calls :class:`PushedVersions` through
:class:`tracker_raft.machine.names.release_rules.ReleaseRules`. This module keeps the lineage, the
overdue versions and the retreats in step with each change of a name.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence, Sized

from tracker_raft.fleet.machine import lineage
from tracker_raft.fleet.machine.attempts import Attempts
from tracker_raft.fleet.machine.legacy import pushes9
from tracker_raft.fleet.machine.overdue import Overdue
from tracker_raft.fleet.machine.retreats import Retreats
from tracker_raft.machine.names.record import Version, VersionHistory
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.retention import Uses
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.deletion_rules import Pressure, Reason
from tracker_raft.protocol.retention import Tag
from tracker_raft.versions import Features


class PushedVersions(StatePart):
    """What the fleet knows about the versions of names, beyond their records."""

    def __init__(self, digest: Digest, features: Features) -> None:
        self.used_by_rollouts: Callable[[str], Uses] = lambda name: ()
        self.attempts = Attempts(digest)
        """Pushes, with the versions that they have staged. The table of pushes writes them to a
        snapshot."""
        self.overdue = Overdue(digest)
        self.retreats = Retreats(digest)
        self.rows: list[Sized] = [self.attempts.bases, self.overdue.rows, self.retreats.rows]
        """The tables that can spare a version. The registry keeps this very list, and the rollouts
        append theirs to it."""
        self._features = features

    def tables(self) -> tuple[Table, ...]:
        return self.overdue.table(), self.retreats.table()

    # -- what the registry calls ------------------------------------------------------------------

    def uses(self, name: str, history: VersionHistory) -> Uses:
        yield from self.used_by_rollouts(name)
        if bases := self.attempts.bases:
            built_on = (one for one in history.kept if one.content in bases)
            yield from ((one.version, Reason.IN_USE) for one in built_on)

    def published_again(self, history: VersionHistory, version: Version) -> Version:
        if self._features.reference_histories:
            return lineage.published_again(history, version)
        return version

    def tag_moved(
        self, history: VersionHistory, wanted: Tag, version: int, by_push: bool
    ) -> Sequence[Version]:
        name = wanted.name
        if wanted.pointers:
            self.retreats.allow(name, history, wanted.pointers)
        self.overdue.put(name, self.overdue.of(name) - {version})
        if self._features.reference_histories:
            return lineage.tag_moved(history, wanted.tag, version, by_push)
        if version < (former := history.tagged(wanted.tag)):
            return pushes9.rolled_back(history, former, version)
        return history.kept

    def replaced(
        self, name: str, before: Sequence[Version], after: Sequence[Version]
    ) -> Sequence[Version]:
        if not after or (before and before[-1].version != after[-1].version):
            self.retreats.forget(name)
        if overdue := self.overdue.of(name):
            self.overdue.put(name, overdue.intersection(one.version for one in after))
        return after and lineage.adopted(before, after)

    def retention_applied(self, name: str, outdated: set[int]) -> None:
        self.overdue.put(name, outdated)
        self.overdue.review(name)

    # -- overdue versions -------------------------------------------------------------------------

    def overdue_versions(self, registry: Registry, name: str) -> set[int]:
        noted = self.overdue.of(name)
        return noted and noted & registry.retention.outdated(name)

    def drop_overdue(self, registry: Registry, place: Place) -> int:
        """Drop the overdue versions whose reasons have ended in this entry, each as a change from
        ``place`` on. Return how many went."""
        due, count = sorted(self.overdue.to_review.items()), 0
        self.overdue.to_review.clear()
        for name, evicted in due:
            self.overdue.put(name, overdue := self.overdue_versions(registry, name))
            kept, going = (
                registry.versions_of(name),
                registry.retention.may_go(name, Pressure.RETENTION),
            )
            if gave_way := {one.version for one in kept if one.content in evicted}:
                going |= gave_way & registry.retention.may_go(name, Pressure.NEXT_VERSION)
            versions = [one for one in kept if one.version in going and one.version in overdue]
            count += len(registry.drop(name, versions, (place[0], place[1] + count)))
        given_up, self.overdue.given_up = self.overdue.given_up, set()
        for name, version in sorted(given_up):
            kept, going = (
                registry.versions_of(name),
                registry.retention.may_go(name, Pressure.NEXT_VERSION),
            )
            versions = [one for one in kept if one.version == version and version in going]
            if versions and len(kept) > 1:  # else the name would end
                self._give_up(registry, name, versions[0], (place[0], place[1] + count))
                count += 1
        return count

    def _give_up(self, registry: Registry, name: str, going: Version, place: Place) -> None:
        *left, newest = registry.versions_of(name)
        if going.version != newest.version:
            registry.drop(name, [going], place)
            return
        retreat = self.retreats.of(name)
        registry.drop(name, [going], place, retreat.pointer_to(left[-1].version))
        self.retreats.put(name, retreat.after(going.version, going.content))
