"""Lists, hashes, serves and publishes a watched path, in one task.

The system's notifications only say when to look. What changed is always read from two listings, so
a lost notification costs time and nothing else.
"""

from __future__ import annotations

import logging
import math
import os
import threading
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from peer.content.manifest import Kind
from peer.files import scan
from peer.files.changes import was_written_to
from peer.files.listing import Listing, list_path, walk, warnings_of
from peer.files.selection import Selection
from peer.support.boundary import BOUNDARY
from peer.tasks import PathWatch
from peer.transfer.announce.publishing import Shared
from peer.transfer.announce.service import SharingService, Withdrawn
from peer.transfer.watching.own_name import NameLost, NotWatchable, OwnName, require_free
from peer.transfer.watching.records import Recorder
from peer.transfer.watching.settling import Settling, State, WatchedSelection
from tracker_raft.errors import BadRequest, Forbidden, LocalError, NotFound, P2PError
from tracker_raft.protocol.commands import FileRecord, check_new_name
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from tracker_raft.client import TrackerClient

_log = always_heard(logging.getLogger(__name__))

AFTER_EVENT: Final = 0.25, 10
"""The least pause between two listings, in seconds and as a multiple of the time that one takes."""
UNNOTIFIED: Final = 1.0, 50
"""The same for an idle path that the system cannot watch."""
NOTIFIED: Final = 10.0, 500
"""The same for one that it watches. It misses what other machines write to a network volume."""
NAME_S: Final = 10.0
"""The interval at which an idle share asks whether somebody else has published its name."""
ASK_S: Final = 2.0
RETRY_S: Final = 1.0, 10.0
"""The first and the longest pause after a failure to publish."""
LINGER_S: Final = 30.0
"""An earlier version whose files are unchanged stays served for this long, and while a peer
downloads it."""


class Owner(Protocol):
    """The peer that shares."""

    @property
    def client(self) -> TrackerClient: ...


class _Watched(Shared):
    """A share whose ``record`` changes, so it equals only itself."""

    __slots__ = ()
    __eq__ = object.__eq__
    __hash__ = object.__hash__


