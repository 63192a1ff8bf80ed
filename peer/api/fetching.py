"""The public functions that only fetch. A program that calls no others loads less."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Unpack

from peer.api.settings import PeerSettings, with_peer_settings
from peer.assembly.fetching_peer import FetchingPeer
from peer.content.manifest import Manifest
from peer.progress import Fetched, Progress
from tracker_raft.client.references import Reference
from tracker_raft.support.arguments import (
    Duration,
)

if TYPE_CHECKING:
    pass


@with_peer_settings
def fetch(
    name_or_id: Reference | bytes,
    dest: str | os.PathLike[str] | None = None,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    include: str | Sequence[str] | None = (),
    exclude: str | Sequence[str] | None = (),
    update: bool = False,
    delete: bool = False,
    link: bool = False,
    verify: bool = False,
    progress: Callable[[Progress], object] | None = None,
    durable: bool = False,
    stall_timeout_s: Duration | None = None,
    deadline_s: Duration | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Fetched:
    """Download a version to a file or directory, and verify it.

    An interrupted fetch resumes where it stopped. If another process is fetching to the same
    destination, the call waits for that process. A name or tag whose version loses all its sources
    moves on to the next one that is served.

    Args:
        name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
            digits of an id are enough, unless the cluster has too many names to search.
        dest: Where to write. The default is the last segment of the name, in the current directory.
            If ``dest`` ends with a slash, the version goes inside it, under that segment. A single
            file also goes inside an existing directory.
        signed_by: The key or name of a publisher, or a list. One of them must have signed the
            version. The default is the first signer that this user saw for the name.
        fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
            with an agent's store. There, the default is to log a warning and use the stored version
            instead, and to stay at the host's version while it waits for its turn in a rollout.
        offline: Ask no tracker, and use only the agent's store on this machine. None uses the
            setting.
        include: Take only the matching files of a directory. One pattern or a list, such as
            ``"*.json"``.
        exclude: Leave out the matching files of a directory.
        update: Bring an older copy at ``dest`` up to date, once the download is complete. In a
            folder, your own files stay, and an edited file is renamed to ``NAME.kept``. A folder
            that is no copy is refused. A single file that no fetch has written is replaced, and an
            edited one is renamed too. With ``include``, only matching files change.
        delete: Update any folder, and make it equal to the version: overwrite your edits, and
            delete all that the version lacks. This implies ``update``.
        link: On a machine with an agent: make read-only hard links to its store instead of copies.
        verify: Hash every file, even one that is hard-linked or shows no sign of change.
        progress: Receives a :class:`Progress` about ten times a second.
        durable: Sync the files to disk before they appear, even if they replace nothing.
        stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is 30
            seconds.
        deadline_s: Fail after this time in total. None sets no limit.
        cancel: Set this event from another thread to stop the call.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A :class:`Fetched`, with the ``path``, the ``version`` and its ``meta``.

    Raises:
        BadRequest: An argument is invalid.
        NotFound: The name or version does not exist.
        NotTrusted: No accepted publisher signed the version.
        NoSource: No peer sent the missing data in time. Of a live version, the complete files have
            arrived if its ``missing`` names the others.
        LocalError: ``dest`` holds other files, or cannot be written.
        Cancelled: ``cancel`` was set.
        Unavailable: No tracker answered, or the cluster has no leader.

    Example:
        >>> fetched = peer.fetch("models/a", "copy.bin", deadline_s="10m")
        >>> print(fetched.path)
    """
    with FetchingPeer(**own) as peer:
        return peer.fetch(
            name_or_id,
            dest,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            include=include,
            exclude=exclude,
            update=update,
            delete=delete,
            link=link,
            verify=verify,
            progress=progress,
            durable=durable,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            cancel=cancel,
        )


@with_peer_settings
def list_files(
    name_or_id: Reference | bytes,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    deadline_s: Duration | None = None,
    stall_timeout_s: Duration | None = None,
    **own: Unpack[PeerSettings],
) -> Manifest:
    """List the files of a version without downloading them.

    Args:
        name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
            digits of an id are enough, unless the cluster has too many names to search.
        signed_by: The key or name of a publisher, or a list. One of them must have signed the
            version. The default is the first signer that this user saw for the name.
        fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
            with an agent's store. There, the default is to log a warning and use the stored version
            instead, and to stay at the host's version while it waits for its turn in a rollout.
        offline: Ask no tracker, and use only the agent's store on this machine. None uses the
            setting.
        deadline_s: Fail after this time in total. None sets no limit.
        stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is 30
            seconds.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        The :class:`Manifest`. Each entry of its ``files`` has a ``path`` and a ``size``.

    Raises:
        BadRequest: An argument is invalid.
        NotFound: The name or version does not exist.
        NotTrusted: No accepted publisher signed the version.
        NoSource: No peer sent the missing data in time.
        Unavailable: No tracker answered, or the cluster has no leader.

    Example:
        >>> for file in peer.list_files("models/a").files:
        ...     print(file.path, file.size)
    """
    with FetchingPeer(**own) as peer:
        return peer.list_files(
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            deadline_s=deadline_s,
            stall_timeout_s=stall_timeout_s,
        )
