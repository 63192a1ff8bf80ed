"""Copies the version that a program has loaded to its destination, and retries if that fails.

The workers of a program may be at different versions. The one that was loaded last belongs at the
destination, also after a rollback. An empty file on the shelf has its content id in its name, so
that a full disk can still record it.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import Final

from peer.content.manifest import Kind
from peer.fetching.followed import intact
from peer.files.leftovers import remove_leftovers
from peer.files.scan import Scanned, scan
from peer.files.written import WrittenVersions
from peer.following.options import LOG
from peer.progress import Fetched
from peer.store.copying import copy_out
from peer.tasks import Cancel, Scope
from tracker_raft.errors import LocalError, P2PError

RETRY_S: Final = 5.0
RETRY_MAX_S: Final = 60.0


class LoadedCopy:
    """The copy of one version to ``dest``. A single file gets the name ``leaf`` if that is a
    directory. The program's workers take turns through ``alone``, which gives their shelf."""

    def __init__(
        self,
        fetched: Fetched,
        files: Scanned | None,
        dest: Path,
        leaf: str,
        alone: Callable[[], AbstractContextManager[Path]],
        *,
        link: bool,
    ) -> None:
        self._fetched, self._files, self._dest, self._leaf = fetched, files, dest, leaf
        self._alone, self._link = alone, link
        self._scope, self._process, self._pause_s = Scope(), os.getpid(), RETRY_S
        self._mark = f"wanted-{fetched.content.hex()[:32]}"

    def start(self) -> None:
        """Make the first attempt in this thread, and any others in the background."""
        try:
            with self._alone() as shelf:
                self._claim(shelf)
                self._attempt()
        except (OSError, P2PError) as error:
            text = "v%d is loaded, but %s lacks it: %s. The subscriber keeps trying"
            LOG.warning(text, self._fetched.version, self._dest, error)
            with suppress(P2PError):  # no thread is left
                self._scope.every("follow-copy", self._retry, first_s=self._pause_s)

    def close(self) -> None:
        """End the attempts, so that the version's files may go."""
        self._scope.close()

    def _retry(self, _now_s: float) -> float | None:
        try:
            self._check_open()
            with self._alone() as shelf:
                if all(mark.name == self._mark for mark in shelf.glob("wanted-*")):
                    self._attempt()
        except (OSError, P2PError):
            self._pause_s = min(2 * self._pause_s, RETRY_MAX_S)
            return self._pause_s
        return None

    def _claim(self, shelf: Path) -> None:
        with suppress(OSError):
            for mark in [*shelf.glob("wanted-*")]:
                if mark.name != self._mark:
                    mark.replace(shelf / self._mark)
            (shelf / self._mark).touch(0o600)

    def _attempt(self) -> None:
        files = self._files = self._files or scan(self._fetched.path)
        dest, check = self._dest, self._check_open
        if files.manifest.kind is Kind.FILE and dest.is_dir():
            dest /= self._leaf
        (written := WrittenVersions(dest)).load()
        is_known = [*written.manifests.values()] == [files.manifest]
        if not (is_known and intact(files.manifest, dest, self._scope.cancel.is_set)):
            copy_out(files, dest, update=True, link=self._link, written=written, progress=check)
            remove_leftovers(dest)

    def _check_open(self, *_: int) -> None:
        if self._process != os.getpid():  # gevent's threads survive a fork
            Cancel().wait()
        if self._scope.cancel.is_set():
            raise LocalError("stopped")
