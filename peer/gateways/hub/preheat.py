"""Keeps the repositories that are placed on this host (``place hf://ORG/NAME``).

Such a placement has a name that is never published (:mod:`tracker_raft.protocol.placed_repos`).
Each agent asks the Hub itself, and holds the files in its store, where callers find them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from contextlib import ExitStack
from typing import Final

from peer.agent.placed_jobs import OnProgress, PlacedJobs
from peer.agent.wakeups import Wakeups
from peer.gateways.hub.listing import HubFile, HubRefusal, Repo
from peer.gateways.hub.upstream import Hub
from peer.gateways.pull_through.blob import Blob
from peer.gateways.pull_through.fetch import FileFetch
from peer.gateways.pull_through.files import BlobFiles
from peer.node import Peer
from peer.tasks import Cancel, Scope, wait_for
from peer.transfer.download.downloader import Cancelled
from peer.transfer.origin.credentials import hub_credentials
from peer.transfer.origin.hub import HubPath
from peer.transfer.origin.opening import is_listed
from peer.transfer.origin.urls import encoded_url
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.agents import AgentReport
from tracker_raft.protocol.placed_repos import repo_url

FOLLOW_S: Final = 600.0
"""Between two questions for the commit of a branch."""
REPOS_MAX: Final = 8
"""Repositories that are fetched at a time."""
AT_ONCE_MAX: Final = 8
"""Files of one repository."""
PROGRESS_S: Final = 0.5
"""Between two looks at how far the files are."""


class Preheat:
    """The :class:`~peer.agent.interfaces.Origins` for repositories, until ``scope`` closes; what
    is here then stays protected. Any thread."""

    def __init__(
        self,
        hub: Hub,
        files: BlobFiles,
        peer: Peer,
        scope: Scope,
        on_event: Callable[[str], object],
        *,
        wakeups: Wakeups,
    ) -> None:
        self._wakeups = wakeups
        self._hub, self._files, self._peer, self._on_event = hub, files, peer, on_event
        self._lock = threading.Lock()
        self._contents: dict[str, set[bytes]] = {}
        """By placed name."""
        self._placed = PlacedJobs(
            scope,
            "hub-preheat",
            self._attempt,
            at_once=REPOS_MAX,
            again_s=FOLLOW_S,
            on_change=self._wakeups.reconciler.set,
        )

    def assign(self, names: Collection[str]) -> None:
        """Keep these, and no others any more."""
        with self._lock:
            self._contents = {name: self._contents.get(name, set()) for name in names}
        self._placed.assign(names)

    def reports(self) -> list[AgentReport]:
        return self._placed.reports()

    def complete(self) -> list[str]:
        """The names of which all files are here."""
        return self._placed.done()

    def contents(self) -> set[bytes]:
        """Those that must not be evicted."""
        with self._lock:
            return set[bytes]().union(*self._contents.values())

    def removed(self, content: bytes) -> None:
        """A content is no longer in its store, which is locked."""
        with self._lock:
            names = [name for name, contents in self._contents.items() if content in contents]
        for name in names:
            self._placed.lost(name)

    def _attempt(self, name: str, cancel: Cancel, on_progress: OnProgress) -> None:
        try:
            blobs = self._list(repo_url(name))
            contents = self._fetch(name, blobs, cancel, on_progress)
            if blobs and not all(map(self._files.store_of(blobs[0]).make_durable, contents)):
                raise LocalError(
                    "the store has no room for all of its files at once; raise the agent's --limit"
                )
        except P2PError as error:
            if not cancel.is_set():
                self._on_event(f"{repo_url(name)}: {error}")
            raise
        with self._lock:
            if name in self._contents:
                self._contents[name] = contents

    def _list(self, url: str) -> list[Blob]:
        """The files that are not empty."""
        at = HubPath.parse(url)
        # As for any origin: a publisher must not spend a token that its owner has not listed.
        is_allowed = is_listed(encoded_url(url), self._peer.sources.settings.origins)
        authorization = hub_credentials().get("Authorization", "") if is_allowed else ""
        try:
            revision = self._hub.revision(Repo(at.kind, at.repository), at.revision, authorization)
            rows = self._hub.tree(revision).below("", recursive=True) or ()
            files = [
                self._hub.file(revision, row["path"])
                if revision.is_restricted
                else HubFile.of_row(row)
                for row in rows
                if row["type"] == "file" and at.has(row["path"])
            ]
        except HubRefusal as error:
            if error.status not in (401, 403) or is_allowed:
                raise
            hint = "To use the agent's token, list it in the setting 'origins'"
            raise HubRefusal(f"{error.message.rstrip('.')}. {hint}", error.status) from None
        if not files:
            raise revision.lacks(at.path)
        return [self._hub.blob(revision, file) for file in files if file.size]

    def _fetch(
        self,
        name: str,
        files: list[Blob],
        cancel: Cancel,
        on_progress: OnProgress,
    ) -> set[bytes]:
        """Their contents. Those of the commit before stay until these are all here."""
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
