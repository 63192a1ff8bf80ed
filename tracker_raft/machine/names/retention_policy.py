"""Decides which versions of a name stay, and which contents stores may free. Pure.

It changes no version: :mod:`.registry` drops them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b

from tracker_raft.config import MachineLimits
from tracker_raft.machine.legacy import retention7
from tracker_raft.machine.names.backed_up import BackedUp
from tracker_raft.machine.names.content_index import ContentIndex
from tracker_raft.machine.names.record import (
    Version,
    VersionHistory,
    without,
)
from tracker_raft.machine.names.release_rules import ReleaseRules, StagedVersions
from tracker_raft.machine.names.retention import DroppedContents, Uses, unretained, version_reasons
from tracker_raft.machine.settings import ReplicatedSettings
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.protocol.deletion_rules import Pressure, Reason, standing
from tracker_raft.protocol.retention import TRIMMED_MAX
from tracker_raft.versions import Features


class RetentionPolicy:
    """The retention of all names. ``history`` returns the versions and tags of one."""

    def __init__(
        self,
        history: Callable[[str], VersionHistory],
        contents: ContentIndex,
        staged: StagedVersions,
        rules: ReleaseRules,
        backed_up: BackedUp,
        settings: ReplicatedSettings,
        limits: MachineLimits,
        features: Features,
        digest: Digest,
    ) -> None:
        self.dropped = DroppedContents(digest)
        self._history, self._contents, self._staged = history, contents, staged
        self._rules, self._rule_rows = rules, rules.rows
        self._backed_up, self._settings = backed_up, settings
        self._limits, self._features = limits, features

    @property
    def versions_max(self) -> int:
        """The number of versions that a name can have."""
        return self._limits.versions_per_name_max

    def versions_kept(self, history: VersionHistory) -> int:
        return history.keep or self._settings.versions_kept or self.versions_max

    def uses(self, name: str) -> Uses:
        """Return the versions of ``name`` that pushes and rollouts use."""
        return self._rules.uses(name, self._history(name)) if any(self._rule_rows) else ()

    def may_go(self, name: str, pressure: Pressure, newest: int | None = None) -> set[int]:
        """Return the versions of ``name`` that have no reason to stay under ``pressure``."""
        history = self._history(name)
        newest = self.versions_kept(history) if newest is None else newest
        reasons = version_reasons(history, newest, self.uses(name))
        return {version for version, why in reasons.items() if not standing(why, pressure)}

    def outdated(self, name: str) -> set[int]:
        """Return the versions that neither a tag nor the number of versions retains."""
        history = self._history(name)
        return {one.version for one in unretained(history, self.versions_kept(history))}

    def note_applied(self, name: str) -> None:
        """Record that the retention of ``name`` has been applied."""
        if self._features.reasons and ((outdated := self.outdated(name)) or any(self._rule_rows)):
            self._rules.retention_applied(name, outdated)

    def surplus(self, name: str) -> list[Version]:
        """Return the versions of ``name`` that its retention does not keep."""
        going = self.outdated(name) and self.may_go(name, Pressure.RETENTION)
        return [one for one in self._history(name).kept if one.version in going][:TRIMMED_MAX]

    def staying(self, name: str, history: VersionHistory, version: int) -> Sequence[Version]:
        """Return the versions that stay when ``version`` is added. If it is not the newest, it
        displaces none."""
        if not self._features.own_retention:
            limits = self.versions_max, self._settings.versions_kept
            return retention7.staying(name, history, version, *limits, self.uses(name))
        is_newest = not history.kept or history.kept[-1].version < version
        newest = self.versions_kept(history) - 1 if is_newest else len(history.kept)
        if len(history.kept) <= newest:
            return history.kept
        if any(self._rule_rows):
            going = self.may_go(name, Pressure.RETENTION, newest)
        else:
            going = {one.version for one in unretained(history, newest)}
        return without(history.kept, going) if going else history.kept

    def drops_mark(self) -> bytes:
        """Return a mark that changes when :meth:`is_dropped` may have become true of a content."""
        state = self.dropped.newest, self._backed_up.state
        return blake2b(repr(state).encode(), digest_size=8).digest()

    def is_dropped(self, content: bytes) -> bool:
        """Whether retention has dropped a content, and it is not published or pushed again. What
        the latest backup needs does not count, because stores free what does."""
        if content not in self.dropped:
            return False
        if standing([Reason.BACKUP] * self._backed_up.needs(content), Pressure.RETENTION):
            return False
        return not self._has_name(content) and not self._is_staged(content)

    def former_name(self, content: bytes) -> str:
        """Return the name under which retention has dropped a content that has no name now."""
        return "" if self._has_name(content) else self.dropped.name_of(content)

    def note_unnamed(self, content: bytes, name: str, *, is_dropped: bool) -> None:
        """Record that ``content`` has lost its last name, by retention or otherwise."""
        if not (is_dropped and self._features.own_retention):
            self.dropped.forget(content)
            return
        self.dropped.add(content)
        if self._features.dropped_names:
            self.dropped.note_name(content, name)

    def _has_name(self, content: bytes) -> bool:
        return next(self._contents.names_of(content), None) is not None

    def _is_staged(self, content: bytes) -> bool:
        return bool(self._staged.names) and any(True for _ in self._staged.running_with(content))
