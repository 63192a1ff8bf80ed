"""The interfaces through which pushes and rollouts take part in the table of names. Pure.

:mod:`tracker_raft.fleet.machine` implements both. In a cluster that nobody pushes to or places in,
no version is staged or in use, and all versions are stored as they are.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence, Sized
from typing import Protocol

from tracker_raft.machine.names.record import Version, VersionHistory
from tracker_raft.machine.names.retention import Uses
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag


class StagedVersion(Protocol):
    """A version that a running push has reserved a number for."""

    def record(self) -> FileRecord: ...


class StagedVersions(Protocol):
    """The names and the version numbers that pushes have reserved."""

    names: Collection[str]
    """The names of which a push runs, or is remembered. Without any, the methods find nothing."""

    def highest(self, name: str) -> int:
        """Return the highest version number that a push of ``name`` has reserved, or 0."""

    def running(self, name: str, version: object) -> StagedVersion | None:
        """Return the staged version of ``name`` with this number."""

    def running_with(self, content: bytes) -> Sequence[StagedVersion]:
        """Return the staged versions that have ``content``, sorted by name."""


class ReleaseRules(Protocol):
    """Keeps versions from retention, and records which version descends from which. The registry
    calls it after all its checks, and no method raises."""

    @property
    def rows(self) -> Sequence[Sized]:
        """The tables behind these rules. While they are empty, the rules change only versions that
        have a lineage, and note only signed pointers and outdated versions."""

    def uses(self, name: str, history: VersionHistory) -> Uses:
        """Return the versions of ``name`` that are in use, each with a reason to stay."""

    def published_again(self, history: VersionHistory, version: Version) -> Version:
        """Return ``version``, by which an undo publishes earlier files, as it is to be stored."""

    def tag_moved(
        self, history: VersionHistory, wanted: Tag, version: int, by_push: bool
    ) -> Sequence[Version]:
        """Note that a tag moves to ``version``. Return the versions as they are to be stored."""

    def replaced(
        self, name: str, before: Sequence[Version], after: Sequence[Version]
    ) -> Sequence[Version]:
        """Note that a name's versions change. Return ``after`` as it is to be stored."""

    def retention_applied(self, name: str, outdated: set[int]) -> None:
        """Note that retention would have dropped the ``outdated`` versions, but for their uses."""
