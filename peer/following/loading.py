"""Calls a program's ``load`` function for each version, and keeps the old one if that fails.

The versions come from the host's agent while it has the name placed, and otherwise from the
trackers. Once the program has a version, no error but its caller's deadline ends the follower.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, nullcontext
from functools import partial
from typing import Final

from peer.fetching.follower import Handover
from peer.following.lasting import Lasting
from peer.following.load_call import call_load
from peer.following.options import LOG, FollowingPeer, FollowOptions
from peer.following.orders import Orders, Standing
from peer.following.shelf import Shelf
from peer.progress import Fetched
from peer.support.agent_socket.location import sockets_of
from peer.support.loads import loading
from peer.tasks import Cancel
from peer.transfer.download.latest_version import RETRY_S
from tracker_raft.client.transport.outages import NO_ANSWER, Trouble
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.output.hints import quoted_command

FIRST_ORDER_S: Final = 10.0
"""How long a follower waits in silence for the agent's first version."""
RELOAD_S: Final = 5.0
"""The pause before a program that has no version at all tries again."""


class Loader:
    """Runs one follower with a ``load`` function, in the follower's thread, until ``stop``."""

    def __init__(
        self,
        peer: FollowingPeer,
        options: FollowOptions,
        load: Callable[[Fetched], object],
        handover: Handover,
        stop: Cancel,
    ) -> None:
        self._fetcher, self._options, self._load = peer.fetcher, options, load
        self._handover, self._stop = handover, stop
        self._shelf = Shelf(peer.fetcher, options, _name_of(load))
        self._lasting = Lasting(peer.fetcher, peer.client, options, self._shelf)
        self._loaded: Fetched | None = None
        self._trouble = Trouble(LOG, options.name)

    def run(self) -> None:
        options, sources = self._options, self._fetcher.sources
        sockets = [] if options.fresh or options.offline else sockets_of(sources.settings.agent)
        orders = Orders(sockets, options.name, sources.host.cluster())
        with closing(self._shelf), closing(orders):
            while not self._stop.is_set():
                standing = orders.standing
                until = Cancel(self._stop, standing.replaced)
                if standing.order is None or standing.order.is_placed:
                    self._obey(orders, standing, until)
                    is_switch = standing.order is not None and standing.order.is_switch
                    until.wait(None if self._loaded or is_switch else RELOAD_S)
                else:
                    self._follow_trackers(until)
                    if options.offline:
                        return

    def _follow_trackers(self, until: Cancel) -> None:
        try:
            for fetched in self._lasting.versions(until):
                if self._try(fetched, counts_deaths=True):
                    self._fall_back()
                if self._loaded is None and not self._options.offline:
                    self._lasting.start_again()
                    until.wait(RELOAD_S)
                    return
        except P2PError as error:
            if not isinstance(error, (*NO_ANSWER, BadRequest)):
                self._fall_back()
            if self._loaded is None or isinstance(error, NO_ANSWER):
                raise
            text = f"stays at v{self._loaded.version}, and keeps trying: {error}"
            self._trouble.began(text, error.code)
            until.wait(RETRY_S)

    def _obey(self, orders: Orders, standing: Standing, until: Cancel) -> None:
        if standing.order is None or (record := standing.order.record) is None:
            if self._loaded is None and not until.wait(FIRST_ORDER_S):
                shows = quoted_command("rollout", self._options.name)
                self._trouble.began(f"waiting for this host's agent; {shows} shows its progress")
                self._fall_back()
            return
        self._lasting.outage.ended("this host's agent gives the versions again")
        try:
            self._fetcher.resolver.check_kept(record, self._options.signed_by, only_given=True)
            self._lasting.last = fetched = self._shelf.stored(record)
        except P2PError as error:
            self._trouble.began(f"cannot use v{record.version}: {error}", record.version)
            failure = str(error)
        else:
            # The agent itself reports a death during a switch.
            failure = self._try(fetched, counts_deaths=not standing.order.is_switch)
        orders.report(standing, failure, until)
        if failure:
            self._fall_back()

    def _fall_back(self) -> None:
        """Load the version that the last run kept, if the program has none."""
        last, kept = self._lasting.last, self._shelf.kept.read()
        if self._loaded is not None or self._stop.is_set() or kept is None:
            return
        has_failed = last is not None and _is_same(last.record, kept.record)
        if not has_failed and (fetched := self._lasting.reopen(self._stop)) is not None:
            self._try(fetched, counts_deaths=False)

    def _try(self, fetched: Fetched, *, counts_deaths: bool) -> str:
        """Load a version unless the program has it. Return why that failed, or empty text."""
        loaded = self._loaded
        if loaded is None or not _is_same(loaded.record, fetched.record):
            try:
                with (
                    self._shelf.attempt(fetched) if counts_deaths else nullcontext(),
                    loading(self._options.name, fetched.record),
                ):
                    call_load(self._load, fetched, self._handover.loop, self._stop, self._trouble)
            except BaseException as error:  # noqa: BLE001 even sys.exit() rejects only this version
                why = f"{type(error).__name__}: {error}".removesuffix(": ")
                stays = "" if loaded is None else f", so v{loaded.version} stays in use"
                if not self._stop.is_set():
                    text = f"v{fetched.version} did not load{stays}: {why}"
                    self._trouble.began(text, fetched.version, error)
                return f"load() raised {why}"
            self._loaded = fetched
            self._shelf.accept(fetched)
            self._trouble.ended(f"v{fetched.version} is loaded")
            self._handover.give(fetched)
        return ""


def _is_same(one: FileRecord | None, other: FileRecord | None) -> bool:
    if one is None or other is None:
        return False
    return (one.version, one.content) == (other.version, other.content)


def _name_of(load: Callable[..., object]) -> str:
    """Return a name of the function that is the same in each worker, and after a restart."""
    while isinstance(load, partial):
        load = load.func
    module = str(getattr(load, "__module__", "")).replace("__mp_main__", "__main__")
    return f"{module}.{getattr(load, '__qualname__', type(load).__qualname__)}"
