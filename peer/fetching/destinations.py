"""Chooses the path that gets a version, above all where the request names a folder.

Rules
-----
* A single file goes into a folder, under the last segment of its name, as with ``cp``. A directory
  takes the folder's place.
* Only a folder that the caller has named takes a file. Any other is in the way.
* The record of a version shows whether it is a single file, so no peer is needed for that.
* For a content id, a publisher has chosen the name. So the file replaces nothing under it.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from copy import replace
from pathlib import Path
from typing import Final

from peer.content.manifest import LIMITS, FileEntry, Kind, Manifest
from peer.content.pieces import HASH_BYTES
from peer.fetching.resolver import Resolver
from peer.fetching.sources import Sources
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.deliveries.ownership import Ownership
from peer.files.destination import INTO, Occupied, asked_name, behind_symlink, check_kind, place_for
from peer.files.source.hash_cache import CONTENT_BYTES_MIN
from peer.progress import Fetched
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.native import paths, shell

FRAME_BYTES_MAX: Final = 128
"""The most bytes that the manifest of a single file has besides its hashes."""
ASK_S: Final = 2.0
RECORDED_MANIFEST_BYTES: Final = 8 * 1024
"""A first copy with a smaller manifest is not recorded for later updates, unless it is large."""

_log = logging.getLogger(__name__)


class Destinations:
    """Chooses the destinations for the fetches of one peer. Any thread may use it."""

    def __init__(self, resolver: Resolver, sources: Sources) -> None:
        self._resolver, self._sources = resolver, sources
        self._followed: dict[tuple[Path, str], WrittenVersions] = {}

    def choose(self, request: FetchRequest, found: Resolved) -> ResolvedRequest:
        """Return the request with its content and the path that gets it."""
        content, record = found.content, found.record
        may_ask = record is None and request.is_local and not request.offline
        if may_ask and needs_name(request):
            record = self._resolver.record_of(request, content)
        place = place_for(request.dest, request.name, record, update=request.options.update)
        is_named = not needs_name(request) or asked_name(request.name) is not None
        wanted = request.resolved(content, record, behind_symlink(place) if is_named else place)
        if not self.meets_folder(request, wanted.destination) or not self._goes_inside(wanted):
            return wanted
        if may_ask and record is None:
            wanted = replace(wanted, record=self._resolver.record_of(request, content))
        return into_folder(replace(wanted, destination=place))

    def meets_folder(self, request: FetchRequest, place: Path) -> bool:
        """Whether ``place`` is a directory, and not a subscriber's copy of its name."""
        if request.will_move or request.options.local is not None:
            return False  # an agent always passes the exact destination
        if not os.path.isdir(place):  # noqa: PTH112 never raises
            return False
        return not (request.follows and self.written(place, name_of(request)).manifests)

    def _goes_inside(self, request: ResolvedRequest) -> bool:
        """Whether the version is a single file, which the folder at its destination must take."""
        place, record = request.destination, request.record
        if request.follows and not needs_name(request):
            name = asked_name(request.name if record is None else record.name)
            if name and self.written(place / paths.confined(name), name_of(request)).manifests:
                return True
        if (kind := kind_of(record)) is not None:
            return kind is Kind.FILE
        copy = LocalCopy(place, request.content, record, request.stopped, request.progress)
        if not self._sources.host.has(request.content) and copy.find() is not None:
            return False  # the folder is the version, so no peer is needed
        return self._sources.manifest(request).kind is Kind.FILE

    def spare_folder(self, wanted: ResolvedRequest, given_up: list[ResolvedRequest]) -> None:
        """Raise :class:`Occupied` if the version would replace a folder into which the same request
        has put a single file. The name has become a directory then."""
        if not self.meets_folder(wanted, wanted.destination) or needs_name(wanted):
            return
        name = asked_name(wanted.name)
        if name is None or wanted.record is None:
            return
        inside = wanted.destination / paths.confined(name)
        was_file = any(one.destination == inside for one in given_up)
        if not was_file and inside.is_file() and not wanted.offline:
            with suppress(P2PError):
                versions = self._sources.trackers.versions(wanted.record.name, deadline_s=ASK_S)
                was_file = any(kind_of(one) is Kind.FILE for one in versions)
        if was_file:
            raise Occupied(
                f"{wanted.record.name} was a single file in {wanted.destination}, and is a "
                f"directory now, which would replace that whole folder; nothing was fetched. Move "
                f"{inside} away, and use -o {shell.quote(f'{wanted.destination}/')} (dest)"
            )

    def with_records(self, request: ResolvedRequest) -> ResolvedRequest:
        """Return the request with what this user has recorded about its destination."""
        if not request.records:
            return request
        place, options, record = request.destination, request.options, request.record
        options = replace(options, owned=self.ownership(request))
        is_large = record is not None and (
            record.size >= CONTENT_BYTES_MIN or record.manifest_bytes >= RECORDED_MANIFEST_BYTES
        )
        is_stored = request.link or request.will_move or options.local is not None
        if (options.update or is_large or options.live is not None) and not is_stored:
            manifests = None if options.owned is None else options.owned.written.manifests
            name = "" if record is None else record.name
            inventory = Inventory(
                place,
                verify=request.verify,
                manifests=manifests,
                name=name,
                watched=options.watched,
            )
            options = replace(options, inventory=inventory)
        return replace(request, options=options)

    def ownership(self, request: ResolvedRequest) -> Ownership | None:
        """Return the terms on which the request may change its destination. A store has none."""
        place, name = request.destination, name_of(request)
        if request.is_stored or request.will_move or request.options.local is not None:
            return None
        written = self.written(place, name) if request.follows else WrittenVersions(place, name)
        if request.options.update and not request.follows:  # a subscriber's record is loaded
            written.load()
        is_nested = request.dest is not None and needs_name(request) and not os.path.lexists(place)
        if is_nested and request.options.update and name:
            (above := WrittenVersions(place.parent, name)).load()
            if above.manifests and above.is_same_folder:
                _log.warning(
                    "%s is a copy of %s, but its final '/' asks for a new folder inside it. To "
                    "update that copy, leave the '/' out",
                    place.parent,
                    name,
                )
        return Ownership(
            written, follows=request.follows, deletes=request.delete, is_named=names_path(request)
        )

    def delivered(self, fetched: Fetched) -> Manifest | None:
        """Return the version that this peer has delivered as a subscriber."""
        records = (one for key, one in [*self._followed.items()] if key[0] == fetched.path)
        return next(filter(None, (one.manifests.get(fetched.content) for one in records)), None)

    def written(self, place: Path, name: str) -> WrittenVersions:
        """Return the record about ``place`` that this peer's subscribers of ``name`` share."""
        if (written := self._followed.get((place, name))) is None:
            written = self._followed.setdefault((place, name), WrittenVersions(place, name))
        written.load()
        return written


