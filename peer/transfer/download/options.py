"""The options of one download."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

from peer.content.manifest import Manifest
from peer.files.deliveries.inventory import Inventory
from peer.files.deliveries.ownership import Ownership
from peer.files.deliveries.watched_copy import WatchedCopy
from peer.files.destination import (
    FreeBytes,
)
from peer.files.live_fetch import LiveFetch
from peer.files.partials.relay import Relay
from peer.files.partials.resume import LocalPieces
from peer.files.source.scanned import Scanned


class DownloadOptions(Struct, frozen=True):
    """The options that the caller of a download can set."""

    include: Sequence[str] = ()
    """The patterns that select which files of a directory to fetch
    (:mod:`peer.content.file_filter`)."""
    update: bool = False
    """Whether to replace what is at the destination."""
    durable: bool = False
    """Whether to sync the files to disk before they get their final name."""
    sequential: bool = False
    """Whether to fetch the pieces in order."""
    until_s: float | None = None
    """The deadline of the download, on the monotonic clock."""
    only_manifest: bool = False
    """Whether to end as soon as the manifest has arrived (:meth:`Download.list`)."""
    on_manifest: Callable[[Manifest], object] | None = None
    """A callback that gets the manifest once, before anything is written. A :class:`P2PError` from
    it ends the download."""
    local: LocalPieces | None = None
    """The source of pieces that are already on this machine, and need not be fetched."""
    free: FreeBytes | None = None
    """A function that reports the free disk space, in place of the file system."""
    previous: Scanned | None = None
    """An old version, as the base of deltas. With ``update``, the default is the destination."""
    verify: bool = False
    """Whether to hash all files again before they get their final name, not only those in doubt."""
    silent_s: float = 0.0
    """The time that the fetch had spent without progress before this download
    (:mod:`time_limits`)."""
    needs_pieces: Callable[[Manifest], bool] | None = None
    """A callback that decides from the manifest whether to fetch any piece. It runs after
    ``on_manifest``. If it returns False, the download ends and writes nothing."""
    owned: Ownership | None = None
    """Records what is written, and says which files ``update`` may destroy. Without it, all."""
    confirm: Callable[[], object] = lambda: None
    """A callback that runs just before the files get their final name. A :class:`P2PError` from it
    prevents the rename."""
    outlasts_withdrawal: bool = False
    """Whether to retry a peer that has stopped serving the content, instead of giving it up. Its
    files may be in the middle of an edit."""
    serves: bool = True
    """Whether other peers may fetch the pieces that have arrived."""
    outcome: str = ""
    """What an error says about the result of a download whose destination is only temporary."""
    earlier: Sequence[Manifest] = ()
    """The manifests of versions that this one may resemble, the likeliest first. A peer that has
    one of them sends only the difference from it. Peers see their ids, so give only published
    ones."""
    relay: Relay | None = None
    """Brings the partial of the version that was given up for this one, and takes this one's."""
    inventory: Inventory | None = None
    """What is known about the files at the destination. It learns the new ones."""
    watched: WatchedCopy | None = None
    """What is known of their changes. A subscriber keeps it from one fetch to the next."""
    live: LiveFetch | None = None
    """It is given for a live version, and learns which files are left out."""


DEFAULTS = DownloadOptions()
