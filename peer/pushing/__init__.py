"""Pushes a release: stages it, waits until agents hold it, and commits it with its tags.

Each step is idempotent, so an interrupted push is repeated from its start.

* :mod:`request`: the arguments and the results
* :mod:`decisions`: when to begin, commit or give up, and what to advise (pure)
* :mod:`checks`: what is refused before hashing
* :mod:`run`: one push, step by step
* :mod:`rollouts`: which placements a push with ``wait`` waits for
* :mod:`staged`: its version at the trackers, as a transaction
* :mod:`unstaged`: the same for older trackers, and for a version that exists
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Sequence
from typing import Unpack

from peer.api import PeerSettings
from peer.files.scan import share_name
from peer.files.selection import Selection
from peer.node import Peer
from peer.pushing.request import NotPushed, NotRolledOut, Pushed, PushRequest
from peer.pushing.run import Push
from tracker_raft.client.calls.copies import VersionCopies
from tracker_raft.settings import NO_AGENT, Settings

__all__ = ["NotPushed", "NotRolledOut", "Push", "PushRequest", "Pushed", "push"]


def push(
    path: str | os.PathLike[str],
    name: str | None = None,
    *,
    tag: str | Sequence[str] | None = None,
    copies: int | None = None,
    on: str | None = None,
    follow_links: bool = False,
    rehash: bool = False,
    include: Sequence[str] = (),
    exclude: Sequence[str] = (),
    allow_empty: bool = False,
    anew: bool = False,
    ask_hosts: bool = False,
    wait: bool = False,
    progress: Callable[[VersionCopies], object] | None = None,
    deadline_s: float | None = None,
    cancel: threading.Event | None = None,
    **own: Unpack[PeerSettings],
) -> Pushed:
    """Make ``path`` the newest version of ``name`` once agents hold it verified and synced, and
    move ``tag``, one or several, in the same step. The trackers replace copies that are lost later.

    ``name`` defaults to the last segment of the path; ``name@vN`` restores the copies of that
    version. ``copies``: how many agents keep it; None: two on other hosts, or as many as there are,
    or else the agent of this machine. ``on``: labels that they must have, as in ``zone=a``.
    ``allow_empty``: a directory without files may replace a placed version. ``anew``: push these
    files although a later push has overtaken them. ``ask_hosts``: let the hosts decide on a signer
    that they are expected to refuse. ``progress`` is called with the state of the copies.
    ``deadline_s``: fail after this time. ``cancel``: once it is set, raise :class:`Cancelled`. The
    other arguments are those of :meth:`Peer.share` and of :class:`Peer`.

    ``wait``: then wait until the hosts of all placements that the push has moved run this version,
    as :meth:`TrackerClient.wait_for_rollout` does. ``deadline_s`` covers both steps. If they do
    not, :class:`NotRolledOut` is raised, and the push stands.

    Raises :class:`NotPushed` if agents are missing, fail or take too long, the files change, or
    ``wait`` has no placement to wait for; :class:`Conflict` if a later push has overtaken this one;
    and what :meth:`Peer.share` raises.
    """
    name = share_name(path) if name is None else name
    how = follow_links, rehash, Selection(include, exclude), allow_empty, anew, ask_hosts
    request = PushRequest(path, name, tag, copies, on, *how, wait)
    agent = own.get("agent")
    if not isinstance(agent, str):
        agent = NO_AGENT if agent is False else (own.get("settings") or Settings.load()).agent
    with Peer(**own) as peer:
        job = Push(peer, request, agent, deadline_s, cancel)
        pushed = job.run(on_copies=progress)
        return job.wait(pushed) if wait else pushed
