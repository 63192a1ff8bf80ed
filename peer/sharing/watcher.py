"""Runs a watched share in one task: it looks at the path whenever that may have changed.

A :class:`Policy` decides what is published, and when.
"""

from __future__ import annotations

import logging
import math
import os
import threading
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, ClassVar, Final, Protocol

from peer.files.source.changing_files import ChangingFiles
from peer.files.source.listing import Listing, absolute
from peer.files.source.offered import list_path
from peer.files.source.selection import Selection
from peer.sharing.change_finder import ChangeFinder
from peer.sharing.in_use import Logs
from peer.sharing.left_out import WatchedSelection
from peer.sharing.predecessor import Predecessor
from peer.sharing.record_places import records_directory
from peer.sharing.version_publisher import (
    Keepers,
    NameLost,
    VersionPublisher,
    require_free,
)
from peer.sharing.versions import Versions
from peer.sharing.watched_share import Start, WatchedShare
from peer.support.boundary import BOUNDARY
from peer.tasks.directory_watch import DirectoryWatch
from peer.transfer.announce.publishing import Shared
from peer.transfer.announce.service import SharingService, Withdrawn
from peer.transfer.announce.sources import Lister
from tracker_raft.errors import BadRequest, Forbidden, P2PError
from tracker_raft.protocol.fields import check_new_name
from tracker_raft.protocol.meta import checked_meta, given_meta
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.late_imports import NotLoaded

_log = always_heard(logging.getLogger(__name__))

NAME_S: Final = 10.0
"""The interval at which an idle share asks whether somebody else has published its name."""
ASK_S: Final = 2.0


class Policy(Protocol):
    """Decides which changes of a watched path make a version, and publishes it."""

    is_live: ClassVar[bool]
    """Whether each file is published by itself."""
    finder: ChangeFinder

    def __init__(
        self,
        share: WatchedShare,
        listing: Listing,
        errors: Mapping[str, P2PError],
        start: Start,
        predecessor: Predecessor,
    ) -> None:
        """Hash the first version, or raise why the share cannot start. ``errors`` are those of the
        entries of ``listing``."""

    def serve_first(self) -> ChangingFiles:
        """Serve the first version, and return it."""

    def look(self) -> float:
        """Find the changes of the path, publish what is ready, and return the time until the next
        look."""

    def unpublished(self) -> list[str]:
        """Return the changed entries that a share which ends now should name."""

    def close(self) -> None:
        """Close the files, and keep the hashes for the next start."""


