"""Fetch a name, and each version that replaces it: :func:`follow`."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Generator, Sequence
from contextlib import closing

from peer.fetching.cancelling import cancellable
from peer.following.options import FollowingPeer, FollowOptions
from peer.following.outages import OutageRetry
from peer.following.replaced import ReplacedInPlace
from peer.following.start import checked_for
from peer.progress import Fetched, Progress
from peer.tasks import Cancel
from peer.trackers import Trackers
from tracker_raft.errors import Forbidden, P2PError
from tracker_raft.protocol.records import FileRecord


def follow(
    name: str,
    dest: str | os.PathLike[str] | None = None,
    *,
    peer: FollowingPeer,
    client: Trackers,
    signed_by: str | Sequence[str] = (),
    fresh: bool = False,
    offline: bool | None = None,
    link: bool = False,
    seed: bool = False,
    progress: Callable[[Progress], object] | None = None,
    on_failed: Callable[[FileRecord, P2PError], object] | None = None,
    on_wait: Callable[[FileRecord | None], object] | None = None,
    on_version: Callable[[FileRecord], object] = lambda record: None,
    on_withdrawn: Callable[[str], object] | None = None,
    stall_timeout_s: float | None = None,
    deadline_s: float | None = None,
    cancel: threading.Event | None = None,
    after: Fetched | None = None,
    serve_live: bool = False,
) -> Generator[Fetched]:
    """Fetch ``name`` or ``name@tag`` to ``dest``, then each version that replaces it. Each version
    is yielded once it is complete. Ends when ``cancel`` is set. A name that is bound to an origin
    is read there, as by :meth:`Peer.fetch`.

    ``fresh`` and ``offline`` are for the first version; offline, it is the only one. Without
    ``fresh``, a name that is placed on this host with a limit follows its link.
    ``signed_by``, ``link``: see :meth:`Peer.fetch`.
    ``on_failed`` gets the error of a failed fetch, which is then retried.
    :mod:`peer.following.catching_up` says when a fetch is given up for another version.
    ``on_wait`` is called once for each wait, with the present version or None.
    ``on_version`` gets each record before its version is yielded.
    ``on_withdrawn`` is called when a version served by ``seed`` is withdrawn, but not replaced.
    ``stall_timeout_s`` is for each fetch, ``deadline_s`` for silence of all trackers. Without
    it, only the first start needs an answer (:mod:`peer.following.outages`).
    ``after`` is the last version of an earlier run, which this run does not repeat.
    ``serve_live`` serves the unedited files of a live version, where a fetch may serve. Unlike
    ``seed``, it raises nothing, and does not change how a version is fetched.

    Raises :class:`BadRequest`, :class:`LocalError`, :class:`NotTrusted`, and
    :class:`~tracker_raft.errors.Unavailable` when no tracker answered for that long.
    """
    with cancellable(cancel, progress) as (token, report):
        callbacks = report, on_failed, on_wait, on_version, on_withdrawn
        options = FollowOptions(
            name,
            dest,
            signed_by,
            fresh,
            offline,
            link,
            seed,
            *callbacks,
            stall_timeout_s,
            deadline_s,
            serve_live,
        )
        options = checked_for(peer, options)
        with closing(ReplacedInPlace(peer.fetcher, options)) as destination:
            lasting = _Lasting(peer, client, options, destination)
            lasting.last = after
            with closing(lasting.versions(token or Cancel())) as versions:
                for fetched in versions:
                    yield fetched
                    if cancel is not None and cancel.is_set():
                        return


class _Lasting(OutageRetry):
    """Also tells the destination what the trackers name, which decides whether it serves."""

    _to: ReplacedInPlace

    def versions(self, stop: Cancel) -> Generator[Fetched]:
        try:
            yield from super().versions(stop)
        except Forbidden:
            self._to.offer.named(None)
            raise

    def _waits(self, present: FileRecord | None) -> None:
        self._to.offer.named(present)
        super()._waits(present)
