"""Builds the iterator that ``follow`` returns, and the work of its thread."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager, closing
from copy import replace
from functools import partial
from typing import Any, TypeVar

from peer.fetching.cancelling import cancellable
from peer.fetching.fetcher import Fetcher
from peer.following.options import LOG, FollowingPeer, FollowOptions
from peer.following.outages import OutageRetry
from peer.following.replaced import ReplacedInPlace
from peer.following.subscription import Following, Handover, following
from peer.progress import Fetched
from peer.tasks import Cancel
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.name_watch import check_followed
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import LocalError

AnyPeer = TypeVar("AnyPeer", bound=FollowingPeer)
Owner = Callable[[], AbstractContextManager[AnyPeer]]


def iterator(
    name: str,
    dest: str | os.PathLike[str] | None,
    owner: Owner[FollowingPeer],
    cancel: threading.Event | None,
    **options: Any,
) -> Following:
    """Return the iterator that programs get. ``owner`` gives it its peer."""
    on_demand = partial(_on_demand, cancel)
    return following(
        name,
        partial(run_subscriber, FollowOptions(name, dest, **options), owner, cancel, on_demand),
    )


def checked_for(peer: FollowingPeer, options: FollowOptions) -> FollowOptions:
    """Return ``options`` with the peer's defaults. Raises :class:`BadRequest`."""
    name, offline = (
        check_followed(options.name),
        peer.fetcher.sources.asks_no_tracker(options.fresh, options.offline),
    )
    given = name, DownloadOptions(), options.dest, options.signed_by
    FetchRequest(*given, fresh=options.fresh, seed=options.seed, offline=offline)
    return replace(options, name=name, offline=offline)


def run_subscriber[AnyPeer: FollowingPeer, AnyHandover: Handover](
    options: FollowOptions,
    owner: Owner[AnyPeer],
    cancel: threading.Event | None,
    deliver: Callable[[AnyPeer, FollowOptions, AnyHandover, Cancel], None],
    handover: AnyHandover,
) -> None:
    """Do the work of a subscriber's thread. ``deliver`` gives versions to the handover, until its
    token is set."""
    with owner() as peer, cancellable(cancel, options.progress) as (token, report):
        options = checked_for(peer, options)
        work, ended = peer.fetcher.work, Cancel(handover.closed, token or Cancel())
        options = replace(options, progress=report and work.callback(report))
        stop = Cancel(ended, work.closing)
        try:
            with work.call():
                deliver(peer, options, handover, stop)
        except Exception as error:
            # The program may have stopped looking, or its task may swallow the error.
            if handover.last is not None or not handover.is_awaited:
                LOG.error("%s: the subscriber has ended: %s", options.name, error)
            raise
        if stop.is_set() and not ended.is_set():
            raise LocalError(f"the peer that followed {options.name} is closed")


def _on_demand(
    cancel: threading.Event | None,
    peer: FollowingPeer,
    options: FollowOptions,
    handover: Handover,
    stop: Cancel,
) -> None:
    with closing(_ReplacedOnDemand(peer.fetcher, options, handover)) as destination:
        lasting = OutageRetry(peer, peer.fetcher.sources.trackers, options, destination)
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
