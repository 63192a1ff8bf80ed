"""Tells whether a later version still has the change of a job, so that the job may wait for that.

A later version *has* the change if the job would alter nothing in it. It does not matter which push
has made that version. An earlier version never has it, because only a rollback leads there.
"""

from __future__ import annotations

from collections.abc import Callable

from peer.fleet.pushing.edits import Edits, files_of
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.trackers import is_outage
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.results import Rollout
from tracker_raft.protocol.records import FileRecord


class LaterVersions:
    """Looks for ``edits`` in the versions after ``record``, which a job has published. ``left_s``
    returns the time that the job has left, or None if it has no limit."""

    def __init__(
        self,
        peer: PushingPeer,
        record: FileRecord,
        edits: Edits,
        left_s: Callable[[], float | None],
    ) -> None:
        self._peer, self._record, self._edits, self._left_s = peer, record, edits, left_s
        self._lacks: dict[int, str] = {}
        """What keeps each compared version from having the change, or empty text."""

    def has_change(self, version: int) -> bool:
        """A version that cannot be read counts as lacking the change. Raises the errors of absent
        trackers."""
        if version <= self._record.version:
            return version == self._record.version
        if version not in self._lacks:
            self._lacks[version] = self._compare(version)
        return not self._lacks[version]

    def described(self, found: Rollout | None) -> str:
        """Say whether the version of a rollout has the change. The text is empty if that version
        was not compared."""
        if found is None or found.file is None or found.file.version not in self._lacks:
            return ""
        version = found.file.version
        return f"v{version} {self._lacks[version] or 'has the changes of this push'}"

    def _compare(self, version: int) -> str:
        try:
            content = self._peer.client.lookup(f"{self._record.name}@v{version}").content
            files = files_of(self._peer.list_files(content, deadline_s=self._left_s()))
        except P2PError as error:
            if isinstance(error, Cancelled) or is_outage(error):
                raise
            return "cannot be read, so it may lack the changes of this push"
        path = self._edits.clash(None, files)
        return "" if path is None else f"lacks the change that this push has made to {path!r}"
