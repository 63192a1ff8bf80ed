"""Shares files and directories, and fetches them from many peers at once.

This is the half of the library that moves files. The package ``tracker_raft`` has the trackers,
through which peers find each other. ::

    from peer import fetch, share

    with share("model.bin", "models/a", trackers=["127.0.0.1:7000"]):  # served during the block
        fetch("models/a", "copy.bin", trackers=["127.0.0.1:7000"])

:func:`send` and :func:`receive` hand files over without a cluster.
:func:`follow` fetches each new version, and :func:`open` reads a file while it arrives. A
:class:`Peer` has the same calls, and keeps its connections between them. :class:`AsyncPeer` is for
asyncio. A :class:`Store` keeps replicated files inside a service. :func:`push` and :func:`path` are
for a fleet, whose agents keep files on many hosts.

``docs/library.md`` is the guide, and ``docs/python.md`` is the reference. ``docs/errors.md``
explains each error. The rest of this text is for readers of the source.

To learn how it works, read these five files first:

1. ``fetching/fetcher.py`` takes one request from its name to its destination.
2. ``transfer/swarm/scheduler.py`` decides which piece to request from which peer.
3. ``files/partials/piece_files.py`` verifies each piece, and then writes it.
4. ``transfer/upload/seeder.py`` serves pieces to other peers.
5. ``assembly/parts.py`` puts a :class:`Peer` together.

Read the core in this order, from the lowest layer up:

* :mod:`.content` describes files as manifests, pieces and hashes.
* :mod:`.limits` has the limits of a peer, and :mod:`.progress` has what a fetch reports.
* :mod:`.tasks` owns the threads, and :mod:`.support` has other general tools.
* :mod:`.trackers` is the one interface to the trackers.
* :mod:`.files` reads the files that a user shares, and writes those that a download brings.
* :mod:`.transfer` moves pieces between peers.
* :mod:`.sharing` publishes a shared path again after edits.
* :mod:`.fetching` resolves a name and chooses where its bytes come from.
* :mod:`.reading` reads verified parts of files for ``peer.open`` and the gateways.
* :mod:`.peer` has :class:`Peer` and its methods. :mod:`.assembly` builds and closes its parts.
* :mod:`.api` has :func:`share`, :func:`fetch` and the other functions. :mod:`.following` keeps a
  destination at the newest version.
* :mod:`.async_peer` has :class:`AsyncPeer`, for asyncio.
* :mod:`.cli` has the commands.

The core imports none of these, so you can skip them:

* :mod:`.fleet` has agents, stores, :func:`push` and servers that follow.
* :mod:`.origins` reads files at a URL.
* :mod:`.gateways` serves files to HTTP, Hugging Face, S3 and fsspec clients.
"""

import logging
from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
    from peer.api.fetching import fetch as fetch
    from peer.api.fetching import list_files as list_files
    from peer.api.functions import follow as follow
    from peer.api.functions import open as open
    from peer.api.functions import path as path
    from peer.api.functions import share as share
    from peer.api.sending.offer import Sending as Sending
    from peer.api.sending.receiver import Received as Received
    from peer.api.sending.receiver import receive as receive
    from peer.api.sending.sender import send as send
    from peer.async_peer import AsyncFile as AsyncFile
    from peer.async_peer import AsyncPeer as AsyncPeer
    from peer.content.manifest import FileEntry as FileEntry
    from peer.content.manifest import Kind as Kind
    from peer.content.manifest import Manifest as Manifest
    from peer.content.manifest import Symlink as Symlink
    from peer.fetching.folder_search import FoundFile as FoundFile
    from peer.fetching.folder_search import FoundFiles as FoundFiles
    from peer.files.destination import NoSpace as NoSpace
    from peer.files.destination import Occupied as Occupied
    from peer.files.partials.partial import BeingFetched as BeingFetched
    from peer.fleet.api import push as push
    from peer.fleet.embedded.async_store import AsyncStore as AsyncStore
    from peer.fleet.embedded.results import InstanceStatus as InstanceStatus
    from peer.fleet.embedded.results import StoreFull as StoreFull
    from peer.fleet.embedded.results import StoreStatus as StoreStatus
    from peer.fleet.embedded.results import TooFewCopies as TooFewCopies
    from peer.fleet.embedded.store import Store as Store
    from peer.fleet.pushing.request import NotPushed as NotPushed
    from peer.fleet.pushing.request import NotRolledOut as NotRolledOut
    from peer.fleet.pushing.request import Pushed as Pushed
    from peer.following.subscription import Following as Following
    from peer.limits import PeerLimits as PeerLimits
    from peer.origins.api import publish_artifact as publish_artifact
    from peer.origins.api import publish_url as publish_url
    from peer.origins.pushing.urls import PublishedArtifact as PublishedArtifact
    from peer.peer import Peer as Peer
    from peer.progress import Fetched as Fetched
    from peer.progress import Progress as Progress
    from peer.transfer.announce.publishing import Shared as Shared
    from peer.transfer.download.downloader import Download as Download
    from peer.transfer.download.errors import Cancelled as Cancelled
    from peer.transfer.download.errors import NoSource as NoSource
    from peer.transfer.download.request import Resolved as Resolved
    from tracker_raft.settings import Settings as Settings
else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "peer.api.fetching": "fetch list_files",
            "peer.api.functions": "follow open path share",
            "peer.async_peer": "AsyncFile AsyncPeer",
            "peer.content.manifest": "FileEntry Kind Manifest Symlink",
            "peer.fetching.folder_search": "FoundFile FoundFiles",
            "peer.files.destination": "NoSpace Occupied",
            "peer.files.partials.partial": "BeingFetched",
            "peer.fleet.api": "push",
            "peer.fleet.embedded.async_store": "AsyncStore",
            "peer.fleet.embedded.results": "InstanceStatus StoreFull StoreStatus TooFewCopies",
            "peer.fleet.embedded.store": "Store",
            "peer.fleet.pushing.request": "NotPushed NotRolledOut Pushed",
            "peer.following.subscription": "Following",
            "peer.limits": "PeerLimits",
            "peer.origins.api": "publish_artifact publish_url",
            "peer.origins.pushing.urls": "PublishedArtifact",
            "peer.peer": "Peer",
            "peer.progress": "Fetched Progress",
            "peer.api.sending.offer": "Sending",
            "peer.api.sending.receiver": "Received receive",
            "peer.api.sending.sender": "send",
            "peer.transfer.announce.publishing": "Shared",
            "peer.transfer.download.downloader": "Download",
            "peer.transfer.download.errors": "Cancelled NoSource",
            "peer.transfer.download.request": "Resolved",
            "tracker_raft.settings": "Settings",
        },
    )

# The program that uses the package configures logging.
logging.getLogger(__name__).addHandler(logging.NullHandler())
