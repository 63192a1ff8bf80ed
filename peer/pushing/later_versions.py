"""Tells whether a later version still has the change of a job, so that the job may wait for that.

The files decide, whoever has made that version. It *has* the change if it agrees with the job's
version on each path that the job has written, and on each that has changed under the reference.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from peer.content.edits import Files, files_of
from peer.content.manifest import Manifest
from peer.pushing.interfaces import PushingPeer
from peer.pushing.suspects import change
from peer.trackers import is_outage
from peer.transfer.download.downloader import Cancelled
from tracker_raft.client import Rollout
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import FileRecord


class LaterVersions:
    """Compares versions with ``record``, which a job has published.

    ``written`` are the job's own paths. ``before`` has the version that each tag named before the
    job, where the empty tag is the bare name. ``known`` has the manifests that need no fetch, by
    version. ``left_s`` returns the time that the job has left, or None if it has no limit.
    """

    def __init__(
        self,
        peer: PushingPeer,
        record: FileRecord,
        written: Collection[str],
        before: Mapping[str, int],
        known: Mapping[int, Manifest],
        left_s: Callable[[], float | None],
    ) -> None:
        self._peer, self._record, self._written, self._before = peer, record, written, before
        self._known, self._left_s = known, left_s
        self._lacks: dict[tuple[str, int], str] = {}
        """What keeps each compared version from having the change, or empty text."""

    def has_change(self, reference: str, version: int) -> bool:
        """A version that cannot be read counts as lacking the change. Raises the errors of absent
        trackers."""
        if version == self._record.version:
            return True
        if (key := (reference, version)) not in self._lacks:
            self._lacks[key] = self._compare(reference, version)
        return not self._lacks[key]

    def described(self, found: Rollout | None) -> str:
        """Say whether the version of a rollout has the change. The text is empty if that is the
        job's version, or was not compared."""
        if found is None or found.file is None:
            return ""
        if (lacks := self._lacks.get((found.name, found.file.version))) is None:
            return ""
        return f"v{found.file.version} {lacks or 'has the changes of this push'}"

    def _compare(self, reference: str, version: int) -> str:
        if (later := self._files(version)) is None:
            return "cannot be read, so it may lack the changes of this push"
        own = files_of(self._known[self._record.version])
        former = self._files(self._before.get(reference.partition("@")[2], 0)) or {}
        paths = {*self._written, *change(former, own)}
        path = min((one for one in paths if later.get(one) != own.get(one)), default=None)
        return "" if path is None else f"lacks the change that this push has made to {path!r}"

    def _files(self, version: int) -> Files | None:
        if version in self._known:
            return files_of(self._known[version])
        if not version:
            return None
        try:
            content = self._peer.client.lookup(f"{self._record.name}@v{version}").content
            return files_of(self._peer.list_files(content, deadline_s=self._left_s()))
        except P2PError as error:
            if isinstance(error, Cancelled) or is_outage(error):
                raise
            return None
