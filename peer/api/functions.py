"""The public functions that need a whole :class:`~peer.peer.Peer`."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Unpack

import peer
from peer.api.settings import PeerSettings, with_peer_settings
from peer.assembly.fetching_peer import parts_of
from peer.assembly.parts import PeerParts
from peer.assembly.subscribers import subscriber_for
from peer.peer import Peer
from peer.progress import Fetched, Progress
from tracker_raft.client.references import Reference, reference_of
from tracker_raft.protocol.meta import Meta
from tracker_raft.support.arguments import (
    Duration,
    in_seconds,
)
from tracker_raft.support.unused import must_enter

if TYPE_CHECKING:
    from peer.reading.file_object import VersionFile


@with_peer_settings
@must_enter
def share(
    path: str | os.PathLike[str],
    name: Reference | None = None,
    *,
    tag: str | None = None,
    meta: Meta | None = None,
    replace: bool = False,
    expect: int | None = None,
    follow_links: bool = False,
    rehash: bool = False,
    include: str | Sequence[str] = (),
    exclude: str | Sequence[str] = (),
    watch: bool = False,
    live: bool = False,
    logs: str | Sequence[str] = (),
    allow_empty: bool = False,
    **own: Unpack[PeerSettings],
) -> Iterator[peer.Shared]:
    """Publish a file or directory, and serve it while the ``with`` block runs.

    The call does nothing without ``with``, and warns. After the block, the version stays published,
    but only other peers that serve it can send it. In a fleet, :func:`push` leaves the files with
    agents instead.

    Keys of a cluster, and the data of version control such as ``.git``, are left out. Credentials
    such as ``.env`` raise ``BadRequest``, and a watched share leaves them out. To publish such an
    entry, name it in ``include`` without wildcards.

    Args:
        path: The file or directory.
        name: The name to publish. The default is the last segment of the path. ``NAME@vN`` or
            ``NAME@TAG`` serves an existing version again, if the path has the same files.
        tag: A tag to move to the version.
        meta: The metadata of a new version, such as ``{"step": 120}``.
        replace: Publish a new version if the name already has other files.
            The retention policy may then drop an old version.
        expect: Raise :class:`Conflict` unless ``tag``, or else the name, is at this version.
            0 expects none. It implies ``replace``, and the tag moves in the same step. With
            ``watch``, it applies to the first version.
        follow_links: Publish the targets of symlinks instead of the symlinks.
        rehash: Hash every file again, and ignore the hash cache.
        include: Take only the matching files of a directory. One pattern or a list, such as
            ``"*.json"``.
        exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
        watch: Publish a new version whenever edits have settled, and leave out the swap and lock
            files of editors. The share ends if somebody else changes the name, or places it in a
            fleet.
        live: Watch a folder in which people work, and publish each file once it has settled,
            whatever the others do. This implies ``watch``.
        logs: With ``watch``: patterns for further logs, besides ``*.log``, ``*.out``, ``*.err`` and
            TensorBoard's event files. A log may be published while a program has it open.
        allow_empty: Let a directory without files replace a version that has some.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A context manager that gives a :class:`Shared`.

    Raises:
        BadRequest: An argument is invalid.
        Conflict: The name has other files, and ``replace`` is not set. Or the condition ``expect``
            has failed.
        Unsupported: There is ``expect``, and the cluster is below version 12.
        Contended: Other writers of the name were ahead until the deadline. Nothing changed, and a
            repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a ``Conflict``,
            so catch it before ``Conflict``.
        LocalError: The files cannot be read, or the peer cannot listen.
        Unavailable: No tracker answered, or the cluster has no leader.
        OutcomeUnknown: The reply was lost, so the change may have happened.

    Example:
        >>> with peer.share("model.bin", "models/b") as shared:
        ...     print(shared.record.versioned, shared.content)
    """
    with Peer(**own) as peer:
        yield peer.share(
            path,
            name,
            tag=tag,
            meta=meta,
            replace=replace,
            expect=expect,
            follow_links=follow_links,
            rehash=rehash,
            include=include,
            exclude=exclude,
            watch=watch,
            live=live,
            logs=logs,
            allow_empty=allow_empty,
        )


@with_peer_settings
def open(  # meant to be used as ``peer.open``
    name_or_id: Reference | bytes,
    path: str = "",
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    stall_timeout_s: Duration | None = None,
    deadline_s: Duration | None = None,
    on_demand: bool = False,
    **own: Unpack[PeerSettings],
) -> VersionFile:
    """Open a version as a read-only, seekable binary file, without waiting for the download.

    The pieces that the program reads arrive first. They stay in the directory for temporary files
    while the file is open. Reads raise the same errors as this call.

    Args:
        name_or_id: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id. The first 16
            digits of an id are enough, unless the cluster has too many names to search.
        path: The file to open, if the version is a directory. Without it, a directory gives the
            list of its files as JSON.
        signed_by: The key or name of a publisher, or a list. One of them must have signed the
            version. The default is the first signer that this user saw for the name.
        fresh: Always ask the trackers, and fail if none answers. This matters only on a machine
            with an agent's store. There, the default is to log a warning and use the stored version
            instead, and to stay at the host's version while it waits for its turn in a rollout.
        offline: Ask no tracker, and use only the agent's store on this machine. None uses the
            setting.
        stall_timeout_s: Fail after this time without progress, also in later reads. The default is
            30 seconds.
        deadline_s: Fail if the file is not open after this time. None sets no limit.
        on_demand: Fetch only the pieces that the program reads, and a few ahead of sequential
            reads.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A file object. Close it, or use it in a ``with`` statement.

    Raises:
        BadRequest: An argument is invalid.
        NotFound: The name or version does not exist.
        NotTrusted: No accepted publisher signed the version.
        NoSource: No peer sent the missing data in time.
        LocalError: The temporary file cannot be written.
        Unavailable: No tracker answered, or the cluster has no leader.

    Example:
        >>> with peer.open("models/a", on_demand=True) as file:
        ...     header = file.read(8)
    """
    peer = Peer(**own)
    try:
        return peer.open(
            name_or_id,
            path,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            on_close=peer.close,
            on_demand=on_demand,
        )
    except BaseException:
        peer.close()
        raise


@with_peer_settings
def path(
    name_or_id: Reference | bytes,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    stall_timeout_s: Duration | None = None,
    deadline_s: Duration | None = None,
    progress: Callable[[Progress], object] | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Path:
    """Return the read-only path of a version in the store of this host.

    The agent fetches the version if the store lacks it. The path stays the same when a tag moves,
    and lasts until the store evicts the version.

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
        stall_timeout_s: Fail after this time without progress, such as ``"2m"``. The default is 30
            seconds.
        deadline_s: Fail after this time in total. None sets no limit.
        progress: Receives a :class:`Progress` about ten times a second.
        cancel: Set this event from another thread to stop the call.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        The path of the file or directory.

    Raises:
        BadRequest: An argument is invalid.
        NotFound: The name or version does not exist.
        NotTrusted: No accepted publisher signed the version.
        NoSource: No peer sent the missing data in time.
        LocalError: The store lacks the version, and no agent can fetch it.
        Cancelled: ``cancel`` was set.
        Unavailable: No tracker answered, or the cluster has no leader.

    Example:
        >>> weights = peer.path("models/a").read_bytes()
    """
    with Peer(**own) as peer:
        return peer.path(
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            progress=progress,
            cancel=cancel,
        )


@with_peer_settings
def follow(
    name: Reference,
    dest: str | os.PathLike[str] | None = None,
    *,
    load: Callable[[Fetched], object] | None = None,
    children: bool = True,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    link: bool = False,
    seed: bool = False,
    progress: Callable[[Progress], object] | None = None,
    stall_timeout_s: Duration | None = None,
    deadline_s: Duration | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> peer.Following:
    """Download a name, and then each version that replaces it.

    The call does nothing until the program iterates, and warns if it never does. It outlasts
    outages, retries failed downloads, and waits for a name that does not exist yet. Your own files
    in ``dest`` stay. If a new version needs the path of such a file, the call appends ``.kept`` to
    that file's name, and logs a warning.

    Args:
        name: ``NAME`` or ``NAME@TAG``.
        dest: Where to write. The default is the last segment of the name, in the current directory.
            If ``dest`` ends with a slash, the version goes inside it, under that segment.
        load: For a server: a plain or async function that loads a version, so that the program need
            not iterate. While the ``with`` block runs, it gets each version at a path of its own.
            If it raises, the old version stays; in a fleet, the rollout then fails on this host.
            ``dest``, if given, gets a copy of each version that has loaded.
        children: With ``load``: whether forked children call it too. Pass False if they do not need
            the files, like the helpers of a GPU server. The workers of gunicorn and uWSGI call it
            in any case.
        signed_by: The key or name of a publisher, or a list. One of them must have signed the
            version. The default is the first signer that this user saw for the name.
        fresh: Get even the first version from the trackers. By default, the first result may be a
            version that is already on this machine, if no tracker answers. In a fleet, ``fresh``
            also takes each version of a tag at once, without waiting for this host's turn in a
            rollout.
        offline: Ask no tracker, give only the version in the agent's store on this machine, and
            end. None uses the setting.
        link: On a machine with an agent: make read-only hard links to its store instead of copies.
        seed: Serve each version to other peers.
        progress: Receives a :class:`Progress` about ten times a second.
        stall_timeout_s: Retry a download after this time without progress. The default is 30
            seconds.
        deadline_s: Fail when no tracker has answered for this time. With None, the call outlasts
            every outage, except at its start: it fails after 10 seconds if no tracker answers and
            this machine has no version.
        cancel: Set this event from another thread to end the iteration.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A :class:`Following`, which gives a :class:`Fetched` for each complete version. Without
        ``load``, a version of a ``live`` share may be incomplete: ``missing`` names the files that
        no peer had, and ``edited`` those that keep your own edits.

    Raises:
        BadRequest: An argument is invalid.
        NotTrusted: No accepted publisher signed the version.
        LocalError: ``dest`` cannot be written.
        Unavailable: No tracker answered for ``deadline_s``.

    Example:
        >>> for fetched in peer.follow("models/a", "current.bin"):
        ...     print("now at", fetched.version)
        ...     break
    """
    return subscriber_for(load, children)(
        reference_of(name),
        dest,
        partial(_own_peer, own),
        cancel,
        signed_by=signed_by,
        fresh=fresh,
        offline=offline,
        link=link,
        seed=seed,
        progress=progress,
        stall_timeout_s=in_seconds(stall_timeout_s),
        deadline_s=in_seconds(deadline_s),
    )


@contextmanager
def _own_peer(own: PeerSettings) -> Iterator[PeerParts]:
    with Peer(**own) as peer:
        yield parts_of(peer)
