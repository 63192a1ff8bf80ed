"""Copies the version that a program has loaded to its destination, and retries if that fails.

The workers of a program may be at different versions. The one that was loaded last belongs at the
destination, also after a rollback. An empty file on the shelf has its content id in its name, so
that a full disk can still record it. A copy of any other version ends at once.

Copies have a lock of their own, so that a slow destination keeps no worker from loading.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from peer.content.manifest import Kind
from peer.fetching.destinations import name_of, names_path
from peer.fetching.fetcher import Fetcher
from peer.fetching.followed import intact
from peer.fetching.updating import Updating
from peer.files.deliveries.delivered_versions import WrittenVersions
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.deliveries.ownership import Ownership
from peer.files.deliveries.survey import has_second_names
from peer.files.destination import behind_symlink
from peer.files.mounts import KnownMount
from peer.files.partials.leftovers import remove_leftovers
from peer.files.source.scan import Scanned, scan
from peer.fleet.store.copying import copy_out
from peer.following.options import LOG
from peer.progress import Fetched
from peer.tasks import Cancel, Scope
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.support.system.locks import lock_within

RETRY_S: Final = 5.0
RETRY_MAX_S: Final = 60.0
LOOK_S: Final = 0.05


class CopyTarget(NamedTuple):
    """What all copies of one subscriber share."""

    dest: Path
    leaf: str
    """The name of a single file, if :attr:`dest` is a directory."""
    link: bool
    mount: KnownMount
    shelf: Path
    alone: Callable[[], AbstractContextManager[object]]
    """Holds the lock of the shelf."""
    opened: Callable[[Path], AbstractContextManager[int]]
    """Opens a lock file."""
    fetcher: Fetcher
    request: FetchRequest
    """The name and the destination, as the program has given them."""


class _Unwanted(LocalError):
    """The copy was closed, or a worker has loaded another version."""


class LoadedCopy:
    """The copy of one version to its target."""

    def __init__(self, fetched: Fetched, files: Scanned | None, to: CopyTarget) -> None:
        self._fetched, self._files, self._to = fetched, files, to
        self._scope, self._process, self._pause_s = Scope(), os.getpid(), RETRY_S
        self._mark, self._is_marked = to.shelf / f"wanted-{fetched.content.hex()[:32]}", False

    def start(self) -> None:
        """Make the first attempt in this thread, and any others in the background."""
        try:
            self._attempt()
        except (OSError, P2PError) as error:
            text = "v%d is loaded, but %s lacks it: %s. The subscriber keeps trying"
            LOG.warning(text, self._fetched.version, self._to.dest, error)
            with suppress(P2PError):  # no thread is left
                self._scope.every("follow-copy", self._retry, first_s=self._pause_s)

    def close(self) -> None:
        """End the attempts, so that the version's files may go."""
        self._scope.close()

    def _retry(self, _now_s: float) -> float | None:
        try:
            self._attempt()
        except OSError, P2PError:
            self._pause_s = min(2 * self._pause_s, RETRY_MAX_S)
            return self._pause_s
        return None

    def _attempt(self) -> None:
        with suppress(_Unwanted):
            self._check_wanted()
            self._to.mount.check()
            if not (self._is_marked and self._to.shelf.exists()):  # a new disk has no shelf yet
                self._put_mark()
            with self._to.opened(self._to.shelf / "copy-lock") as lock:
                while not lock_within(lock, LOOK_S):
                    self._check_wanted()
                self._check_wanted()
                self._copy()

    def _put_mark(self) -> None:
        with self._to.alone():
            for mark in self._other_marks():
                mark.replace(self._mark)
            with suppress(OSError):  # without any mark, each version counts as wanted
                self._mark.touch(0o600)
        self._is_marked = True

    def _other_marks(self) -> set[Path]:
        return {*self._to.shelf.glob("wanted-*")} - {self._mark}

    def _copy(self) -> None:
        files = self._files = self._files or scan(self._fetched.path)
        dest, link, check = self._to.dest, self._to.link, self._check_wanted
        if files.manifest.kind is Kind.FILE and dest.is_dir():
            dest /= self._to.leaf
        else:
            dest = behind_symlink(dest)
        fetched = self._fetched
        request = replace(self._to.request, offline=fetched.binding_age_s is not None)
        request = request.resolved(fetched.content, fetched.record, dest)
        written = WrittenVersions(dest, name_of(request))
        owned = Ownership(written, follows=True, is_named=names_path(request))
        copy = LocalCopy(dest, fetched.content, fetched.record, self._is_unwanted)
        fetcher = self._to.fetcher
        Updating(fetcher.sources, request, owned, copy).apply_rule(files.manifest)
        if setback := fetcher.setback(request, request.name, fetched.record, may_lag=True):
            setback.check_update(request, copy, owned)
        is_known = [*written.manifests.values()] == [files.manifest]
        must_unlink = not link and has_second_names(dest)  # an earlier run may have linked them
        if must_unlink or not (is_known and intact(files.manifest, dest, self._is_unwanted)):
            check()
            copy_out(files, dest, update=True, link=link, owned=owned, progress=check)
            remove_leftovers(dest)

    def _is_unwanted(self) -> bool:
        if self._process != os.getpid():  # gevent's threads survive a fork
            Cancel().wait()
        is_replaced = self._is_marked and not os.path.lexists(self._mark) and self._other_marks()
        return bool(is_replaced) or self._scope.cancel.is_set()

    def _check_wanted(self, *_: int) -> None:
        if self._is_unwanted():
            raise _Unwanted("stopped")
