"""Finds out what a followed name means, and waits until that may have changed."""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from peer.fetching.fetcher import Fetcher
from peer.fetching.interfaces import Origin
from peer.following.fetch_plan import Meaning
from peer.following.options import FollowOptions
from peer.tasks import Cancel
from peer.tasks.path_watch import PathWatch
from peer.trackers import Trackers
from peer.transfer.download.name_watch import RETRY_S, NameWatch
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved
from tracker_raft.client.trust.decision import ANYBODY, signers_of
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system import real_time as time

PAUSE_MAX_S: Final = 30.0
"""The longest pause between two looks for a change that nothing reports."""
LINK_S: Final = 0.1
LINK_CHECKS: Final = 50
"""A subscriber that cannot watch this host's link checks it this often in each pause, but at most
every :data:`LINK_S`."""


class NameLookups:
    """The looks of one subscriber, which verify each version that it wants. ``on_heard`` learns
    whether the trackers have answered, or this host has stood in for them."""

    def __init__(
        self,
        fetcher: Fetcher,
        client: Trackers,
        options: FollowOptions,
        stop: Cancel,
        on_heard: Callable[[bool], object],
    ) -> None:
        self._resolver, self._host = fetcher.resolver, fetcher.sources.host
        self._origins = fetcher.sources.origins
        self._options, self._stop, self._on_heard = options, stop, on_heard
        deadline_s = options.deadline_s or client.config.deadline_s
        answered, is_strict = partial(on_heard, True), options.deadline_s is not None
        self.watch = NameWatch(
            client, options.name, deadline_s, stop, answered, is_strict=is_strict
        )
        self._signers = signers_of(options.signed_by)
        self._linked: FileRecord | None = None
        self._woken = threading.Event()
        self._link_watch = PathWatch(self._woken.set)

    def linked(self) -> FileRecord | None:
        """Return the version of this host's link, or None if the trackers decide the version."""
        return None if self._options.fresh else self._host.linked(self._options.name)

    def look(self, wants: Callable[[FileRecord], bool]) -> Meaning | None:
        """Return None if the link has begun to decide meanwhile."""
        self._linked = self.linked()
        if self._linked is not None:
            return self._at_link()
        meaning = self._at_trackers(wants)
        return meaning if self.linked() is None else None

    def _at_link(self) -> Meaning:
        self.watch.close()
        found = self.resolve()
        self._on_heard(found is None or found.age_s is None)
        if (record := None if found is None else found.record) is not None:
            self._signers = after_first(self._signers)
        return Meaning(record, is_linked=True)

    def _at_trackers(self, wants: Callable[[FileRecord], bool]) -> Meaning:
        name = self._options.name
        if (record := self.watch.look()) is not None:
            with suppress(NotFound):
                if wants(record):
                    record = self._resolver.verified(record, name, self._signers)
                    self._signers = after_first(self._signers)
                return Meaning(record)
        if self._host.binding(name) is not None:
            with suppress(P2PError):  # the refusal ends what this host remembers of it
                self._resolver.resolve(FetchRequest(name, DownloadOptions(), fresh=True))
        return Meaning(origin=self.origin())

    def resolve(self) -> Resolved | None:
        """Resolve the name as a fetch does, or return None if it is not published."""
        options = self._options
        until_s = None if options.deadline_s is None else time.monotonic() + options.deadline_s
        request = FetchRequest(options.name, DownloadOptions(until_s=until_s))
        with suppress(NotFound):
            return self._resolver.resolve(
                replace(request, signed_by=self._signers, offline=bool(options.offline))
            )
        return None

    def origin(self) -> Origin | None:
        name = self._options.name
        return None if "@" in name else self._origins.origin_of(name)

    def wait(self, quiet_s: float, *, is_limited: bool) -> None:
        """Wait for a change since the last look, or with ``is_limited``, for a pause. That grows
        with ``quiet_s``, the time for which the subscriber has had nothing to do."""
        pause_s = min(max(quiet_s, RETRY_S), PAUSE_MAX_S)
        if self._linked is None:
            self.watch.wait(pause_s if is_limited else None, lambda: self.linked() is not None)
        else:
            self._wait_at_link(pause_s)

    def _wait_at_link(self, pause_s: float) -> None:
        until_s, blind_s = time.monotonic() + pause_s, max(LINK_S, pause_s / LINK_CHECKS)
        with self._stop.waking(self._woken.set):
            while (left_s := until_s - time.monotonic()) > 0:
                self._woken.clear()
                directories, links = self._host.link_places(self._options.name)
                sees = self._link_watch.cover(directories, places=links) and bool(links)
                if self._stop.is_set() or self.linked() != self._linked:
                    return
                self._woken.wait(left_s if sees else min(left_s, blind_s))

    def close(self) -> None:
        self._link_watch.close()
        self.watch.close()


def after_first(signed_by: str | Sequence[str]) -> tuple[str, ...]:
    """Return the signers of later versions, because ``any`` applies only to the first one."""
    signers = signers_of(signed_by)
    return () if ANYBODY in signers else signers
