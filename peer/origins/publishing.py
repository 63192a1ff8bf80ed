"""Serves and publishes a name whose files were read at its origin."""

from __future__ import annotations

import logging

from peer.content.manifest import content_id
from peer.files.source.scan import Scanned
from peer.origins.fetching import Read
from peer.origins.lingering import Lingering
from peer.trackers import Trackers
from peer.transfer.announce.publishing import publish_one
from peer.transfer.announce.service import SharingService, Withdrawn
from tracker_raft.errors import Refused
from tracker_raft.protocol.meta import origin_note, with_origin

_log = logging.getLogger(__name__)


def publish_read(
    trackers: Trackers,
    service: SharingService,
    lingering: Lingering,
    name: str,
    read: Read,
    scanned: Scanned,
    on_withdrawn: Withdrawn | None = None,
) -> None:
    """Serve ``scanned``, which is the content that was ``read``, and publish it as ``name``.

    A peer that may not publish serves it all the same, and others get it under the id of its draft.
    Raises what trackers raise.
    """
    meta = with_origin(read.meta, origin_note(read.url, read.listing or content_id(read.draft)))
    try:
        publish_one(
            trackers,
            service,
            name,
            scanned,
            replace=False,
            on_withdrawn=on_withdrawn,
            meta=meta or None,
        )
    except Refused as error:
        _log.info("%s was read and is served, but not published: %s", name, error)
        service.serve(scanned, on_withdrawn)
    draft = read.draft  # the offer outlives the rest of what was read
    lingering.serve(content_id(read.encoded), lambda: draft, name)