class Watcher:
    """One watched share. It keeps its ``owner`` from being collected, because that may serve
    nothing between two versions. The other arguments are those of ``Peer.share``."""

    def __init__(
        self,
        owner: Owner,
        service: SharingService,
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
        self._owner: Owner | None = owner
        self._client, self._service = owner.client, service
        self._name, self._tag, self._meta = check_new_name(name), tag, meta
        self._on_withdrawn, self._on_published = on_withdrawn, on_published
        self._held: dict[bytes, float] = {}
        """The served contents, each with the last time at which it was the newest."""
        self._hashed: tuple[State, scan.Scanned] | None = None
        self._listing_s = 0.0
        self._failures = 0
        self._warning = ""
        self._woken = threading.Event()

    def start(
        self,
        path: str | os.PathLike[str],
        follow_links: bool,
        selection: Selection,
        replace: bool,
        rehash: bool,
        progress: scan.HashProgress | None,
    ) -> Shared:
        """Publish the path as a share does, and begin to watch it. Raises as ``Peer.share``."""
        require_free(self._client, self._name)
        self._client.require_meta(self._meta)
        address = self._service.start().address  # fail before hashing, which takes long
        listing = list_path(path, follow_links, watched_selection(path, selection))
        self._settling = Settling(listing.top, State.of(listing))
        self._require_not_emptied(listing.top)
        self._mistakes = set(listing.warnings)
        self._walked = listing.top, follow_links, listing.selection
        try:
            scanned = scan.hashed(listing, rehash, progress)
        except LocalError as error:
            if not was_written_to(listing):
                raise
            raise LocalError(
                f"{error}; nothing was shared. Try again when the edit is over. If that file "
                f"always changes, exclude it"
            ) from error
        self._recorder = Recorder(self._name, listing)
        self._events, self._scope = PathWatch(self._woken.set), self._service.child_scope()
        try:
            self._is_notified = self._events.cover_directories(_directories(listing))
            content = self._service.serve(scanned, self._wake, holder=self)
            self._settled: bytes = content.id
            self._held[content.id] = time.monotonic()
            self._own = OwnName.first(
                *(self._client, self._name, content, self._recorder),
                replace=replace,
                tag=self._tag,
                meta=self._meta,
            )
            ends = (lambda _: self.close()), (lambda _: self.is_running)
            self._shared = _Watched(self._own.record, Path(path), address, *ends)
            self._scope.spawn("peer-share-watch", self._run)
        except BaseException:
            self.close()
            self._events.close()
            raise
        return self._shared

    def _require_not_emptied(self, top: str) -> None:
        """Refuse to start on a directory without files if the name has some. A service may start
        before its disk is mounted."""
        with suppress(NotFound):
            if not self._settling.published.files and self._client.lookup(self._name).size:
                raise NotWatchable(
                    f"{top} has no files, and {self._name} has; nothing was shared. Check that its "
                    f"disk is mounted. To publish it empty, share it once without watching"
                )

    # -- for Shared -------------------------------------------------------------------------------

    @property
    def is_running(self) -> bool:
        return self._service.is_open and not self._scope.cancel.is_set()

    def close(self) -> None:
        """Stop watching, and serve none of this share's versions any more."""
        if self._service.is_inherited:
            return
        self._scope.close()
        self._recorder.close()
        for one in list(self._held):
            self._service.release(one, self)
        self._held.clear()
        self._owner = self._hashed = None

    # -- the task ---------------------------------------------------------------------------------

    def _run(self) -> None:
        cancel = self._scope.cancel
        try:
            with closing(self._recorder), closing(self._events), cancel.waking(self._woken.set):
                self._watch()
        except (NameLost, Forbidden) as error:
            if not cancel.is_set():
                self.close()
                if self._on_withdrawn is None:
                    _log.warning("%s is no longer shared: %s", self._walked[0], error)
                self._call(self._on_withdrawn, str(error))

    def _watch(self) -> None:
        cancel = self._scope.cancel
        look_s, name_s = time.monotonic(), time.monotonic() + NAME_S
        while not cancel.is_set():
            if time.monotonic() >= look_s:
                look_s = self._guarded(self._look) + time.monotonic()
            if time.monotonic() >= name_s:
                self._guarded(self._check_name)
                name_s = time.monotonic() + NAME_S
            if self._woken.wait(max(min(look_s, name_s) - time.monotonic(), 0.0)):
                cancel.wait(self._pause_s(AFTER_EVENT))
                self._woken.clear()
                look_s = -math.inf

    def _guarded(self, step: Callable[[], float]) -> float:
        """Run ``step``, and return the time until the next look."""
        try:
            return step()
        except (NameLost, Forbidden):
            raise
        except P2PError as error:
            self._warn(f"the changes of {self._walked[0]} are not published yet: {error}", error)
        except Exception as error:  # noqa: BLE001 the next look may work
            BOUNDARY.met("watching a share", error)
        finally:
            if (record := self._own.record) is not self._shared.record:
                object.__setattr__(self._shared, "record", record)
                self._call(self._on_published, record)
        self._failures += 1
        return max(backoff_s(self._failures - 1, *RETRY_S), self._pause_s(AFTER_EVENT))

    def _look(self) -> float:
        """List the path, and publish it if it has settled."""
        settling = self._settling
        newest = self._own.record.content  # a write of unknown outcome may have changed it
        is_served = newest == self._settled and self._service.holds(newest, self)
        open_files = self._events.being_written()
        try:
            listing = self._list()
        except P2PError as error:
            self._warn(settling.unreadable(str(error), time.monotonic()))
            return self._pause_s(UNNOTIFIED)
        state, written = State.of(listing), _being_written(listing, open_files)
        step = settling.seen(state, written, time.monotonic(), is_served=is_served)
        self._warn(step.warning)
        if step.wait_s == 0:
            return self._publish(listing, state, rehash=step.rehash)
        idle_s = self._pause_s(NOTIFIED if self._is_notified else UNNOTIFIED)
        return min(step.wait_s, idle_s)

    def _list(self) -> Listing:
        began_s = time.monotonic()
        try:
            listing = walk(*self._walked)
            self._is_notified = self._events.cover_directories(_directories(listing))
        finally:  # one stall, as of a sleeping laptop, must not slow the next looks much
            took_s = time.monotonic() - began_s
            self._listing_s = min(took_s, 2 * self._listing_s + 0.1)
        return listing

    def _publish(self, listing: Listing, state: State, *, rehash: bool) -> float:
        if self._hashed is None or self._hashed[0] != state:
            self._hashed = None
            try:
                scanned = scan.hashed(listing, rehash, None)
            except P2PError:
                if State.of(self._list()) == state:
                    raise
                return 0.0  # it was edited meanwhile
            if State.of(self._list()) != state:
                return 0.0
            self._hashed = state, scanned
            for mistake in warnings_of(listing, listing.selection or Selection()):
                if mistake not in self._mistakes:
                    self._mistakes.add(mistake)
                    _log.warning("%s", mistake)
        content = self._service.serve(self._hashed[1], self._wake, holder=self)
        self._held[content.id] = self._held[self._own.record.content] = time.monotonic()
        self._own.publish(content)
        self._settling.done(state)
        self._settled = content.id
        self._events.forget_writes()
        if self._warning and self._own.record is self._shared.record:  # no version says so
            _log.warning("%s is served again, as %s", self._walked[0], self._own.record.versioned)
        self._hashed, self._failures, self._warning = None, 0, ""
        return self._pause_s(UNNOTIFIED)

    def _check_name(self) -> float:
        """End the service of earlier versions, and raise if the name is another's now."""
        for content, newest_s in list(self._held.items()):
            is_old = content != self._own.record.content and time.monotonic() > newest_s + LINGER_S
            if is_old and not self._service.is_downloaded(content):
                del self._held[content]
                self._service.release(content, self)
        try:
            self._own.check(ASK_S)
        except (NameLost, Forbidden):
            raise
        except P2PError as error:  # no change waits for the trackers
            _log.debug("cannot look %s up: %s", self._name, error)
        return 0.0

    def _pause_s(self, rule: tuple[float, int]) -> float:
        return max(rule[0], rule[1] * self._listing_s)

    def _wake(self, reason: str) -> None:
        self._woken.set()

    def _warn(self, text: str, error: P2PError | None = None) -> None:
        """Log each kind of trouble once, until the next version is published."""
        kind = text if error is None else type(error).__name__
        if text and kind != self._warning and self.is_running:
            self._warning = kind
            _log.warning("%s", text)

    def _call(self, callback: Callable[[Any], object] | None, value: object) -> None:
        try:
            if callback is not None:
                callback(value)
        except Exception as error:  # noqa: BLE001 the program's fault must not end the share
            BOUNDARY.met("a callback of a share", error)


def watched_selection(path: str | os.PathLike[str], selection: Selection) -> Selection:
    """Return what a watched share takes of ``path``."""
    if not Path(path).is_dir():
        return selection
    top, own = Path(os.path.realpath(path)), set[str]()
    for stream in (1, 2):  # each line about a version would end that version
        with suppress(OSError, ValueError):
            own.add(str(Path(f"/proc/self/fd/{stream}").readlink().relative_to(top)))
    return WatchedSelection(selection, own)


def _directories(listing: Listing) -> list[str]:
    """The directories in which a change concerns the listing. Editors replace a single file, so a
    watch on the file itself would end at the first save."""
    if listing.kind is Kind.TREE:
        return listing.entered
    return [str(Path(listing.top).parent), str(Path(os.path.realpath(listing.top)).parent)]


def _being_written(listing: Listing, places: set[str]) -> set[str]:
    if listing.kind is Kind.FILE:
        return {""} if os.path.realpath(listing.top) in places else set()
    return {place.removeprefix(f"{listing.top.rstrip('/')}/") for place in places}
