"""Pushes a release: stages it, waits until agents hold it, and commits it with its tags.

Each step is idempotent, so an interrupted push is repeated from its start.

* :mod:`request`: the arguments and the results
* :mod:`decisions`: when to begin, commit or give up, and what to advise (pure)
* :mod:`restarts`: whether a push that lacks hosts tries again or waits for an agent (pure)
* :mod:`checks`: what is refused before hashing
* :mod:`run`: one push, step by step
* :mod:`left_base`: the copy that it leaves on this machine for the next one
* :mod:`rollouts`: which placements a push with ``wait`` waits for
* :mod:`staged`: its version at the trackers, as a transaction
* :mod:`unstaged`: the same for older trackers, and for a version that exists
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from typing import Unpack

from peer.api import PeerSettings, with_peer_settings
from peer.files.scan import share_name
from peer.files.selection import Selection
from peer.node import Peer
from peer.pushing.request import NotPushed, NotRolledOut, Pushed, PushRequest
from peer.pushing.run import Push
from tracker_raft.client.calls.copies import VersionCopies
from tracker_raft.settings import NO_AGENT, Settings
from tracker_raft.support.arguments import Duration, Selector, as_text, in_seconds

__all__ = ["NotPushed", "NotRolledOut", "Push", "PushRequest", "Pushed", "push"]


@with_peer_settings
def push(
    path: str | os.PathLike[str],
    name: str | None = None,
    *,
    tag: str | Sequence[str] | None = None,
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
        copies: How many agents keep the version. None means two on other hosts, or as many as
            exist, or else the agent of this machine.
        on: Labels that those agents must have, as ``{"zone": "a"}`` or ``"zone=a"``.
        follow_links: Publish the targets of symbolic links instead of the links.
        rehash: Hash every file again, and ignore the hash cache.
        include: Take only the matching files of a directory. One pattern or a list, such as
            ``"*.json"``.
        exclude: Leave out the matching files, in addition to those that ``.p2pignore`` names.
        allow_empty: Let a directory without files replace a placed version.
        anew: Push these files even though a later push has overtaken them.
        ask_hosts: Push even if the hosts are expected to refuse the signer, and let them decide.
        wait: Also wait until the hosts of each placement that the push moved run the version.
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
        Conflict: A later push has overtaken this one.
        LocalError: The files cannot be read, or the peer cannot listen.
        Cancelled: ``cancel`` was set.
        Unavailable: No tracker answered, or the cluster has no leader.
        OutcomeUnknown: The reply was lost, so the change may have happened.

    Example:
        >>> pushed = peer.push("model.bin", "models/c", tag="stable", deadline_s="10m")
        >>> print(pushed.record.versioned)
    """
    name = share_name(path) if name is None else name
    how = follow_links, rehash, Selection(include, exclude), allow_empty, anew, ask_hosts
    request = PushRequest(path, name, tag, copies, None if on is None else as_text(on), *how, wait)
    agent = own.get("agent")
    if not isinstance(agent, str):
        agent = NO_AGENT if agent is False else (own.get("settings") or Settings.load()).agent
    with Peer(**own) as peer:
        job = Push(peer, request, agent, in_seconds(deadline_s), cancel)
        pushed = job.run(on_copies=progress)
        return job.wait(pushed) if wait else pushed
