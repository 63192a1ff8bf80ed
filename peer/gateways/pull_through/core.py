"""The parts that all mirrors of one agent share.

They live below the store, in a directory that has the name of the first mirror::

    hub/answers/    what upstreams have said
    hub/sent/       what was sent unchecked
    hub/private/    a second store, for the blobs that hosts do not exchange
"""

from __future__ import annotations

import stat
from collections.abc import Callable

from peer.fetching.fetcher import Fetcher
from peer.files.destination import explained
from peer.fleet.agent.serving import StoreServing
from peer.fleet.store.reserve_watch import watch_reserve
from peer.fleet.store.store import ContentStore
from peer.fleet.store.upkeep import Upkeep
from peer.gateways.pull_through.answers import Answers
from peer.gateways.pull_through.files import BlobFiles
from peer.gateways.pull_through.meter import UseReports
from peer.gateways.pull_through.opening import Opener
from peer.tasks import Scope


class PullThrough:
    """The pull-through cache that an agent's mirrors share. It works until ``scope`` closes. The
    constructor raises :class:`~tracker_raft.errors.LocalError`."""

    def __init__(
        self,
        scope: Scope,
        *,
        fetcher: Fetcher,
        store: ContentStore,
        serving: StoreServing,
        on_event: Callable[[str], object],
    ) -> None:
        top, disk = store.directory / "hub", store.disk
        with explained(f"create {top}"):
            for directory in (top, top / "answers", top / "sent"):
                disk.make_directories(directory, sync=False)
            if stat.S_IMODE(disk.stat(top, follow=True).st_mode) & 0o077:
                disk.chmod(top, 0o700)  # also if the store is readable by others
        self.private = ContentStore(
            top / "private", limit_bytes=store.limit_bytes, reserve=store.reserve, disk=disk
        )
        self.private.share_disk_with(store)
        Upkeep(self.private, scope)
        watch_reserve(self.private, scope, on_event)
        self.answers = Answers(top / "answers", disk)
        self.files = BlobFiles(
            fetcher,
            scope,
            serving=serving,
            public=store,
            private=self.private,
            sent=top / "sent",
            on_event=on_event,
        )
        self.opener = Opener(self.files, scope)
        sources = fetcher.sources
        scope.every("mirror-use", UseReports(sources.trackers, sources.peer, sources.counters).step)
