"""Copies the version that a program has loaded to its destination, and retries if that fails."""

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
    directory. The program's workers take turns through ``alone``."""

    def __init__(
        self,
        fetched: Fetched,
        files: Scanned | None,
        dest: Path,
        leaf: str,
        alone: Callable[[], AbstractContextManager[None]],
        *,
        link: bool,
    ) -> None:
        self._fetched, self._files, self._dest, self._leaf = fetched, files, dest, leaf
        self._alone, self._link = alone, link
        self._scope, self._process, self._pause_s = Scope(), os.getpid(), RETRY_S
        self._found: set[bytes] | None = None
        """The versions that the first attempt found at the destination."""

    def start(self) -> None:
        """Make the first attempt in this thread, and any others in the background."""
        try:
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
            self._check_wanted()
            self._attempt()
        except (OSError, P2PError):
            self._pause_s = min(2 * self._pause_s, RETRY_MAX_S)
            return self._pause_s
        return None

    def _attempt(self) -> None:
        with self._alone():
            files = self._files = self._files or scan(self._fetched.path)
            dest = self._dest
            if files.manifest.kind is Kind.FILE and dest.is_dir():
                dest /= self._leaf
            (written := WrittenVersions(dest)).load()
            if self._found is None:
                self._found = {*written.manifests}
            later = written.manifests.keys() - self._found
            if any(written.manifests[one] != files.manifest for one in later):
                return  # another worker has moved on
            is_known = [*written.manifests.values()] == [files.manifest]
            if is_known and intact(files.manifest, dest, self._scope.cancel.is_set):
                return
            check = self._check_wanted
            copy_out(files, dest, update=True, link=self._link, written=written, progress=check)
            remove_leftovers(dest)

    def _check_wanted(self, *_: int) -> None:
        if self._process != os.getpid():  # gevent's threads survive a fork
            Cancel().wait()
        if self._scope.cancel.is_set():
            raise LocalError("stopped")