class Watcher:
    """One watched share. It keeps its ``owner`` from being collected, because that may serve
    nothing between two versions. The other arguments are those of ``Peer.share``."""

    def __init__(
        self,
        owner: Lister,
        service: SharingService,
        keepers: Keepers,
        policy: type[Policy],
        name: str,
        tag: str | None,
        meta: Mapping[str, Any] | None,
        on_withdrawn: Withdrawn | None,
        on_published: Callable[[FileRecord], object] | None,
    ) -> None:
        if "@" in name:
            raise BadRequest(
                f"a watched share publishes new versions, and the '@' in {name!r} selects an "
                f"existing one; nothing was shared. Give a name without '@', and a tag apart"
            )
        self._owner: Lister | None = owner
        self._service, self._keepers, self._make_policy = service, keepers, policy
        self._name, self._tag = check_new_name(name), tag
        self._meta = given_meta(meta, live=policy.is_live)
        self._on_withdrawn, self._on_published = on_withdrawn, on_published
        self._has_begun = False
        self._woken = threading.Event()
        self._versions = Versions(service, self._woken.set, trusts_stamps=not policy.is_live)

    def start(self, start: Start) -> Shared:
        """Publish the path as a share does, and begin to watch it. Raises as ``Peer.share``."""
        owner, is_live = self._owner, self._make_policy.is_live
        assert owner is not None  # until the share is closed
        logs = Logs(absolute(start.path), start.logs)
        require_free(self._keepers, self._name)
        checked_meta(self._meta)
        address = self._service.start().address  # fail before hashing, which takes long
        events, self._scope = DirectoryWatch(self._woken.set), self._service.child_scope()
        try:
            selection = watched_selection(start.path, start.selection, is_live=is_live)
            errors: dict[str, P2PError] = {}
            listing = list_path(start.path, start.follow_links, selection, errors)
            self._share = share = WatchedShare(
                self._name,
                listing,
                logs,
                events,
                self._versions,
                self._scope.cancel,
                is_live=is_live,
                may_empty=start.allow_empty,
            )
            predecessor = Predecessor(owner, share, self._tag)
            self._policy = self._make_policy(share, listing, errors, start, predecessor)
            content = self._policy.serve_first()
            self._has_begun = True
            publisher = VersionPublisher.first(
                owner.client,
                self._keepers,
                self._name,
                content,
                share.recorder,
                replace=start.replace,
                tag=self._tag,
                meta=self._meta,
                expect=start.expect,
            )
            share.begin(
                publisher,
                content.id,
                Path(start.path),
                address,
                self._policy.finder.tree.found,
                close=self.close,
                is_running=self.is_running,
            )
            self._scope.spawn("peer-share-watch", self._run)
        except BaseException:
            self.close()
            events.close()
            raise
        return share.handle

    def is_running(self) -> bool:
        return self._service.is_open and not self._scope.cancel.is_set()

    def close(self) -> None:
        """Stop watching, and serve none of this share's versions any more."""
        if self._service.is_inherited:
            return
        self._scope.close()
        if self._has_begun:
            self._share.recorder.close()
        self._versions.close()
        self._owner = None

    # -- the task ---------------------------------------------------------------------------------

    def _run(self) -> None:
        share = self._share
        try:
            with (
                closing(share.recorder),
                closing(share.events),
                share.cancel.waking(self._woken.set),
            ):
                self._watch()
        except (NameLost, Forbidden, NotLoaded) as error:
            if not share.cancel.is_set():
                self.close()
                if self._on_withdrawn is None:
                    _log.warning("%s is no longer shared: %s", share.top, error)
                self._call(self._on_withdrawn, str(error))
        finally:
            self._policy.close()

    def _watch(self) -> None:
        cancel, finder, watch_s = self._scope.cancel, self._policy.finder, self._service.watch_s
        look_s = time.monotonic()
        name_s, sample_s = look_s + NAME_S, look_s + watch_s
        while not cancel.is_set():
            if time.monotonic() >= look_s:
                look_s = self._guarded(self._policy.look) + time.monotonic()
            if time.monotonic() >= name_s:
                self._guarded(self._check_name)
                name_s = time.monotonic() + NAME_S
            if time.monotonic() >= sample_s:
                finder.sample(watch_s, look_s)
                if finder.sampled:
                    self._woken.set()
                sample_s = time.monotonic() + watch_s
            if self._woken.wait(max(min(look_s, name_s, sample_s) - time.monotonic(), 0.0)):
                cancel.wait(min(finder.report_pause_s, max(look_s - time.monotonic(), 0.0)))
                self._woken.clear()
                look_s = -math.inf
        if paths := self._policy.unpublished():
            _log.warning(
                "the last changes of %s are not published; the next start of the share does that",
                first_few([repr(path or self._share.top) for path in paths]),
            )

    def _guarded(self, step: Callable[[], float]) -> float:
        """Run ``step``, and return the time until the next look."""
        share = self._share
        try:
            return step()
        except NameLost, Forbidden, NotLoaded:
            raise
        except P2PError as error:
            share.warn(f"the changes of {share.top} are not published yet: {error}", error)
        except Exception as error:  # noqa: BLE001 the next look may work
            BOUNDARY.met("watching a share", error)
        finally:
            if (record := share.show_new_version()) is not None:
                self._call(self._on_published, record)
        pause_s = max(share.backoff_s, self._policy.finder.listing_pause_s)
        share.failures += 1
        return pause_s

    def _check_name(self) -> float:
        """End the service of earlier versions, and raise if the name is another's now."""
        share = self._share
        self._versions.retire(share.publisher.record.content, share.settled)
        share.recorder.retry()
        try:
            share.publisher.check(ASK_S)
        except NameLost, Forbidden, NotLoaded:
            raise
        except P2PError as error:  # no change waits for the trackers
            _log.debug("cannot look %s up: %s", self._name, error)
        return 0.0

    def _call(self, callback: Callable[[Any], object] | None, value: object) -> None:
        try:
            if callback is not None:
                callback(value)
        except Exception as error:  # noqa: BLE001 the program's fault must not end the share
            BOUNDARY.met("a callback of a share", error)


def watched_selection(
    path: str | os.PathLike[str], selection: Selection, *, is_live: bool = False
) -> Selection:
    """Return what a watched share takes of ``path``."""
    if not Path(path).is_dir():
        return selection
    return WatchedSelection(selection, Path(path), records_directory(), is_live=is_live)
