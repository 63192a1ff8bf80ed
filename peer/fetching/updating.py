"""Applies the rule for folders to one update, and finds a version that is in place already.

:mod:`peer.files.deliveries.folder_rule` has the rule. This module answers its questions about the
versions.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from peer.content.manifest import Kind, Manifest
from peer.content.paths import paths_of, topmost
from peer.fetching.followed import among_others, with_edits
from peer.fetching.sources import Sources
from peer.files.deliveries.folder_rule import FolderRule
from peer.files.deliveries.keep_user_edits import clear_killed_switch, finish_killed_merge
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.deliveries.ownership import Ownership
from peer.files.deliveries.records import note_shared
from peer.files.deliveries.survey import Survey
from peer.files.destination import Occupied, check_destination, explained
from peer.files.partials.outside_writes import written_stamp
from peer.files.source.hash_cache import size_in
from peer.files.source.scanned import Scanned
from peer.progress import Fetched
from peer.sharing.record_places import watched_paths
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.request import ResolvedRequest
from tracker_raft.errors import LocalError, NotFound, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.native import stamps as stats

ASK_S: Final = 2.0


class ListedVersions:
    """Implements :class:`peer.files.deliveries.folder_rule.Versions` for ``request``, which fetches
    ``name``. ``wanted`` is its manifest, if the caller has that."""

    def __init__(
        self, sources: Sources, request: ResolvedRequest, name: str, wanted: Manifest | None = None
    ) -> None:
        self._sources, self._request, self._name, self._wanted = sources, request, name, wanted

    def wanted(self) -> Manifest:
        if self._wanted is None:
            self._wanted = self._sources.manifest(self._request)
        return self._wanted

    def listed(self, *, is_needed: bool) -> Sequence[FileRecord]:
        request, found = self._request, list[FileRecord]()
        if self._name and not request.offline:
            with suppress(NotFound if is_needed else P2PError):
                limit_s = request.left_s if is_needed else ASK_S
                limit_s = None if limit_s is None else max(limit_s, 0.1)
                found += reversed(self._sources.trackers.versions(self._name, deadline_s=limit_s))
        if is_needed:
            self._mark_if_watched()
        own = [] if request.record is None else [request.record]
        return [*own, *(one for one in found if one.content != request.content)]

    def _mark_if_watched(self) -> None:
        """Release 0.10.0 marked no path, but it recorded those of watched shares."""
        if os.path.realpath(self._request.destination) in watched_paths(self._name):
            note_shared(self._request.destination)

    def manifest(self, version: FileRecord) -> Manifest | None:
        sources, request, content = self._sources, self._request, version.content
        with suppress(P2PError):
            if content == request.content:
                return self.wanted()
            if request.stopped():
                return None
            if sources.host.has(content) or sources.trackers.peers(content, deadline_s=ASK_S).peers:
                earlier = replace(request, content=content, record=version, stall_timeout_s=ASK_S)
                return sources.manifest(earlier)
        return None


class Updating:
    """One update under ``owned``, to the destination of ``copy``."""

    def __init__(
        self, sources: Sources, request: ResolvedRequest, owned: Ownership, copy: LocalCopy
    ) -> None:
        self._sources, self._request, self._owned, self._copy = sources, request, owned, copy
        self._found: Survey | None = None

    def apply_rule(self, wanted: Manifest | None = None) -> None:
        """Decide whose the files are. ``wanted`` is the version's manifest, if the caller has it.
        Raises :class:`Occupied` if the update is refused, and other :class:`P2PError`."""
        request, owned, copy = self._request, self._owned, self._copy
        versions = ListedVersions(self._sources, request, owned.written.name, wanted)
        rule = FolderRule(owned, copy, versions, request.options.include)
        try:
            with explained(f"write {copy.path}"):
                owned.written.load()
                clear_killed_switch(owned)
                if owned.deletes:
                    return
                is_nameless = request.record is None and wanted is None
                if is_nameless and (there := copy.find()) is not None:
                    owned.found(there[0].manifest, copy.inventory)
                if rule.apply():
                    self._found = rule.found
        except Occupied:  # its remedies would not help with a path that no update can replace
            check_destination(copy.path, update=True, owned=owned)
            raise
        except LocalError:
            if request.cancelled():
                raise Cancelled(f"cancelled; {copy.path} is unchanged") from None
            raise

    def find(
        self, scan: Callable[[LocalCopy], tuple[Scanned, Fetched] | None]
    ) -> tuple[Scanned, Fetched] | None:
        """Return the files and the result if the destination has the version. ``scan`` does so for
        one that has nothing else."""
        request, owned = self._request, self._owned
        if not (owned.deletes or request.link):
            there = self._recorded()
            return None if there is None or self._sources.must_unlink(request) else there
        size = None if self._found is None else sum(map(size_in, self._found.files.values()))
        if size is not None and request.record is not None and size != request.record.size:
            return None  # a scan would read the user's own files
        if (there := scan(self._copy)) is not None:
            manifest, is_linked = there[0].manifest, there[1].verified_s is not None
            if manifest.kind is Kind.TREE or owned.follows:
                links = self._link_stamps(manifest) if is_linked else None
                owned.found(manifest, self._copy.inventory, links)
        return there

    def _recorded(self) -> tuple[Scanned, Fetched] | None:
        request, owned, live = self._request, self._owned, self._request.options.live
        (written := owned.written).load()
        if owned.follows and live is not None and written.settled.content == request.content:
            there = with_edits(request, written, live)
        # Otherwise, what is left of another version goes in a delivery, which takes its turn.
        elif owned.follows or len(written.manifests) == 1:
            if (there := among_others(request, written)) is not None:
                with explained(f"write {request.destination}"):
                    finish_killed_merge(owned, there[0].manifest)
        else:
            return None
        if there is not None and self._found is not None:
            extra = topmost(self._found.apart_from(paths_of(there[0].manifest)))
            owned.own_files = [x for x in extra if os.path.lexists(request.destination / x)]
        return there

    def _link_stamps(self, manifest: Manifest) -> dict[str, tuple[int, ...]]:
        stamps = {}
        for entry in manifest.files:
            with suppress(OSError):
                stamps[entry.path] = written_stamp(stats.link_status(self._copy.path / entry.path))
        return stamps


def finish_single_file(request: ResolvedRequest, manifest: Manifest) -> None:
    """Bring back an edit that a killed update has hidden, if the destination of an update already
    is the single file ``manifest``. Raises :class:`LocalError`."""
    owned = request.options.owned
    if owned and request.options.update and manifest.kind is Kind.FILE and owned.take_over_file():
        with explained(f"write {request.destination}"):
            finish_killed_merge(owned, manifest)
