"""Lets every call of a peer read a name that is bound to an origin.

A fetch reads the origin together with other peers (:mod:`peer.origins.fetching`). Other calls need
a content id first. The agent reads the origin for them if one runs, so the host takes the files
once. Otherwise this process hashes them, and sets them aside for its downloads
(:mod:`peer.origins.known`).
"""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from peer.content.manifest import Kind, Manifest, content_id, piece_bytes_for
from peer.fetching.destinations import has_size_of_file, place_of_file
from peer.fetching.fetcher import Fetcher
from peer.fetching.sources import Sources
from peer.fetching.updating import Updating
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.deliveries.ownership import Ownership
from peer.files.destination import behind_symlink, place_for
from peer.fleet.fetching.source import AgentAndStore
from peer.origins.known import KnownOrigins
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.interfaces import PieceSource
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from peer.transfer.download.time_limits import MORE_TIME, for_agent
from tracker_raft.errors import NotFound, Unavailable
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.fields import PIECE_BYTES_MIN, ContentId, parse_content_hex
from tracker_raft.protocol.meta import origin_note
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.cancel import Cancel, interrupting
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.origins.fetching import Read
    from peer.origins.given import GivenOrigin

_log = logging.getLogger(__name__)


def read_to_destination(fetcher: Fetcher, request: FetchRequest) -> Read | None:
    """Fetch a name from its origin to the request's destination, or return None if it has none."""

    def place_of(_draft: bytes) -> Path:  # the files have been listed by now
        place = place_for(request.dest, request.name, None, update=request.options.update)
        if fetcher.destinations.meets_folder(request, folder := behind_symlink(place)):
            state = OriginClient(fetcher.sources.trackers).origin(request.name).origin
            if has_size_of_file(state.manifest_bytes, state.size, piece_bytes_for(state.size)):
                return place_of_file(request, place, None)
        return folder

    terms: list[Ownership] = []

    def owned(resolved: ResolvedRequest) -> ResolvedRequest:
        if (own := fetcher.destinations.ownership(resolved)) is None:
            return resolved
        terms[:] = [own]

        def on_manifest(draft: Manifest) -> None:
            if request.options.update and (draft.kind is Kind.TREE or request.follows):
                copy = LocalCopy(resolved.destination, draft.id, None, request.stopped)
                Updating(fetcher.sources, resolved, own, copy).apply_rule(draft)
            if request.options.on_manifest is not None:
                request.options.on_manifest(draft)

        options = replace(resolved.options, owned=own, on_manifest=on_manifest)
        return replace(resolved, options=options)

    reuses = not request.follows and not request.options.include
    read = read_origin(fetcher, request, place_of, reuses=reuses, owned=owned)
    return replace(read, fetched=terms[0].added_to(read.fetched)) if read and terms else read


def read_origin(
    fetcher: Fetcher,
    request: FetchRequest,
    place: Callable[[bytes], os.PathLike[str]],
    given: GivenOrigin | None = None,
    *,
    reuses: bool = False,
    owned: Callable[[ResolvedRequest], ResolvedRequest] | None = None,
) -> Read | None:
    """Fetch a name from its origin, or return None if it has none. With ``reuses``, the files
    that another fetch has brought to the same place are accepted. ``owned`` gives each attempt the
    terms on which it may change a user's destination."""
    name, sources = request.name, fetcher.sources
    if "@" in name or parse_content_hex(name) is not None:
        return None
    # Imported here: it loads libraries that others do not need.
    with LATE_IMPORT:
        from peer.origins.fetching import BoundFetch

    def check_unsigned(draft: bytes) -> None:
        unsigned = FileRecord(name, 1, ContentId(draft), 0, 1, PIECE_BYTES_MIN)
        fetcher.resolver.check_unsigned(unsigned, request.signed_by)

    def copy_of(draft: bytes) -> LocalCopy:
        check_unsigned(draft)
        return LocalCopy(Path(place(draft)), draft, None, request.stopped, request.progress)

    def start(content: bytes, source: PieceSource) -> Download:
        if given is None:
            check_unsigned(content)
        sources.service.start()  # what is read here must reach the others
        resolved = request.resolved(content, None, Path(place(content)))
        if owned is not None:
            resolved = owned(resolved)
        return sources.download(resolved, source=source)

    def final() -> Manifest:
        asked = FetchRequest(name, DownloadOptions(), signed_by=request.signed_by, fresh=True)
        return fetcher.list_files(replace(asked, cancel=interrupting()))  # ends with the download

    trackers, peer, allowed = sources.trackers, sources.peer, sources.settings.origins
    cancel, until_s = request.cancel, request.options.until_s
    return BoundFetch(
        name,
        trackers,
        peer,
        allowed,
        start,
        final,
        cancel=cancel,
        until_s=until_s,
        timeout_s=request.stall_timeout_s if given is None else None,  # a mirror has its own
        given=given,
        copy_of=copy_of if reuses else None,
        limits=[sources.pool.down],
        replaces=request.options.update,
    ).run()


