"""The piece-exchange peer: it shares files and directories, and fetches them from many peers at
once.

::

    from peer import Peer, fetch, share

    with share("model.bin", "models/a", trackers=["127.0.0.1:7000"]):
        ...                                             # served while the block runs
    fetch("models/a", "copy.bin", trackers=["127.0.0.1:7000"])

``docs/library.md`` is the guide, and ``docs/python.md`` is the reference.

The packages, in the order to read them. The docstring of each one lists its modules.

* :mod:`peer.content`: manifests, pieces and ranges. Pure.
* :mod:`peer.tasks`: scopes, loops and shared jobs, which own the threads.
  :mod:`peer.support.http_thread` runs an HTTP port as such a task.
* :mod:`peer.trackers`: the one interface to the trackers.
* :mod:`peer.files`: the user's files, shared or being written by a download.
* :mod:`peer.transfer`: moves pieces between peers, and from origins.
* :mod:`peer.store`: the content-addressed store of a host, with its bindings and paths.
* :mod:`peer.agent`: keeps in the store what the trackers assign to the host.
* :mod:`peer.reading`: the verified reader behind ``peer.open`` and the gateways.
* :mod:`peer.gateways`: HTTP, the Hugging Face mirror and fsspec.
* :mod:`peer.node`: the composition root, :class:`Peer`. :mod:`peer.api` and :mod:`peer.following`
  have the functions :func:`share`, :func:`fetch`, :func:`open`, :func:`path`, :func:`list_files`
  and :func:`follow`; :mod:`peer.pushing` has :func:`push`.
* :mod:`peer.cli`: the commands.
"""

import logging
from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
    from peer.api import fetch as fetch
    from peer.api import follow as follow
    from peer.api import list_files as list_files
    from peer.api import open as open
    from peer.api import path as path
    from peer.api import share as share
    from peer.content.manifest import FileEntry as FileEntry
    from peer.content.manifest import Kind as Kind
    from peer.content.manifest import Manifest as Manifest
    from peer.content.manifest import Symlink as Link  # noqa: F401 deprecated
    from peer.content.manifest import Symlink as Symlink
    from peer.fetching.resolver import Resolved as Resolved
    from peer.files.partial import BeingFetched as BeingFetched
    from peer.limits import PeerLimits as PeerLimits
    from peer.node import Peer as Peer
    from peer.progress import Fetched as Fetched
    from peer.progress import Progress as Progress
    from peer.pushing import NotPushed as NotPushed
    from peer.pushing import NotRolledOut as NotRolledOut
    from peer.pushing import Pushed as Pushed
    from peer.pushing import push as push
    from peer.transfer.announce.publishing import Shared as Shared
    from peer.transfer.download.downloader import Cancelled as Cancelled
    from peer.transfer.download.downloader import Download as Download
    from peer.transfer.download.downloader import NoSource as NoSource
    from tracker_raft.settings import Settings as Settings


else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "transfer.announce.publishing": "Shared",
            "api": "fetch follow list_files open path share",
            "content.manifest": "FileEntry Kind Manifest Symlink",
            "transfer.download.downloader": "Cancelled Download NoSource",
            "fetching.resolver": "Resolved",
            "limits": "PeerLimits",
            "node": "Peer Settings",
            "progress": "Fetched Progress",
            "pushing": "NotPushed NotRolledOut Pushed push",
            "files.partial": "BeingFetched",
        },
        renamed={"Link": "Symlink"},
    )

# The program that uses the package configures logging.
logging.getLogger(__name__).addHandler(logging.NullHandler())
