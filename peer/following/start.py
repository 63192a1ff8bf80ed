"""Builds the iterator that ``follow`` returns, and the work of its thread."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager, closing
from dataclasses import replace
from functools import partial
from typing import Any, Final

from peer.fetching.cancelling import cancellable
from peer.fetching.fetcher import Fetcher
from peer.fleet.following.family import FOR_WORKERS
from peer.fleet.following.programs import Program, program_of
from peer.following.follower import Following, Handover, following
from peer.following.lasting import Lasting
from peer.following.options import LOG, FollowingPeer, FollowOptions
from peer.following.replaced import ReplacedInPlace
from peer.progress import Fetched
from peer.tasks import Cancel
from peer.transfer.download.downloader import Cancelled, DownloadOptions
from peer.transfer.download.latest_version import check_followed
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import LocalError

CHILD_S: Final = 0.2
"""A forked child waits this long, because many only run another program, or close the follower."""

Load = Callable[[Fetched], object]
Owner = Callable[[], AbstractContextManager[FollowingPeer]]


def iterator(
    name: str,
    dest: str | os.PathLike[str] | None,
    owner: Owner,
    cancel: threading.Event | None,
    *,
    load: Load | None = None,
    children: bool = True,
    **options: Any,
) -> Following:
    """Return the iterator that programs get. ``owner`` gives it its peer."""
    loads = None if load is None else (program_of(load), load)
    run = partial(_run, FollowOptions(name, dest, **options), owner, cancel, loads)
    is_offline = bool(options.get("offline"))
    return following(name, run, is_eager=load is not None, children=children, is_offline=is_offline)


def checked_for(peer: FollowingPeer, options: FollowOptions) -> FollowOptions:
    """Return ``options`` with the peer's defaults. Raises :class:`BadRequest`."""
    name, offline = check_followed(options.name), peer.is_offline(options.fresh, options.offline)
    given = name, DownloadOptions(), options.dest, options.signed_by
    FetchRequest(*given, fresh=options.fresh, seed=options.seed, offline=offline)
    return replace(options, name=name, offline=offline)


def _run(
    options: FollowOptions,
    owner: Owner,
    cancel: threading.Event | None,
    loads: tuple[Program, Load] | None,
    handover: Handover,
) -> None:
    if not handover.family.is_child:
        _follow(options, owner, cancel, loads, handover)
    elif not handover.closed.wait(CHILD_S):
        try:
            _follow(options, owner, cancel, loads, handover)
        except Exception as error:
            LOG.error(
                "%s: this forked process gets no new version (%s)%s",
                *(options.name, error, handover.family.cure or FOR_WORKERS),
            )
            raise


def _follow(
    options: FollowOptions,
    owner: Owner,
    cancel: threading.Event | None,
    loads: tuple[Program, Load] | None,
    handover: Handover,
) -> None:
    with owner() as peer, cancellable(cancel, options.progress) as (token, report):
        options = checked_for(peer, options)  # in a forked child, this builds the peer again
        work, ended = peer.fetcher.work, Cancel(handover.closed, token or Cancel())
        options = replace(options, progress=report and work.callback(report))
        stop = Cancel(ended, work.closing)
        try:
            with work.call():
                if loads is None:
                    _on_demand(peer, options, handover, stop, cancel)
                else:
                    from peer.fleet.following.loading import Loader  # most followers load nothing

                    Loader(peer, options, loads[0], work.callback(loads[1]), handover, stop).run()
        except Exception as error:
            # The program may have stopped looking, or its task may swallow the error.
            if handover.last is not None or not handover.is_awaited:
                LOG.error("%s: the subscriber has ended: %s", options.name, error)
            raise
        if stop.is_set() and not ended.is_set():
            raise LocalError(f"the peer that followed {options.name} is closed")


def _on_demand(
    peer: FollowingPeer,
    options: FollowOptions,
    handover: Handover,
    stop: Cancel,
    cancel: threading.Event | None,
) -> None:
    with closing(_ReplacedOnDemand(peer.fetcher, options, handover)) as destination:
        lasting = Lasting(peer.fetcher, peer.client, options, destination)
        lasting.last = handover.last
        with closing(lasting.versions(stop)) as versions:
            for fetched in versions:
                handover.give(fetched)
                handover.await_demand(stop)
                if cancel is not None and cancel.is_set():  # its token follows a moment later
                    return


class _ReplacedOnDemand(ReplacedInPlace):
    """A destination that changes only while the program waits for the next version."""

    def __init__(self, fetcher: Fetcher, options: FollowOptions, handover: Handover) -> None:
        super().__init__(fetcher, options)
        self._handover = handover

    def fetch(self, request: FetchRequest) -> Fetched:
        handover, stop = self._handover, request.cancel or Cancel()

        def confirm() -> None:
            handover.await_demand(stop)
            request.options.confirm()
            handover.await_demand(stop, delivers=True)
            if stop.is_set():
                raise Cancelled(f"cancelled; this version of {request.name} was not delivered")

        try:
            return super().fetch(
                replace(request, options=replace(request.options, confirm=confirm))
            )
        finally:
            handover.settled.set()
