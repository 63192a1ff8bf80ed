"""Follows, hashes, serves and publishes a watched path, in one task.

The task looks at what the system reports. For what that misses, it also checks some files in turn
and lists everything now and then. So a lost report costs time and nothing else.
"""

from __future__ import annotations

import logging
import math
import os
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from peer.content.manifest import Kind, Manifest
from peer.files.source import protected, scan
from peer.files.source.changes import was_written_to
from peer.files.source.changing_files import ChangingFiles
from peer.files.source.listing import Listing, absolute
from peer.files.source.offered import list_path, warnings_of
from peer.files.source.selection import Selection
from peer.sharing.hashes import Hashes
from peer.sharing.in_use import InUse, Logs
from peer.sharing.known_disks import KnownDisks
from peer.sharing.left_out import WatchedSelection
from peer.sharing.records import Recorder, records_directory
from peer.sharing.restart_rules import RESTART, with_restart
from peer.sharing.settling import (
    IF_GROWING,
    IF_INDEPENDENT,
    Changes,
    Settling,
    any_file,
    entries_of,
    if_restless,
)
from peer.sharing.tree import Tree
from peer.sharing.version_publisher import (
    Keepers,
    NameLost,
    NotWatchable,
    VersionPublisher,
    require_free,
)
from peer.sharing.versions import Versions
from peer.support.boundary import BOUNDARY
from peer.tasks.directory_watch import DirectoryWatch
from peer.transfer.announce.file_monitor import FILES_MAX, IDLE_FILES_PER_S
from peer.transfer.announce.publishing import Shared
from peer.transfer.announce.service import SharingService, Withdrawn
from peer.transfer.announce.sources import Lister, newest_of, served_manifest, why_not_empty
from tracker_raft.errors import BadRequest, Forbidden, LocalError, P2PError
from tracker_raft.protocol.fields import check_new_name
from tracker_raft.protocol.meta import checked_meta, given_meta
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    pass

_log = always_heard(logging.getLogger(__name__))

AFTER_EVENT: Final = 0.25, 10
"""The pause between a report and the look, in seconds. If that must list everything, it is also at
least this multiple of the time that a listing takes."""
UNNOTIFIED: Final = 1.0, 50
"""The same between two listings of an idle path whose changes the system may miss."""
NOTIFIED: Final = 10.0, 1000
"""The same for any other path."""
NAME_S: Final = 10.0
"""The interval at which an idle share asks whether somebody else has published its name."""
ASK_S: Final = 2.0
RETRY_S: Final = 1.0, 10.0
"""The first and the longest pause after a failure to publish."""


class Start(NamedTuple):
    """How a watched share begins. These are arguments of ``Peer.share``."""

    path: str | os.PathLike[str]
    follow_links: bool
    selection: Selection
    logs: str | Sequence[str] = ()
    replace: bool = False
    allow_empty: bool = False
    rehash: bool = False
    progress: scan.HashProgress | None = None
    expect: int | None = None


class _Watched(Shared):
    """A share whose ``record`` changes, so it equals only itself."""

    __slots__ = ()
    __eq__ = object.__eq__
    __hash__ = object.__hash__


