"""Reads the history of placed references."""

from __future__ import annotations

from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import LevelOrWord
from tracker_raft.client.calls.names import NameCalls
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.decoding import decode_key
from tracker_raft.client.references import Reference, current_reference
from tracker_raft.client.transport.call import Reply
from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.protocol.releases import ReadReleases
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.support.arguments import Duration, checked_methods
from tracker_raft.support.system.late_imports import LATE_IMPORT


@checked_methods
class ReleaseCalls(NameCalls):
    """The calls that list releases."""

    def releases(
        self,
        name: Reference,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> dict[str, tuple[Release, ...]]:
        """List the latest releases of a placed reference, or of all placed references of a name.

        A release begins whenever a placed reference comes to name another version.

        Args:
            name: ``NAME@TAG`` or ``NAME@vN`` for that reference, or ``NAME`` for all of them.
            level: How fresh the answer must be: ``"linearizable"``, ``"session"`` or ``"local"``.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            For each reference, its :class:`Release` records, newest first. The dict is empty if
            nothing was released, or if the cluster is below version 7.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> for reference, releases in client.releases("models/a").items():
            ...     print(reference, [(one.version, one.state) for one in releases])
        """
        name, deadline_s = current_reference(self, name, deadline_s)
        if "://" in name:
            with LATE_IMPORT:
                from tracker_raft.origins.protocol.placed_repos import placed_name
            name = placed_name(name)
        bare = split_reference(name)[0]
        found = read_releases(self, {"name": bare}, level, deadline_s)
        return {one: releases for one, releases in found.items() if name in (bare, one)}

    def all_releases(
        self,
        prefix: str = "",
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> dict[str, tuple[Release, ...]]:
        """Return what :meth:`releases` does, for all references that start with ``prefix``."""
        return read_releases(self, {"prefix": prefix}, level, deadline_s)


def read_releases(
    client: BaseClient, which: dict[str, Any], level: LevelOrWord, deadline_s: Duration | None
) -> dict[str, tuple[Release, ...]]:
    """Return the releases of the references with the ``name`` or ``prefix`` in ``which``."""
    deadline = client._deadline(deadline_s)

    def call(operation: Operation) -> Reply:
        return client.call(operation, level=level, deadline_s=deadline.rest())

    def page_after(after: str = "") -> Operation:
        return ReadReleases(**which, after=after)

    listing = pages(call, page_after, "references", _history_of, lambda row: row[:1])
    return {name: releases for _, page in listing for name, releases in page if releases}


def _history_of(row: dict[str, Any]) -> tuple[str, tuple[Release, ...]]:
    split_reference(row["name"])
    return row["name"], decode_key(row, "releases", tuple[Release, ...])
