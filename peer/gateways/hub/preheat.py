"""Keeps the repositories that are placed on this host (``place hf://ORG/NAME``).

Such a placement has a name that is never published (:mod:`tracker_raft.protocol.placed_repos`).
Each agent asks the Hub itself, and holds the files in its store, where callers find them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from concurrent.futures import wait
from contextlib import ExitStack
from typing import Final

from peer.boundary import BOUNDARY
from peer.gateways.hub.fetch import FileFetch
from peer.gateways.hub.files import HubFiles
from peer.gateways.hub.listing import HubFile, HubRefusal, Repo, Revision
from peer.gateways.hub.upstream import Hub
from peer.node import Peer
from peer.transfer.download.downloader import Cancelled
from peer.transfer.origin.credentials import hub_credentials
from peer.transfer.origin.hub import HubPath
from peer.transfer.origin.opening import is_listed
from peer.transfer.origin.urls import encoded_url
from tracker_raft.backoff import backoff_s
from tracker_raft.errors import P2PError
from tracker_raft.protocol.agents import MESSAGE_BYTES_MAX, AgentReport, FetchState
from tracker_raft.protocol.placed_repos import mark_of, repo_url

FOLLOW_S: Final = 600.0
"""Between two questions for the commit of a branch."""
RETRY_S: Final = 10.0
AT_ONCE_MAX: Final = 8
"""Files of one repository."""
LOOK_S: Final = 0.2


class _Placed:
    def __init__(self, name: str) -> None:
        self.url, self.mark = repo_url(name), mark_of(name)
        self.ended = threading.Event()
        self.report: AgentReport | None = AgentReport(self.mark)
        """None: all is here."""
        self.contents: set[bytes] = set()


class Preheat:
    """Until :meth:`close`. Any thread."""

    def __init__(
        self, hub: Hub, files: HubFiles, peer: Peer, on_event: Callable[[str], object]
    ) -> None:
        self.on_change: Callable[[], object] = lambda: None
        """Called when what the methods return has changed."""
        self._hub, self._files, self._peer, self._on_event = hub, files, peer, on_event
        self._placed: dict[str, _Placed] = {}
        self._lock, self._closed = threading.Lock(), False

    def assign(self, names: Collection[str]) -> None:
        """Keep these, and no others any more."""
        with self._lock:
            for name in self._placed.keys() - set(names):
                self._placed.pop(name).ended.set()
            for name in () if self._closed else set(names) - self._placed.keys():
                one = self._placed[name] = _Placed(name)
                threading.Thread(target=self._run, args=(one,), name="preheat", daemon=True).start()

    def reports(self) -> list[AgentReport]:
        return [report for one in [*self._placed.values()] if (report := one.report) is not None]

    def complete(self) -> list[str]:
        """The names of which all files are here."""
        return [name for name, one in [*self._placed.items()] if one.report is None]

    def contents(self) -> set[bytes]:
        """Those that must not be evicted."""
        return set[bytes]().union(*(one.contents.copy() for one in [*self._placed.values()]))

    def close(self) -> None:
        """Idempotent."""
        self._closed = True
        self.assign(())

    def _run(self, placed: _Placed) -> None:
        retries = 0
        while not placed.ended.is_set():
            try:
                self._keep(placed)
                retries, pause_s = 0, FOLLOW_S
            except Exception as error:  # noqa: BLE001  # the thread's boundary
                if placed.ended.is_set():
                    break
                why = error if isinstance(error, P2PError) else BOUNDARY.met("preheating", error)
                self._on_event(f"{placed.url}: {why}")
                message = why.message.encode()[:MESSAGE_BYTES_MAX].decode(errors="ignore")
                self._report(placed, AgentReport(placed.mark, FetchState.FAILED, message=message))
                retries, pause_s = retries + 1, backoff_s(retries, RETRY_S, FOLLOW_S)
            placed.ended.wait(pause_s)

    def _keep(self, placed: _Placed) -> None:
        at = HubPath.parse(placed.url)
        # As for any origin: a publisher must not spend a token that its owner has not listed.
        is_allowed = is_listed(encoded_url(placed.url), self._peer.sources.settings.origins)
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
        placed.contents = self._fetch(placed, revision, [file for file in files if file.size])
        self._report(placed, None)

    def _fetch(self, placed: _Placed, revision: Revision, files: list[HubFile]) -> set[bytes]:
        """Their contents. Those of the commit before stay until these are all here."""
        contents, running = set[bytes](), dict[FileFetch, ExitStack]()
        total, done, waiting = sum(file.size for file in files), 0, files[::-1]
        with ExitStack() as all_ends:
            while waiting or running:
                if placed.ended.is_set():
                    raise Cancelled("it is no longer placed here")
                while waiting and len(running) < AT_ONCE_MAX:
                    file, ends = waiting.pop(), all_ends.enter_context(ExitStack())
                    found = self._files.obtain(revision, file, ends)
                    if isinstance(found, FileFetch) and found not in running:
                        running[found] = ends
                        continue
                    contents.update(self._files.contents_of(revision, file))
                    done += file.size
                    ends.close()
                if running:
                    percent = 100 * (done + sum(one.bytes_done for one in running)) // total
                    self._report(placed, AgentReport(placed.mark, percent=min(percent, 99)))
                    wait([one.done for one in running], LOOK_S, "FIRST_COMPLETED")
                for fetch in [one for one in running if one.done.done()]:
                    contents.add(fetch.done.result())
                    done += fetch.file.size
                    running.pop(fetch).close()
                placed.contents |= contents
        return contents

    def _report(self, placed: _Placed, report: AgentReport | None) -> None:
        before, placed.report = placed.report, report
        if report != before or report is None:
            self.on_change()
