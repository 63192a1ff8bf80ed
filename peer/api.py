"""The package as functions, each with a :class:`~peer.node.Peer` of its own.

All of them also take the settings of that peer: :class:`PeerSettings`.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, TypedDict, Unpack

from peer import following
from peer.content.manifest import Manifest
from peer.node import Peer
from peer.progress import Fetched, Progress
from peer.transfer.announce.publishing import Shared
from tracker_raft.settings import Settings


class PeerSettings(TypedDict, total=False):
    """See :class:`~peer.node.Peer`. Missing values come from ``settings``, else from the
    environment and ``p2p.toml``."""

    trackers: Sequence[str] | None
    settings: Settings | None
    identity: str | os.PathLike[str] | None
    bind: str | None
    advertise: str | None
    insecure: bool | None
    zone: str | None
    up_bytes_s: int | None
    down_bytes_s: int | None
    pieces: str | None
    agent: str | bool | None
    origins: Sequence[str] | None


@contextmanager
def share(
    path: str | os.PathLike[str],
    name: str | None = None,
    *,
    replace: bool = False,
    follow_links: bool = False,
    rehash: bool = False,
    include: Sequence[str] = (),
    exclude: Sequence[str] = (),
    **own: Unpack[PeerSettings],
) -> Iterator[Shared]:
    """Share a file or a directory while the ``with`` block runs. See :meth:`Peer.share`."""
    with Peer(**own) as peer:
        yield peer.share(
            path,
            name,
            replace=replace,
            follow_links=follow_links,
            rehash=rehash,
            include=include,
            exclude=exclude,
        )


def fetch(
    name_or_id: str | bytes,
    dest: str | os.PathLike[str] | None = None,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    include: Sequence[str] = (),
    update: bool = False,
    link: bool = False,
    verify: bool = False,
    progress: Callable[[Progress], None] | None = None,
    durable: bool = False,
    stall_timeout_s: float | None = None,
    deadline_s: float | None = None,
    timeout_s: float | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Fetched:
    """Download a name or a content id. See :meth:`Peer.fetch`."""
    with Peer(**own) as peer:
        return peer.fetch(
            name_or_id,
            dest,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            include=include,
            update=update,
            link=link,
            verify=verify,
            progress=progress,
            durable=durable,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            timeout_s=timeout_s,
            cancel=cancel,
        )


def open(  # meant to be used as ``peer.open``
    name_or_id: str | bytes,
    path: str = "",
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    stall_timeout_s: float | None = None,
    deadline_s: float | None = None,
    timeout_s: float | None = None,
    on_demand: bool = False,
    **own: Unpack[PeerSettings],
) -> BinaryIO:
    """Open a content as a seekable file object. See :meth:`Peer.open`."""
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
            timeout_s=timeout_s,
            on_close=peer.close,
            on_demand=on_demand,
        )
    except BaseException:
        peer.close()
        raise


def path(
    name_or_id: str | bytes,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    deadline_s: float | None = None,
    progress: Callable[[Progress], None] | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Path:
    """The stable, read-only path of a version on this host. See :meth:`Peer.path`."""
    with Peer(**own) as peer:
        return peer.path(
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            deadline_s=deadline_s,
            progress=progress,
            cancel=cancel,
        )


def follow(
    name: str,
    dest: str | os.PathLike[str] | None = None,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    link: bool = False,
    seed: bool = False,
    progress: Callable[[Progress], object] | None = None,
    stall_timeout_s: float | None = None,
    deadline_s: float | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Iterator[Fetched]:
    """Fetch ``name`` or ``name@tag``, then each version that replaces it, until ``cancel`` is set
    or the iteration ends. See :func:`peer.following.follow`."""
    with Peer(**own) as peer:
        yield from following.follow(
            name,
            dest,
            peer=peer,
            client=peer.client,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            link=link,
            seed=seed,
            progress=progress,
            stall_timeout_s=stall_timeout_s,
            deadline_s=deadline_s,
            cancel=cancel,
        )


def list_files(
    name_or_id: str | bytes,
    *,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    deadline_s: float | None = None,
    stall_timeout_s: float | None = None,
    **own: Unpack[PeerSettings],
) -> Manifest:
    """List the files of a content without fetching them. See :meth:`Peer.list_files`."""
    with Peer(**own) as peer:
        return peer.list_files(
            name_or_id,
            signed_by=signed_by,
            fresh=fresh,
            offline=offline,
            deadline_s=deadline_s,
            stall_timeout_s=stall_timeout_s,
        )
