"""Finds the content of a name that is bound to an origin, so that every call can read it.

The agent reads the origin if one runs, so the host takes the files once. Otherwise this process
hashes them, and sets them aside for its downloads (:mod:`peer.origins.known`).
"""

from __future__ import annotations

import logging
import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from peer.content.manifest import Manifest, content_id
from peer.fetching.resolver import Resolver
from peer.fetching.sources import Sources
from peer.fleet.agent_socket.connection import AgentFailed
from peer.fleet.fetching.through_agent import AgentFetch, NothingArrives
from peer.transfer.download.downloader import Cancelled
from peer.transfer.download.request import FetchRequest, Resolved
from peer.transfer.download.time_limits import MORE_TIME, for_agent
from tracker_raft.client import OriginState
from tracker_raft.errors import NotFound, P2PError, Unavailable
from tracker_raft.protocol.commands import PIECE_BYTES_MIN, ContentId, FileRecord
from tracker_raft.protocol.meta import origin_note
from tracker_raft.support.system.cancel import Cancel

ASK_S: Final = 2.0

_log = logging.getLogger(__name__)


def resolve_bound(
    resolver: Resolver, sources: Sources, request: FetchRequest, *, only_by_agent: bool = False
) -> Resolved | None:
    """Read the origin of the request's name, and return what it has. None means that the name is
    not bound, or that no agent has read it and ``only_by_agent`` is set."""
    name, state = request.name, None
    if not request.offline and "@" not in name:
        with suppress(P2PError):
            state = sources.trackers.origin(name, deadline_s=ASK_S).origin
    if state is None or not state.url:
        return None
    record = FileRecord(name, 1, ContentId(bytes(32)), 0, 1, PIECE_BYTES_MIN, meta=state.meta)
    resolver.check_unsigned(record, request.signed_by)
    if (manifest := _by_agent(sources, request)) is not None:
        with suppress(NotFound):  # the agent may have published it
            return resolver.resolve(request)
        record = _described(record, manifest)
        return Resolved(name, record.content, None if only_by_agent else record, is_local=True)
    if only_by_agent:
        return None
    record = _hashed(sources, request, state, record)
    return Resolved(name, record.content, record)


def _described(record: FileRecord, manifest: Manifest) -> FileRecord:
    """Return the record of files that have no version, and so the number 0."""
    encoded = manifest.encode()
    numbers = manifest.size, len(encoded), manifest.piece_bytes
    return FileRecord(record.name, 0, ContentId(content_id(encoded)), *numbers, meta=record.meta)


def _by_agent(sources: Sources, request: FetchRequest) -> Manifest | None:
    if (agent := sources.agent(for_agent(sources.timeout_s(request)))) is None:
        return None
    wanted = request.resolved(b"", None, Path(request.dest or request.name))
    patience_s = request.stall_timeout_s or math.inf  # the origin has limits of its own
    fetch = AgentFetch(agent, wanted, lambda _: sources.download(wanted), patience_s)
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
    sources: Sources, request: FetchRequest, state: OriginState, record: FileRecord
) -> FileRecord:
    # Imported here: they load libraries that others do not need.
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
        for known in sources.origins.records() if all(o.is_pinned for o in files) else ():
            if (known.name, known.origin_note) == (record.name, note):
                return known
        spool = Spool(None, sum(one.size for one in files))
        manifest = reader.manifest(files, sink=spool.put)
        found = replace(_described(record, manifest), origin_note=note)
        sources.origins.add(found, manifest.encode(), spool)
        return found

    terms = sources.settings.origins, pause, [sources.pool.down], state.readers
    with reading_alone(state.url, *terms) as reader:
        listing = partial(describe_all, reader.origin, pause, sha256=state.sha256)
        return despite_changes(hashed, listing(), listing)
