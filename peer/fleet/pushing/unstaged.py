"""A push of ``NAME@vN``, which restores the copies of a version that exists."""

from __future__ import annotations

from typing import Final

from peer.fleet.pushing.request import COPIES, PushRequest
from tracker_raft.client.calls.arguments import OMITTED
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Conflict
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.records import FileRecord

ASK_S: Final = 5.0


class Unstaged:
    """A :class:`~peer.fleet.pushing.run.Release` for a version that exists. It moves the tags once
    the copies exist."""

    is_newest = is_created = commits_keep = False

    def __init__(self, client: TrackerClient, request: PushRequest, version: FileRecord) -> None:
        self._client, self._request, self._record = client, request, version
        self._at_start: dict[str, int] = {}
        self.what = version.versioned

    @property
    def left(self) -> str:
        tags = self._request.tags
        if len(tags) == 1:
            return f"the tag {tags[0]} was not moved"
        return "no tag was moved" if tags else "the version stays published"

    def check(self) -> None:
        """Do nothing, because the trackers cannot check such a push beforehand."""

    def begin(self, file: NewFile, apart: str, now_s: float) -> VersionCopies:
        self._at_start = self._tagged()
        return self._keep(apart)

    def choose_again(self, apart: str, now_s: float) -> None:
        self._keep(apart)

    def _keep(self, apart: str) -> VersionCopies:
        request = self._request
        return self._client.keep(
            self._record,
            request.copies or COPIES,
            OMITTED if request.on is None else request.on,
            apart=apart,
            or_fewer=request.copies is None,
            check=True,
        )

    def poll(self, now_s: float) -> VersionCopies:
        return self._client.copies(self.what, deadline_s=ASK_S)

    def commit(self) -> tuple[FileRecord, dict[str, int], str]:
        """Move the tags to the version. If a newer release has taken any of them meanwhile, move
        none and raise :class:`Conflict`."""
        record, client = self._record, self._client
        now = self._tagged()
        for tag, version in now.items():
            if version != self._at_start[tag] and version > record.version:
                raise Conflict(
                    f"{record.versioned} is held, but {record.name}@{tag} was moved to the newer "
                    f"v{version} meanwhile and stays there. To move it back, use 'p2p-cluster tag'"
                )
        warnings = [client.tag_warning(record.name, tag, record.version) for tag in now]
        before = {tag: client.tag(record, tag, expected=at).before for tag, at in now.items()}
        return record, before, next(filter(None, warnings), "")

    def finish(self) -> None:
        """Do nothing, because the trackers remember no such push."""

    def abort(self) -> None:
        """Do nothing. The version stays published, and a repeated push continues with it."""

    def _tagged(self) -> dict[str, int]:
        """Return the version that each of the push's tags points to now, or 0 for none."""
        tags = self._request.tags
        found = dict(self._client.lookup(self._request.bare_name).tags) if tags else {}
        return {tag: found.get(tag, 0) for tag in tags}
