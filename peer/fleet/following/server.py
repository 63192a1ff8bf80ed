"""The iterator that ``follow(load=...)`` returns: :class:`ServerFollowing`."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final, Self

from peer.fleet.following import (
    exits,
    forkers,  # noqa: F401 a fork hook must find it loaded
    under_gunicorn,
    under_pools,
    under_uwsgi,
)
from peer.fleet.following.family import FOR_WORKERS, Family
from peer.fleet.following.fork_hooks import RUNNING, close_all
from peer.fleet.following.loading import Loader, ServerHandover, ServerPeer
from peer.fleet.following.programs import program_of
from peer.following.options import LOG, FollowOptions
from peer.following.start import Owner, run_subscriber
from peer.following.subscription import EXIT_S, Following, Handover
from peer.progress import Fetched
from peer.tasks import Cancel

CHILD_S: Final = 0.2
"""A forked child waits this long, because many only run another program, or close the
subscriber."""


def server_iterator(
    load: Callable[[Fetched], object],
    children: bool,
    name: str,
    dest: str | os.PathLike[str] | None,
    owner: Owner[ServerPeer],
    cancel: threading.Event | None,
    **named: Any,
) -> Following:
    """Return the iterator of a subscriber that calls ``load``. ``owner`` gives it its peer."""
    program, options = program_of(load), FollowOptions(name, dest, **named)

    def deliver(
        peer: ServerPeer, checked: FollowOptions, handover: ServerHandover, stop: Cancel
    ) -> None:
        Loader(peer, checked, program, peer.fetcher.work.callback(load), handover, stop).run()

    follow = partial(run_subscriber, options, owner, cancel, deliver)
    return ServerFollowing(
        name, partial(_run, name, follow), children=children, is_offline=bool(options.offline)
    )


def _run(name: str, follow: Callable[[ServerHandover], None], handover: ServerHandover) -> None:
    family = handover.family
    if not family.is_child:
        follow(handover)
    elif not handover.closed.wait(CHILD_S):
        try:
            follow(handover)
        except Exception as error:
            cure = family.cure or FOR_WORKERS
            LOG.error("%s: this forked process gets no new version (%s)%s", name, error, cure)
            raise
    family.close()  # a child whose subscriber has failed stays missing


class ServerFollowing(Following):
    """A :class:`~peer.Following` that works from the start of its ``with`` block on, goes on in
    forked children, and notices how its process ends."""

    _handover: ServerHandover

    def __init__(
        self, name: str, run: Callable[[ServerHandover], None], *, children: bool, is_offline: bool
    ) -> None:
        self._children_follow, self._is_offline = children, is_offline
        self._set_up(name, run, ServerHandover())

    def _own(self) -> ServerHandover:
        super()._own()
        return self._handover

    def _replace_parents_handover(self) -> None:
        is_helper = not (self._children_follow or self._handover.is_unused)
        self._adopt(ServerHandover(self._handover.last))
        if is_helper:
            self._handover.close()

    def _start(self, handover: Handover, *, has_block: bool = False) -> None:
        if handover.is_unused and not self._is_offline:
            if not self._handover.family.is_child:
                under_uwsgi.check(self._name)
                under_pools.watch(exits.leave_all)
                if not has_block:
                    exits.watch_status()
            exits.watch_sudden_ends(close_all)
            under_uwsgi.at_exit(close_all)
            under_gunicorn.watch()
        # The thread refers to this object, so the program need not keep it.
        handover.start(lambda own: self._run(own))
        RUNNING.add(self)

    # -- for the fork hooks -----------------------------------------------------------------------

    def _family(self) -> Family | None:
        own = self._handover
        runs = own.process == os.getpid() and not (own.closed.is_set() or own.ended.is_set())
        return own.family if runs else None

    def _inherit(self, family: Family) -> None:
        """Belong to the child that has just been forked."""
        self._is_awaited = False
        self._adopt(ServerHandover(self._handover.last, family))

    def _go_on(self) -> None:
        """Start in that child, with new locks, because gevent may have patched it meanwhile."""
        if self._handover.is_unused:
            self._inherit(self._handover.family)
            self._start(self._handover)

    def _close_at_exit(self) -> None:
        self._handover.close(EXIT_S)

    # -- for the program --------------------------------------------------------------------------

    def _use_running_loop(self) -> None:
        """Let an asynchronous ``load`` run in the caller's event loop."""
        import asyncio

        self._own().loop = asyncio.get_running_loop()

    async def __anext__(self) -> Fetched:
        if not self._is_awaited:
            self._use_running_loop()
        return await super().__anext__()

    def __enter__(self) -> Self:
        self._start(self._own(), has_block=True)
        return self

    async def __aenter__(self) -> Self:
        self._use_running_loop()
        return self.__enter__()

    def __exit__(self, *exc_info: object) -> None:
        self._own().family.left_block(exc_info)
        super().__exit__(*exc_info)

    async def __aexit__(self, *exc_info: object) -> None:
        self._own().family.left_block(exc_info)
        await super().__aexit__(*exc_info)