def name_of(request: FetchRequest) -> str:
    """Return the name whose version the request fetches, or empty text if none is known."""
    record = request.record if isinstance(request, ResolvedRequest) else request.known
    if record is not None:
        return record.name
    return "" if asked_name(request.name) is None else split_reference(request.name)[0]


def names_path(request: ResolvedRequest) -> bool:
    """Return whether the caller has named the destination itself, and not only its parent."""
    if request.dest is None or needs_name(request):
        return False
    return request.destination == behind_symlink(Path(os.path.abspath(request.dest)))  # noqa: PTH100


def with_remedy(error: Occupied, request: ResolvedRequest) -> Occupied:
    """Fit the advice of an error to the way in which the request names its destination. Return the
    error itself, or the one to raise in its place."""
    if needs_name(request):  # the version has named this directory already
        error.message = error.message.replace(f". {INTO}", "")
        error.args = (error.message,)
    if not borrows_name(request) or request.options.update:
        return error
    itself = f"-o {shell.quote(str(request.destination))}"
    return Occupied(f"{error}. A content id also needs the path itself: {itself}")


def has_size_of_file(manifest_bytes: int, size: int, piece_bytes: int) -> bool:
    """Return whether a manifest is as long as that of a single file of ``size`` bytes. That of a
    directory with as many bytes is longer, unless it has no file."""
    hashes = -(-size // piece_bytes) * HASH_BYTES
    if not hashes < manifest_bytes <= min(hashes + FRAME_BYTES_MAX, LIMITS.manifest_bytes_max):
        return False
    file = FileEntry("", size, False, bytes(hashes))
    return len(Manifest(Kind.FILE, piece_bytes, (file,)).encode()) == manifest_bytes


def kind_of(record: FileRecord | None) -> Kind | None:
    """Return the kind of a version, or None if only its manifest can tell."""
    if record is None or not record.piece_bytes:
        return None
    if not has_size_of_file(record.manifest_bytes, record.size, record.piece_bytes):
        return Kind.TREE
    return Kind.FILE if record.size else None


def needs_name(request: FetchRequest) -> bool:
    """Return whether the request leaves the last segment of its destination to the version."""
    return request.dest is None or os.fspath(request.dest).endswith(paths.SEPARATORS)


def borrows_name(request: ResolvedRequest) -> bool:
    """Return whether the trackers, and not the caller, have named the destination."""
    if asked_name(request.name) is not None:
        return False
    if request.dest is None:
        return True
    return request.destination != behind_symlink(Path(os.path.abspath(request.dest)))  # noqa: PTH100


def place_of_file(request: FetchRequest, folder: Path, record: FileRecord | None) -> Path:
    """Return where a single file goes, given that a ``folder`` is at the request's destination.
    Raises :class:`LocalError` if a folder is in its way, and :class:`BadRequest` without a name."""
    place = folder
    if not needs_name(request):
        if record is None and asked_name(request.name) is None:
            raise BadRequest(
                f"{folder} is a directory, and the trackers know no name for this file; nothing "
                f"was fetched. Name the file itself: -o {shell.quote(f'{folder}/NAME')} (dest)"
            )
        place = place_for(f"{folder}/", request.name, record, update=False)
    check_kind(place, tree=False)
    return place


def into_folder(request: ResolvedRequest) -> ResolvedRequest:
    """Return the request for a single file whose destination is a folder. Raises as
    :func:`place_of_file`."""
    place = place_of_file(request, request.destination, request.record)
    request = replace(request, destination=place)
    if borrows_name(request) and not request.follows:
        return replace(request, options=replace(request.options, update=False))
    return request