class Watcher:
    """One watched share. It keeps its ``owner`` from being collected, because that may serve
    nothing between two versions. The other arguments are those of ``Peer.share``."""

    is_live = False

    def __init__(
        self,
        owner: Lister,
        service: SharingService,
        keepers: Keepers,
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
        self._keepers = keepers
        self._client, self._service = owner.client, service
        self._name, self._tag = check_new_name(name), tag
        self._meta = given_meta(meta, live=self.is_live)
        self._on_withdrawn, self._on_published = on_withdrawn, on_published
        self._listing_s = self._listed_s = 0.0
        """How long a listing of everything takes, and when the last one has ended."""
        self._failed_look_s = 0.0
        """How long the last look took that ended with an error of the path."""
        self._failures = 0
        self._warning = ""
        self._has_begun = self._has_told_of_watches = False
        self._woken = threading.Event()
        self._versions = Versions(service, self._woken.set, trusts_stamps=not self.is_live)
        self._sampled: list[str] = []
        """The changed files that the checks in turn have found."""
        self._newest: tuple[FileRecord | None, Manifest | None] | None = None

    def start(self, start: Start) -> Shared:
        """Publish the path as a share does, and begin to watch it. Raises as ``Peer.share``."""
        self._top, self._may_empty = absolute(start.path), start.allow_empty
        self._logs = Logs(self._top, start.logs)
        self._in_use = InUse(self._logs, is_live=self.is_live)
        require_free(self._keepers, self._name)
        checked_meta(self._meta)
        address = self._service.start().address  # fail before hashing, which takes long
        self._events, self._scope = DirectoryWatch(self._woken.set), self._service.child_scope()
        try:
            selection = watched_selection(start.path, start.selection, is_live=self.is_live)
            errors: dict[str, P2PError] = {}
            listing = list_path(start.path, start.follow_links, selection, errors)
            self._disks = KnownDisks(listing)
            self._recorder = Recorder(self._name, listing, self._disks)
            self._note_first_mistakes(listing)
            content = self._begin(listing, errors, start)
            self._has_begun, self._newest = True, None
            self._settled: bytes = content.id
            self._own = VersionPublisher.first(
                self._client,
                self._keepers,
                self._name,
                content,
                self._recorder,
                replace=start.replace,
                tag=self._tag,
                meta=self._meta,
                expect=start.expect,
            )
            ends = (lambda _: self.close()), (lambda _: self.is_running)
            left_out = tuple(sorted(self._tree.found.protected))
            self._shared = _Watched(
                self._own.record, Path(start.path), address, *ends, left_out=left_out
            )
            self._scope.spawn("peer-share-watch", self._run)
        except BaseException:
            self.close()
            self._events.close()
            raise
        return self._shared

    def _begin(
        self, listing: Listing, errors: Mapping[str, P2PError], start: Start
    ) -> ChangingFiles:
        """Hash and serve the first version. ``errors`` are those of the entries of ``listing``."""
        if errors:
            error = errors[min(errors)]
            error.message += f". {IF_INDEPENDENT}"
            error.args = (error.message,)
            raise error
        self._require_not_emptied(listing)
        self._settling = self._new_settling(listing.kind, has_files=any_file(entries_of(listing)))
        began_ns = time.time_ns()
        try:
            scanned = scan.hashed(listing, start.rehash, start.progress)
        except LocalError as failure:
            if not was_written_to(listing):
                raise
            remedy = IF_GROWING if "" in listing.files else if_restless(listing.top)
            raise LocalError(
                f"{failure}; nothing was shared. Try again when the edit is over. {remedy}"
            ) from failure
        self._require_no_half_written(listing, scanned.manifest.id)
        self._in_use.were_read(listing.files)
        self._hashes = Hashes(listing.top, scanned, began_ns)
        self._tree = Tree(listing, self._events, self._disks)
        return self._serve(None)

    def _new_settling(self, kind: Kind, *, has_files: bool) -> Settling:
        return Settling(self._top, kind, has_files=has_files, may_empty=self._may_empty)

    def _require_not_emptied(self, listing: Listing) -> None:
        """Refuse to start on a directory without files if the name has some. A service may start
        before its disk is mounted."""
        if not self._may_empty and (
            why := why_not_empty(self._client, self._manifest_of, self._name, self._tag, listing)
        ):
            raise NotWatchable(why)

    def _require_no_half_written(self, listing: Listing, content: bytes) -> None:
        """Refuse to replace a version while a file is written anew. Without an earlier version,
        nothing tells such a file from one that its program keeps open for good."""
        if not (waiting := self._in_use.half_written(listing.files, self._newest_manifest)):
            return
        if (record := newest_of(self._client, self._name)) is None:
            places = [listing.files[path].source.path for path in sorted(waiting)]
            _log.warning("a program is writing %s, which may be incomplete", first_few(places))
        elif record.content != content:
            raise LocalError(f"nothing was shared, because {waiting[min(waiting)]}")
        self._in_use.were_published_open(waiting)

    def _manifest_of(self, content: bytes) -> Manifest | None:
        """Return the manifest of a version of the name, from a record or from other peers."""
        assert self._owner is not None
        return self._recorder.manifest(content) or served_manifest(self._owner, content)

    def _newest_manifest(self) -> Manifest | None:
        """Return the manifest of the version that the name has at the start."""
        if self._newest is None:
            record = newest_of(self._client, self._name)
            self._newest = record, None if record is None else self._manifest_of(record.content)
        return self._newest[1]

    # -- for Shared -------------------------------------------------------------------------------

    @property
    def is_running(self) -> bool:
        return self._service.is_open and not self._scope.cancel.is_set()

    def close(self) -> None:
        """Stop watching, and serve none of this share's versions any more."""
        if self._service.is_inherited:
            return
        self._scope.close()
        if self._has_begun:
            self._recorder.close()
        self._versions.close()
        self._owner = None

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
                    _log.warning("%s is no longer shared: %s", self._top, error)
                self._call(self._on_withdrawn, str(error))
        finally:
            self._hashes.save()

    def _watch(self) -> None:
        cancel, watch_s = self._scope.cancel, self._service.watch_s
        look_s = time.monotonic()
        name_s, sample_s = look_s + NAME_S, look_s + watch_s
        while not cancel.is_set():
            if time.monotonic() >= look_s:
                look_s = self._guarded(self._look) + time.monotonic()
            if time.monotonic() >= name_s:
                self._guarded(self._check_name)
                name_s = time.monotonic() + NAME_S
            if time.monotonic() >= sample_s:
                self._sample(watch_s, look_s)
                sample_s = time.monotonic() + watch_s
            if self._woken.wait(max(min(look_s, name_s, sample_s) - time.monotonic(), 0.0)):
                pause_s = self._pause_s(AFTER_EVENT) if self._tree.must_list_all else AFTER_EVENT[0]
                cancel.wait(min(pause_s, max(look_s - time.monotonic(), 0.0)))
                self._woken.clear()
                look_s = -math.inf

    def _sample(self, interval_s: float, until_s: float) -> None:
        """Check the next files at the rate of the file monitor, until the next look is due."""
        most = min(round(IDLE_FILES_PER_S * max(interval_s, 1.0)), FILES_MAX)
        until_s = min(until_s, time.monotonic() + max(interval_s, 1.0))
        self._sampled += self._tree.sample(
            most if self._events.sees_all else FILES_MAX, lambda: time.monotonic() >= until_s
        )
        if self._sampled:
            self._woken.set()

    def _guarded(self, step: Callable[[], float]) -> float:
        """Run ``step``, and return the time until the next look."""
        try:
            return step()
        except NameLost, Forbidden:
            raise
        except P2PError as error:
            self._warn(f"the changes of {self._top} are not published yet: {error}", error)
        except Exception as error:  # noqa: BLE001 the next look may work
            BOUNDARY.met("watching a share", error)
        finally:
            if (record := self._own.record) is not self._shared.record:
                object.__setattr__(self._shared, "record", record)
                self._call(self._on_published, record)
        self._failures += 1
        return max(backoff_s(self._failures - 1, *RETRY_S), self._pause_s(AFTER_EVENT))

    def _look(self) -> float:
        """Find the changes of the path, and publish it if it has settled."""
        tree, stopped = self._tree, self._scope.cancel.is_set
        written, (sampled, self._sampled) = tree.being_written(), (self._sampled, [])
        began_s = time.monotonic()
        self._follow(sampled, at_all=began_s >= self._listed_s + self._pause_s(NOTIFIED))
        if (error := tree.error) is not None:
            wait_s = self._retry_s(error, time.monotonic() - began_s)
        else:
            wait_s = self._wait_s(written | self._in_use.still_open())
        try:
            if wait_s == 0:
                wait_s = self._publish()
        finally:
            compare_s = self._versions.compare_due(tree.file, self._hashes.of_file, stopped)
            self._versions.announce()
        idle_s = self._pause_s(NOTIFIED if self._events.sees_all else UNNOTIFIED)
        if tree.must_list_all:  # a listing may cost far more than the comparison
            compare_s = max(compare_s, self._pause_s(AFTER_EVENT))
        return min(wait_s, compare_s, self._listed_s + idle_s - time.monotonic())

    def _retry_s(self, error: P2PError, look_s: float) -> float:
        """Return the time until the next try, after a look of ``look_s`` has met ``error``.

        A try mostly reads only what has failed. The cheaper of two looks tells its cost, because
        one of them may have dropped or listed a whole tree.
        """
        try_s, self._failed_look_s = min(look_s, self._failed_look_s), look_s
        warning = self._settling.unreadable(str(error), time.monotonic())
        if warning and "" not in self._tree.errors:
            warning += f". {IF_INDEPENDENT}"
        self._warn(warning)
        return max(UNNOTIFIED[0], UNNOTIFIED[1] * try_s if warning else 0.0)

    def _wait_s(self, written: set[str]) -> float:
        """Return the time until the path may be published."""
        record = self._own.record  # a write of unknown outcome may have changed it
        step = self._settling.seen(
            self._tree.kind,
            written,
            time.monotonic(),
            has_files=self._tree.has_files,
            is_served=record.content == self._settled and self._versions.serves(record.content),
        )
        if step.wait_s == 0 and (why := self._half_written(written)):
            step = self._settling.held(why, time.monotonic())
        self._warn(step.warning)
        if step == (math.inf, ""):
            self._recover()
        return step.wait_s

    def _half_written(self, written: set[str]) -> str:
        """Return why a changed file must not be published yet, if one must not."""
        published = self._hashes.scanned.manifest
        for path in sorted(self._hashes.changed):
            if (source := self._tree.file(path)) is not None and (
                why := self._in_use.why_waits(
                    path, source, lambda: published, seems_open=path in written
                )
            ):
                return why
        return ""

    def _follow(self, also: Iterable[str] = (), *, at_all: bool = False) -> bool:
        """Bring the listing and the versions up to date, and return whether the path has changed or
        cannot be shared."""
        tree, doubts, began_s = self._tree, self._versions.take_doubts(), time.monotonic()
        at_all |= tree.must_list_all
        changes = tree.look([*also, *doubts], at_all=at_all)
        now_s = time.monotonic()
        if at_all:  # one stall, as of a sleeping laptop, must not slow the next looks much
            self._listing_s = min(now_s - began_s, 2 * self._listing_s + 0.1)
            self._listed_s = now_s
        hidden = [path for path, is_hidden in doubts.items() if is_hidden]
        self._in_use.changed(changes)
        hidden += self._closed(
            {*tree.take_closed(), *self._in_use.take_closed()} - {*changes}, now_s
        )
        self._note(changes, hidden, self._events.heard_s if tree.was_all_reported else now_s, now_s)
        self._name_protected()
        self._versions.see({*changes, *doubts}, tree.file, now_s)
        self._versions.announce()
        if self._events.was_refused and not self._has_told_of_watches:
            self._has_told_of_watches = True
            _log.warning(
                "this user has too few inotify watches left for %s, so the share uses none, and "
                "notices edits later. To avoid that, raise fs.inotify.max_user_watches with sysctl",
                self._top,
            )
        return bool(changes or hidden or tree.error)

    def _closed(self, paths: Iterable[str], now_s: float) -> list[str]:
        """Take in the files that writers have closed, and return those whose stamps may hide a
        change."""
        return [x for x in paths if (one := self._tree.file(x)) is not None and one.is_unproven]

    def _name_protected(self) -> None:
        """Name each protected entry once."""
        found = self._tree.found
        if new := {x: why for x, why in found.protected.items() if x not in self._named}:
            self._named.update(new)
            notice = protected.notice(self._top, new, found.selection or Selection())
            _log.warning("%s", with_restart(notice))
        object.__setattr__(self._shared, "left_out", tuple(sorted(found.protected)))

    def _note(self, changes: Changes, hidden: Iterable[str], at_s: float, now_s: float) -> None:
        """Take in ``changes``, and the files whose stamps hide a change."""
        self._settling.changed(changes, at_s)
        self._hashes.note(changes)
        for path in hidden:
            self._settling.doubt(path, now_s)
            self._hashes.doubt(path)

    def _publish(self) -> float:
        tree, hashes = self._tree, self._hashes
        if not tree.must_list_all and (missed := tree.unreported()) and self._follow(missed):
            return 0.0
        if hashes.changed:
            try:
                part = hashes.update(tree.entries, trusts_inodes=self._events.sees_all)
            except P2PError:
                if not (self._follow(hashes.changed) or self._follow(at_all=True)):
                    raise
                return 0.0  # it was edited meanwhile
            self._versions.compare_with(hashes.scanned, self._scope.cancel.is_set)
            self._in_use.were_read(part.files)
            self._warn_of_mistakes(part)
            if self._follow():
                return 0.0
        content = self._serve(self._own.record.content)
        self._recorder.locate()
        self._own.publish(content)
        self._settling.done(has_files=tree.has_files)
        self._settled = content.id
        self._events.forget_writes()
        self._recover()
        return math.inf

    def _note_first_mistakes(self, listing: Listing) -> None:
        """The listing has warned of these, and advises other options."""
        self._mistakes, self._named = set(listing.warnings), set(listing.protected)
        if self._mistakes:
            _log.warning("%s", RESTART)

    def _warn_of_mistakes(self, part: Listing) -> None:
        found = self._tree.found
        part.environments = found.environments
        for mistake in warnings_of(part, found.selection or Selection()):
            if mistake not in self._mistakes:
                self._mistakes.add(mistake)
                _log.warning("%s", with_restart(mistake))

    def _serve(self, after: bytes | None) -> ChangingFiles:
        return self._versions.serve(self._hashes.scanned, self._top, self._tree.found.rules, after)

    def _recover(self) -> None:
        """Note that the newest version has what the path has."""
        if self._warning and self._own.record is self._shared.record:  # no version says so
            _log.warning("%s is served again, as %s", self._top, self._own.record.versioned)
        self._failures, self._warning = 0, ""

    def _check_name(self) -> float:
        """End the service of earlier versions, and raise if the name is another's now."""
        self._versions.retire(self._own.record.content, self._settled)
        self._recorder.retry()
        try:
            self._own.check(ASK_S)
        except NameLost, Forbidden:
            raise
        except P2PError as error:  # no change waits for the trackers
            _log.debug("cannot look %s up: %s", self._name, error)
        return 0.0

    def _pause_s(self, rule: tuple[float, int]) -> float:
        return max(rule[0], rule[1] * self._listing_s)

    def _warn(self, text: str, error: P2PError | None = None) -> None:
        """Log each kind of trouble once, until the next version is published."""
        kind = text if error is None else type(error).__name__
        if text and kind != self._warning and self.is_running:
            self._warning = kind
            _log.warning("%s", with_restart(text))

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
