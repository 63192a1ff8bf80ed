"""The call :func:`peer.push`, which makes a peer for one push."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from typing import Unpack

from peer.api.settings import PeerSettings, with_peer_settings
from peer.fleet.pushing.request import Pushed, PushRequest, default_name, path_of
from peer.peer import Peer
from tracker_raft.client.references import Reference, reference_of
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.protocol.meta import Meta
from tracker_raft.support.arguments import Duration, Selector, as_text


@with_peer_settings
def push(
    path: str | os.PathLike[str] | None,
    name: Reference | None = None,
    *,
    tag: str | Sequence[str] | None = None,
    meta: Meta | None = None,
    copies: int | None = None,
    on: Selector | None = None,
    follow_links: bool = False,
    rehash: bool = False,
    include: str | Sequence[str] = (),
    exclude: str | Sequence[str] = (),
    allow_empty: bool = False,
    anew: bool = False,
    ask_hosts: bool = False,
    wait: bool = False,
    undo_on_failure: bool = False,
    keep: int | None = None,
    base: Reference | None = None,
    remove: str | Sequence[str] = (),
    expect: int | None = None,
    replace: bool = False,
    progress: Callable[[VersionCopies], object] | None = None,
    deadline_s: Duration | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Pushed:
    """Publish a file or directory as a new version that agents keep.

    The version appears, and its tags move, only after the agents have verified and synced their
    copies. The trackers replace copies that are lost later.

    Args:
        path: The file or directory.
        name: The name to publish. The default is the last segment of the path. ``NAME@vN`` restores
            the copies of that version.
        tag: A tag to move to the version, or a list of tags.
        meta: Your own facts about the version, such as ``{"step": 120}``. They become text.
            Unchanged files with other metadata make a new version.
        copies: How many agents keep the version. None means two on other hosts, or as many as
            exist, or else the agent of this machine. A ``base`` of this name may raise that.
        on: Labels that those agents must have, as ``{"zone": "a"}`` or ``"zone=a"``.
        follow_links: Publish the targets of symlinks instead of the symlinks.
        rehash: Hash every file again, and ignore the hash cache.
        include: Take only the matching files of a directory. One pattern or a list, such as
            ``"*.json"``.
        exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
        allow_empty: Let a directory without files replace a version that has some.
        anew: Push these files even though a later push has overtaken them.
        ask_hosts: Push even if the hosts are expected to refuse the signer, and let them decide.
        wait: Also wait until the hosts of each placement that the push moved run the version.
        undo_on_failure: With ``wait``: if the release of this push halts, go back to the last
            good version, wait for the hosts, and then raise :class:`NotRolledOut`.
        keep: From now on, keep this many of the name's newest versions, besides tagged ones
            and those that an undo needs. 0 returns to the retention of the cluster.
        base: A directory's version to build on, as ``NAME@TAG``. The files of ``path`` are added
            to it, or replace its files. ``path`` may be None, and ``name`` defaults to its name.
        remove: With ``base``: drop its matching files. One pattern or a list.
        expect: Raise :class:`Conflict` unless the first tag, or else the name, is at this
            version. 0 expects none.
        replace: With ``base``: the tags may lose files that they had at the first try.
        progress: Receives the state of the copies.
        deadline_s: Fail after this time in total, including ``wait``. None sets no limit.
        cancel: Set this event from another thread to stop the call.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A :class:`Pushed`, with the ``record`` of the version and its ``holders``.

    Raises:
        BadRequest: An argument is invalid.
        NotPushed: Agents are missing, failed or took too long; the files changed; or ``wait`` has
            no placement to wait for. No tag has moved.
        NotRolledOut: The push succeeded, but not all hosts run the version.
        Conflict: A later push has overtaken this one, or changed the same path of ``base``.
        LocalError: The files cannot be read, or the peer cannot listen.
        Cancelled: ``cancel`` was set.
        Unavailable: No tracker answered, or the cluster has no leader.
        OutcomeUnknown: The reply was lost, so the change may have happened.

    Example:
        >>> pushed = peer.push("model.bin", "models/c", tag="stable", deadline_s="10m")
        >>> print(pushed.record.versioned)
    """
    base_text = None if base is None else reference_of(base)
    name = default_name(path, base_text) if name is None else name
    # A wrong argument is reported even where no tracker is known.
    labels = None if on is None else as_text(on)
    PushRequest(
        path_of(path, base_text),
        reference_of(name),
        tag,
        copies,
        labels,
        wait=wait,
        meta=meta,
        undo_on_failure=undo_on_failure,
        keep=keep,
        base=base_text,
        remove=remove,
        expect=expect,
        replace=replace,
    )
    with Peer(**own) as peer:
        return peer.push(
            path,
            name,
            tag=tag,
            meta=meta,
            copies=copies,
            on=on,
            follow_links=follow_links,
            rehash=rehash,
            include=include,
            exclude=exclude,
            allow_empty=allow_empty,
            anew=anew,
            ask_hosts=ask_hosts,
            wait=wait,
            undo_on_failure=undo_on_failure,
            keep=keep,
            base=base,
            remove=remove,
            expect=expect,
            replace=replace,
            progress=progress,
            deadline_s=deadline_s,
            cancel=cancel,
        )
