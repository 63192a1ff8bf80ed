"""Keeps a copy that is newer than the version which the trackers name, as after a restore.

Such a copy may be the last one of its version. Version numbers do not show that, because a restored
cluster uses the lost ones again. The times of signatures do.

Rules
-----
* A name or tag has a *setback* if this user has seen a statement about it that is signed later than
  the trackers' answer. A publication, a move of the tag and a removal are signed anew, so each ends
  a setback, and none causes one.
* During a setback, the version replaces only itself, or one that the trackers list before it. That
  must not be the one which the later statement has chosen.
* A new destination, a numbered version and ``delete`` are not concerned.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

from peer.content.paths import entry_at
from peer.files.destination import NewerCopy, is_vacant
from tracker_raft.errors import NotFound
from tracker_raft.protocol.records import FileRecord

if TYPE_CHECKING:
    from peer.content.manifest import Manifest
    from peer.fetching.resolver import Resolver
    from peer.fetching.sources import Sources
    from peer.files.deliveries.local_copy import LocalCopy
    from peer.files.deliveries.ownership import Ownership
    from peer.transfer.download.request import FetchRequest, ResolvedRequest
    from tracker_raft.client.trust.decision import Known

ASK_S: Final = 10.0


def earlier_versions(
    listed: Sequence[FileRecord], named: FileRecord, seen: Known
) -> list[FileRecord]:
    """Return those of the ``listed`` versions that ``named`` may replace, although this user has
    ``seen`` a later statement. Pure."""
    return [one for one in listed if one.version < named.version and one.version != seen.version]


class Setback:
    """The trackers give ``record`` for a reference about which this user has ``seen`` a later
    statement. The methods may ask the trackers, and raise their errors."""

    def __init__(
        self,
        sources: Sources,
        record: FileRecord,
        seen: Known,
        *,
        offline: bool = False,
        is_over: bool = False,
    ) -> None:
        self._sources, self._record, self._seen = sources, record, seen
        self._offline, self._is_over = offline, is_over

    @cached_property
    def _replaceable(self) -> list[FileRecord]:
        listed: Sequence[FileRecord] = ()
        if not self._offline:
            with suppress(NotFound):
                listed = self._sources.trackers.versions(self._record.name, deadline_s=ASK_S)
        return [self._record, *earlier_versions(listed, self._record, self._seen)]

    def may_replace(self, contents: Collection[bytes]) -> bool:
        others = {*contents} - {self._record.content}
        return not others or others <= {one.content for one in self._replaceable}

    def refusal(self, place: Path | str, override: str = "") -> NewerCopy:
        """Return the error that says why ``place`` stays as it is, and what ends that."""
        reference, named, seen = self._seen.reference, self._record.version, self._seen.version
        remedy = "the next publication"
        if "@" in reference:
            remedy = f"the next move of the tag; to go back, untag it and tag v{named} again"
        error = NewerCopy(
            f"{place} keeps its newer copy, which may be the last one: {reference} is v{named}, "
            f"but this machine has seen a v{seen} that is signed later, as after a restore of the "
            f"trackers. Updates go on with {remedy}{override}"
        )
        error.is_over = self._is_over
        return error

    def check_update(
        self, request: ResolvedRequest, copy: LocalCopy, owned: Ownership | None
    ) -> None:
        """Raise :class:`NewerCopy` unless the update may go on. The rule for folders must have made
        the record of ``owned`` fit the destination."""
        if not self._may_update(request, copy, owned):
            override = ". Nothing was changed. To replace the copy now, add --delete (delete=True)"
            raise self.refusal(copy.path, "" if request.follows else override)

    def _may_update(
        self, request: ResolvedRequest, copy: LocalCopy, owned: Ownership | None
    ) -> bool:
        if not copy.path.exists() or is_vacant(copy.path) or (owned and owned.taken_from):
            return True
        if copy.path.is_file():
            size = copy.path.stat().st_size
            same_size = [one for one in self._replaceable if one.size == size]
            return copy.among(same_size, lambda _: None) is not None
        if owned is None:
            return True  # a single file replaces no folder
        written = owned.written
        if self.may_replace(written.manifests):
            return True
        if request.options.include:  # the record has a part of a version, under another id
            wanted = self._sources.manifest(request)
            return all(_is_part(one, wanted) for one in written.manifests.values())
        return request.options.live is not None and written.settled.content == request.content


def _is_part(part: Manifest, whole: Manifest) -> bool:
    return all(entry_at(whole, one.path) == one for one in part.files)


def _statements(record: FileRecord) -> tuple[bytes, bytes]:
    return record.signature, record.pointer


def setback_of(
    resolver: Resolver,
    sources: Sources,
    request: FetchRequest,
    reference: str,
    record: FileRecord | None,
    *,
    may_lag: bool,
) -> Setback | None:
    """Return the setback of ``reference``, which ``request`` takes to mean ``record``, if it has
    one. ``may_lag`` says that a rollout may have chosen ``record``, which then counts only if it is
    the trackers' answer too. Raises the errors of the trackers."""
    if record is None or (seen := resolver.seen_later(record, reference)) is None:
        return None
    present: FileRecord | None = record
    if request.offline:
        present = None if (last := sources.host.last_answer(reference)) is None else last.record
    else:
        with suppress(NotFound):
            present = sources.trackers.lookup(reference, deadline_s=ASK_S)
    is_over = present is None or _statements(present) != _statements(record)
    if is_over and (may_lag or request.offline):
        return None
    return Setback(sources, record, seen, offline=request.offline, is_over=is_over)
