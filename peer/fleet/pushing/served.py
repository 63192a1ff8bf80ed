"""Finds out whether a peer serves a version now."""

from __future__ import annotations

from typing import Final

from peer.fetching.sources import Sources
from peer.support.scratch import scratch_directory
from peer.transfer.announce.trackers import PeerFinder
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import P2PError
from tracker_raft.support.system import real_time as time

ANSWER_S: Final = 5.0
"""A version counts as not served after this time without a byte of its manifest."""


def is_served(sources: Sources, content: bytes, limit: Deadline | None) -> bool:
    """Return whether the trackers list a seeder of ``content``, and its swarm sends the manifest.

    The list alone proves nothing, because it has a dead host until that host's lease ends. Neither
    this machine's store nor an origin is asked.
    """
    until_s = None if limit is None else time.monotonic() + limit.left_s()
    options = DownloadOptions(only_manifest=True, until_s=until_s)
    request = FetchRequest(content.hex(), options, stall_timeout_s=ANSWER_S)
    try:
        if not any(one.complete for one in PeerFinder(sources.trackers, content)()):
            return False
        with scratch_directory() as place:
            sources.download(request.resolved(content, None, place / "content")).list()
    except P2PError:
        return False
    return True
