"""Reads what the plan of a job must know about the other versions of its name."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import cache, cached_property
from typing import Final

from peer.content.manifest import Manifest
from peer.fleet.pushing import bare_name, suspects
from peer.fleet.pushing.edits import Edits, Files, files_of
from peer.fleet.pushing.past_moves import changes_of, has_passed, was_tagged
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import PushRequest
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.protocol.jobs import Lineage, ReadLineage
from tracker_raft.fleet.protocol.staging import SPARED_MAX
from tracker_raft.protocol.changes import Change
from tracker_raft.protocol.fields import VERSION_MAX
from tracker_raft.protocol.records import FileRecord

WARNING_S: Final = 5.0
"""The longest wait for a manifest without which the job can go on."""


class Surroundings:
    """The :class:`~peer.fleet.pushing.merging.Versions` for one try of a job that builds on
    ``base``. ``known`` has manifests by content id."""

    def __init__(
        self,
        peer: PushingPeer,
        request: PushRequest,
        base: FileRecord,
        known: Mapping[bytes, Manifest],
        pause: Callable[[float], object],
    ) -> None:
        self._peer, self._client, self._request = peer, peer.client, request
        self._base, self._known, self._pause = base, known, pause
        self._is_own_name = base.name == request.name
        question = ReadLineage(request.name, base.version if self._is_own_name else VERSION_MAX)
        found = self._client.call(question).body
        self.lineage = Lineage(**{key: found[key] for key in Lineage._fields if key in found})
        if request.undo_on_failure and self.lineage.provisional:
            self.lineage = self.lineage._replace(behind=self.lineage.repairable)

    def files(self, content: bytes) -> Files | None:
        if content in self._known:
            return files_of(self._known[content])
        return self._files_at(content) if content else {}

    def _files_at(self, reference: str | bytes) -> Files | None:
        with suppress(NotFound):
            return files_of(self._peer.list_files(self._client.lookup(reference).content))
        return None

    def _files_of_version(self, version: int) -> Files | None:
        return self._files_at(f"{self._request.name}@v{version}") if version else None

    @cached_property
    def _changes(self) -> list[Change]:
        return changes_of(self._client, self._request.name, self._pause)

    def was_passed(self, tag: str, version: int) -> bool:
        if version in self.lineage.recorded or not self._is_own_name:
            return False
        tags = (one for one in self._base.tags if one[1] == self._base.version)
        return any(has_passed(self._changes, one, (tag, version)) for one in tags)

    def spared_by(self, edits: Edits) -> tuple[int, ...]:
        """Return the provisional versions that are known to have done nothing which the job asks
        for too."""
        parents = {version: parent for _, version, parent in self.lineage.provisional[:SPARED_MAX]}

        @cache
        def files(version: int) -> Files:
            content = self._client.lookup(f"{self._request.name}@v{version}").content
            known = self._known.get(content)
            return files_of(known or self._peer.list_files(content, deadline_s=WARNING_S))

        with suppress(P2PError):
            changes = ((at, suspects.change(files(parents[at]), files(at))) for at in parents)
            return tuple(at for at, one in changes if not suspects.overlaps(edits, one))
        return ()

    def check_bare_name(self, edits: Edits, result: Manifest) -> str:
        """Return a warning about what the bare name loses if ``result`` becomes the newest version,
        or empty text. Raises :class:`Conflict`."""
        request, lineage = self._request, self.lineage
        try:
            newest = self._client.lookup(request.name)
        except NotFound:
            return ""
        if newest.content == self._base.content:
            return ""

        def dropped(deadline_s: float | None) -> Files:
            had = files_of(self._peer.list_files(newest.content, deadline_s=deadline_s))
            has = files_of(result)
            return {path: one for path, one in edits.after(had).items() if has.get(path) != one}

        is_derived = not (self._is_own_name or request.tags or lineage.bare_work)
        if bare_name.is_protected(request, newest, lineage):
            bare_name.require_kept(newest, dropped(None), lineage, self._files_of_version)
        elif not is_derived and bare_name.may_have_work(newest, lineage):
            with suppress(P2PError):
                if newest.version in lineage.recorded or not was_tagged(
                    self._changes, newest.version
                ):
                    return bare_name.warning(newest, dropped(WARNING_S))
        return ""
