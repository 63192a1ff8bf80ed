"""The calls with which an agent's peer reads a name at its origin, and publishes it."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable

from peer.assembly.parts import PeerParts
from peer.content.manifest import Manifest
from peer.fetching.calls import ends_at_close
from peer.fetching.cancelling import cancellable
from peer.files.source.scanned import Scanned
from peer.origins.bound_names import read_origin
from peer.origins.fetching import Read
from peer.transfer.download.downloader import Download
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest


class OriginPeer:
    """Reads origins with the ``parts`` of a peer. Its calls end when that peer closes."""

    def __init__(self, parts: PeerParts) -> None:
        self.trackers, self._fetcher, self._origins = parts.trackers, parts.fetcher, parts.origins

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
        """Read a name that has an origin, together with other peers.

        ``place`` gets the id of the draft (:mod:`peer.origins`) and returns the destination. Serve
        the result by :meth:`publish_read`. None: the name has no origin, or is published by now.
        """
        options = DownloadOptions(on_manifest=on_manifest)
        with cancellable(cancel, None, self._fetcher.work.closing) as (token, _):
            request = FetchRequest(name, options, seed=True, cancel=token, on_start=on_start)
            return read_origin(self._fetcher, request, place)

    @ends_at_close()
    def publish_read(self, name: str, read: Read, scanned: Scanned) -> None:
        """Serve the files that were read from an origin, which now lie at ``scanned``, and publish
        them as ``name``. Errors of the trackers pass through."""
        self._origins.publish(name, read, scanned, None)