def resolve_bound(
    fetcher: Fetcher,
    local: AgentAndStore,
    known: KnownOrigins,
    request: FetchRequest,
    state: OriginState,
    *,
    only_by_agent: bool,
) -> Resolved | None:
    """Read the origin of the request's name, and return what it has. None means that no agent has
    read it and ``only_by_agent`` is set."""
    name, resolver, sources = request.name, fetcher.resolver, fetcher.sources
    record = FileRecord(name, 1, ContentId(bytes(32)), 0, 1, PIECE_BYTES_MIN, meta=state.meta)
    resolver.check_unsigned(record, request.signed_by)
    if (manifest := _by_agent(local, request, sources.timeout_s(request))) is not None:
        with suppress(NotFound):  # the agent may have published it
            return resolver.resolve(request)
        record = _described(record, manifest)
        return Resolved(name, record.content, None if only_by_agent else record, is_local=True)
    if only_by_agent:
        return None
    record = _hashed(sources, known, request, state, record)
    return Resolved(name, record.content, record)


def _described(record: FileRecord, manifest: Manifest) -> FileRecord:
    """Return the record of files that have no version, and so the number 0."""
    encoded = manifest.encode()
    numbers = manifest.size, len(encoded), manifest.piece_bytes
    return FileRecord(record.name, 0, ContentId(content_id(encoded)), *numbers, meta=record.meta)


def _by_agent(local: AgentAndStore, request: FetchRequest, timeout_s: float) -> Manifest | None:
    if (agent := local.agent(for_agent(timeout_s))) is None:
        return None
    with LATE_IMPORT:  # they load the store
        from peer.fleet.agent_socket.connection import AgentFailed
        from peer.fleet.fetching.through_agent import AgentFetch, NothingArrives

    wanted = request.resolved(b"", None, Path(request.dest or request.name))
    patience_s = request.stall_timeout_s or math.inf  # the origin has limits of its own
    fetch = AgentFetch(agent, wanted, patience_s)
    try:
        store, done = fetch.into_store()
    except NothingArrives:
        raise Unavailable(
            f"the origin of {request.name} sent nothing for {patience_s:g} s. Check the origin, or "
            f"raise --timeout (stall_timeout_s), which limits the time without progress"
        ) from None
    except AgentFailed as error:
        if not error.quiet:
            _log.warning("the agent has not read the origin: %s", error)
        return None
    found = store.find(bytes.fromhex(done["content"]))
    return None if found is None else found.manifest


def _hashed(
    sources: Sources,
    known: KnownOrigins,
    request: FetchRequest,
    state: OriginState,
    record: FileRecord,
) -> FileRecord:
    # Imported here: they load libraries that others do not need.
    with LATE_IMPORT:
        from peer.origins.attempts import despite_changes
        from peer.origins.draft import listing_id
        from peer.origins.files import OriginFile, describe_all
        from peer.origins.spool import Spool
        from peer.origins.whole import reading_alone

    def pause(seconds: float) -> None:
        if (request.cancel or Cancel()).wait(min(seconds, max(request.left_s or seconds, 0))):
            raise Cancelled(f"cancelled; {request.name} was not read")
        if request.stopped():
            raise Unavailable(f"deadline exceeded; {request.name} was not read. {MORE_TIME}")

    def hashed(files: Sequence[OriginFile], listed: Sequence[OriginFile]) -> FileRecord:
        note = origin_note(state.url, listing_id(listed))
        for earlier in known.records() if all(o.is_pinned for o in files) else ():
            if (earlier.name, earlier.origin_note) == (record.name, note):
                return earlier
        spool = Spool(None, sum(one.size for one in files))
        manifest = reader.manifest(files, sink=spool.put)
        found = replace(_described(record, manifest), origin_note=note)
        known.add(found, manifest.encode(), spool)
        return found

    terms = sources.settings.origins, pause, [sources.pool.down], state.readers
    with reading_alone(state.url, *terms) as reader:
        listing = partial(describe_all, reader.origin, pause, sha256=state.sha256)
        return despite_changes(hashed, listing(), listing)
