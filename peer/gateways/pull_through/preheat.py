"""Keeps the repositories and images that are placed on this host (``hf://``, ``oci://``).

Such a placement has a name that is never published
(:mod:`tracker_raft.origins.protocol.placed_repos`). Each agent asks upstream itself, and holds the
files in its store, where callers find them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NamedTuple

from peer.fleet.agent.placed_jobs import OnProgress, PlacedJobs
from peer.fleet.agent.reports import failure_report
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.refusal import NoRoom
from peer.fleet.store.store import ContentStore
from peer.gateways.pull_through.blob import Blob
from peer.gateways.pull_through.fetch import FileFetch
from peer.gateways.pull_through.files import BlobFiles
from peer.tasks import Cancel, Scope, wait_for
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import P2PError
from tracker_raft.fleet.protocol.agents import AgentReport
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.origins.protocol.placed_repos import (
    is_image,
    mark_of,
    no_mirror_for,
    repo_url,
    without_round,
)

REPOS_MAX: Final = 8
"""The most repositories that are fetched at a time."""
AT_ONCE_MAX: Final = 8
"""The most files of one repository that are fetched at a time."""
PROGRESS_S: Final = 0.5
"""The seconds between two progress reports while a repository is fetched."""


class BlobLister(NamedTuple):
    """The part of a mirror that lists the files of a placed repository or image."""

    blobs: Callable[[str], list[Blob]]
    """The function that returns the non-empty blobs of an assigned name."""
    follow_s: float
    """The seconds before the blobs are listed again, to follow a branch or tag that moves."""


class Preheat:
    """Fetches and keeps the Hub repositories and images that are placed on this host.

    It implements :class:`~peer.fleet.agent.interfaces.Origins` until ``scope`` closes; the fetched
    files then stay protected. ``hub`` or ``images`` is None if that mirror is off. Any thread may
    use it.
    """

    def __init__(
        self,
        files: BlobFiles,
        scope: Scope,
        on_event: Callable[[str], object],
        *,
        wakeups: Wakeups,
        hub: BlobLister | None = None,
        images: BlobLister | None = None,
    ) -> None:
        self._wakeups, self._files, self._on_event = wakeups, files, on_event
        self._lock = threading.Lock()
        self._assigned: Collection[str] = ()
        self._contents: dict[str, set[bytes]] = {}
        """The content ids to protect from eviction. They are keyed by the placed name without its
        round, so that an image stays protected from one round to the next."""
        self._stores: dict[str, ContentStore] = {}
        """The store that holds the files of each assigned name."""
        self._jobs = {
            for_images: PlacedJobs(
                scope,
                "image-preheat" if for_images else "hub-preheat",
                partial(self._attempt, source),
                at_once=REPOS_MAX,
                again_s=source.follow_s,
                on_change=wakeups.reconciler.set,
            )
            for for_images, source in ((False, hub), (True, images))
            if source is not None
        }

    def assign(self, names: Collection[str]) -> None:
        """Set the repositories and images that this host keeps, replacing the previous ones."""
        with self._lock:
            self._assigned = names
            placed = map(without_round, names)
            self._contents = {name: self._contents.get(name, set()) for name in placed}
            self._stores = {name: one for name, one in self._stores.items() if name in names}
        for for_images, jobs in self._jobs.items():
            jobs.assign([name for name in names if is_image(name) == for_images])

    def reports(self) -> list[AgentReport]:
        self._look_for_losses()
        self._files.place_private(self.contents())
        unserved = (name for name in self._assigned if is_image(name) not in self._jobs)
        found = [
            failure_report(mark_of(name), no_mirror_for(name), code=FailureCode.NO_MIRROR)
            for name in unserved
        ]
        return found + [one for jobs in self._jobs.values() for one in jobs.reports()]

    def complete(self) -> list[str]:
        """Return the assigned names whose files are all stored."""
        return [name for jobs in self._jobs.values() for name in jobs.done()]

    def contents(self) -> set[bytes]:
        """Return the content ids of the placed files, which must not be evicted."""
        with self._lock:
            return set[bytes]().union(*self._contents.values())

    def removed(self, content: bytes) -> None:
        """Mark each placed name that needs ``content`` as incomplete, because it has left the
        store. The store is locked during the call."""
        with self._lock:
            names = [o for o in self._assigned if content in self._contents[without_round(o)]]
        for name in names:
            self._jobs[is_image(name)].lost(name)

    def _look_for_losses(self) -> None:
        """Mark each placed name whose files have left the store as incomplete. Another process,
        such as ``store rm``, does not call :meth:`removed`."""
        done = set(self.complete())
        with self._lock:
            stores = {name: one for name, one in self._stores.items() if name in done}
            wanted = {name: {*self._contents[without_round(name)]} for name in stores}
        with suppress(P2PError):  # the agent warns of a store that it cannot read
            here = {one: one.snapshot().stored for one in dict.fromkeys(stores.values())}
            for name, store in stores.items():
                if not wanted[name] <= here[store].keys():
                    self._jobs[is_image(name)].lost(name)

    def _attempt(
        self, source: BlobLister, name: str, cancel: Cancel, on_progress: OnProgress
    ) -> None:
        try:
            blobs = source.blobs(name)
            contents = self._fetch(without_round(name), blobs, cancel, on_progress)
            if blobs and not all(map(self._files.store_of(blobs[0]).make_durable, contents)):
                raise NoRoom(
                    "the store has no room for all of its files at once; raise the agent's "
                    "--limit, or free disk space"
                )
        except P2PError as error:
            if not cancel.is_set():
                self._on_event(f"{repo_url(name)}: {error}")
            raise
        with self._lock:
            if name in self._assigned:
                self._contents[without_round(name)] = contents
                if blobs:
                    self._stores[name] = self._files.store_of(blobs[0])

    def _fetch(
        self,
        name: str,
        files: list[Blob],
        cancel: Cancel,
        on_progress: OnProgress,
    ) -> set[bytes]:
        """Fetch ``files`` into the store, and return their content ids. The files of the previous
        commit stay protected until all have arrived."""
        contents, running = set[bytes](), dict[FileFetch, ExitStack]()
        total, done, waiting = sum(file.size for file in files), 0, files[::-1]
        with ExitStack() as all_ends:
            while waiting or running:
                if cancel.is_set():
                    raise Cancelled("it is no longer placed here")
                while waiting and len(running) < AT_ONCE_MAX:
                    file, ends = waiting.pop(), all_ends.enter_context(ExitStack())
                    found = self._files.obtain(file, ends)
                    if isinstance(found, FileFetch) and found not in running:
                        running[found] = ends
                        continue
                    contents.update(self._files.contents_of(file))
                    done += file.size
                    ends.close()
                if running:
                    on_progress(done + sum(one.bytes_done for one in running), total)
                    wait_for([one.stored for one in running], cancel, PROGRESS_S)
                for fetch in [one for one in running if one.stored.done()]:
                    contents.add(fetch.stored.result())
                    done += fetch.blob.size
                    running.pop(fetch).close()
                self._protect(name, contents)
        return contents

    def _protect(self, name: str, contents: set[bytes]) -> None:
        with self._lock:
            if name not in self._contents or contents <= self._contents[name]:
                return
            self._contents[name] |= contents
        self._wakeups.reconciler.set()
