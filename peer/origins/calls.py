"""The methods of :class:`~peer.node.Peer` with which an agent reads an origin."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from peer.content.manifest import Manifest
from peer.fetching.calls import PeerCalls, ends_at_close
from peer.fetching.cancelling import cancellable
from peer.files.scanned import Scanned
from peer.origins.source import OriginSource
from peer.transfer.download.downloader import Download, DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.origins.fetching import Read


class OriginCalls(PeerCalls):
    """Reads a name at its origin, and publishes it."""

    _origins: OriginSource

    @ends_at_close(has_token=True)
    def read_origin(
        self,
        name: str,
        place: Callable[[bytes], os.PathLike[str]],
        *,
        cancel: threading.Event | None = None,
        on_start: Callable[[Download], object] | None = None,
        on_manifest: Callable[[Manifest], object] | None = None,
    ) -> Read | None:
        """Read a name that has an origin, together with other peers, for an agent.

        ``place`` gets the id of the draft (:mod:`peer.origins`) and returns the
        destination. Serve the result by :meth:`publish_read`. None: the name has no origin, or is
        published by now.
        """
        with LATE_IMPORT:
            from peer.origins.bound_names import read_origin  # only agents call this
        options = DownloadOptions(on_manifest=on_manifest)
        with cancellable(cancel, None, self._closing) as (token, _):
            request = FetchRequest(name, options, seed=True, cancel=token, on_start=on_start)
            return read_origin(self._fetcher, request, place)

    @ends_at_close()
    def publish_read(
        self,
        name: str,
        read: Read,
        scanned: Scanned,
        on_withdrawn: Callable[[str], object] | None = None,
    ) -> None:
        """Serve the files that were read from an origin, which now lie at ``scanned``, and publish
        them as ``name``. Errors of the trackers pass through."""
        self._origins.publish(name, read, scanned, on_withdrawn)
