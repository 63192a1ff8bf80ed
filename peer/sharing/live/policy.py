"""Publishes each changed file of a watched path by itself, for ``share --live``.

The last version changes only once the trackers have the next one. So a kept entry is always the
one that colleagues have, also after an outage.
"""

from __future__ import annotations

import logging
import math
import os
from collections.abc import Iterable, Mapping
from typing import ClassVar, Final

from peer.content.manifest import Kind, Manifest
from peer.files.source import scan
from peer.files.source.changing_files import ChangingFiles
from peer.files.source.listing import ListedFile, Listing
from peer.files.source.offered import list_path
from peer.files.source.selection import Selection
from peer.sharing import settling
from peer.sharing.change_finder import ChangeFinder, Seen
from peer.sharing.hashes import Hashes
from peer.sharing.live import pending_changes
from peer.sharing.live.beginning import Beginning, First
from peer.sharing.live.notices import Notices
from peer.sharing.live.pending_changes import Order, PendingChanges
from peer.sharing.live.published import Batch
from peer.sharing.live.reading import Reader
from peer.sharing.predecessor import Predecessor
from peer.sharing.restart_rules import with_restart
from peer.sharing.settling import any_file
from peer.sharing.tree import Tree
from peer.sharing.version_publisher import NotWatchable
from peer.sharing.watched_share import Start, WatchedShare
from tracker_raft.errors import LocalError, P2PError, TooLarge
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import real_time as time

_log = always_heard(logging.getLogger(__name__))

SENT_MAX: Final = 8
"""How many versions of unknown outcome are remembered."""
LAST_LOOK_S: Final = 1.0
"""A share that ends lists its path once more, unless that takes longer than this."""


def live_listing(path: str | os.PathLike[str], follow_links: bool, selection: Selection) -> Listing:
    """List what a first live share of ``path`` would publish, and log its warnings."""
    errors: dict[str, P2PError] = {}
    found = list_path(path, follow_links, selection, errors)
    troubles = {inside: str(error) for inside, error in errors.items()}
    for inside, file in [*found.files.items()]:
        if inside and file.source.size and not os.access(file.source.path, os.R_OK):
            troubles[inside] = f"cannot read {found.files.pop(inside).source.path}"
    for warning in Notices().at_once(troubles, (), 0.0):
        _log.warning("%s", warning)
        found.warnings.append(warning)
    return found


class LivePolicy:
    """Implements :class:`peer.sharing.watcher.Policy`, which documents the members."""

    is_live: ClassVar[bool] = True

    def __init__(
        self,
        share: WatchedShare,
        listing: Listing,
        errors: Mapping[str, P2PError],
        start: Start,
        predecessor: Predecessor,
    ) -> None:
        self._share = share
        self._tree = tree = Tree(listing, share.events, share.disks, is_live=True)
        if not errors:
            predecessor.require_not_emptied(listing)
        beginning = Beginning(tree, share.logs, share.in_use, start.rehash, start.progress)
        first = beginning.first(predecessor.manifest)
        published, batch, unread = first
        if tree.kind is Kind.FILE and not (published.entries or batch):
            raise LocalError(f"{unread['']}; nothing was shared. Try again when that is over")
        scanned, now_s = published.after(batch), time.monotonic()
        self._published, self._kind = published, tree.kind
        self._pending = PendingChanges(
            published,
            tree,
            share.logs,
            trusts_inodes=share.events.sees_all,
            may_empty=share.may_empty,
        )
        self._pending.done(batch, scanned, now_s)
        self._require_no_false_deletion(first, predecessor, replace=start.replace)
        share.in_use.were_read(tree.entries)
        old, now = published.entries, tree.entries
        differing = [path for path in {*old, *now} if old.get(path) != now.get(path)]
        self._pending.changed({path: (old.get(path), now.get(path)) for path in differing}, now_s)
        self._hashes = Hashes(share.top, scanned, beginning.read_from_ns)
        for young in self._hashes.unsure - self._pending.paths():
            self._pending.doubt(young, now_s)
        self._settling = share.new_settling(tree.kind, has_files=any_file(old))
        self._reader, self._notices = Reader(scanned.manifest.piece_bytes), Notices()
        self._comparing: dict[str, Order] = {}
        """The orders that only tell what is left of the served versions."""
        self._sent: dict[bytes, tuple[Batch, scan.Scanned]] = {}
        self._obstacles: object = None
        self._retry_errors_s = now_s + pending_changes.RETRY_S
        self._retry_at_s = -math.inf
        self._is_paused = self._is_unfinished = False
        self._tell(self._notices.at_once(self._errors() | unread, old, now_s))
        self.finder = ChangeFinder(share, tree, self._note)
        self._differing = differing

    def _require_no_false_deletion(
        self, first: First, predecessor: Predecessor, *, replace: bool
    ) -> None:
        """Refuse a first version that may lack files of the newest one, although they exist."""
        record, manifest = predecessor.known or (None, None)
        if record is None or record.content == first.published.scanned.manifest.id:
            return
        why = first.unread[min(first.unread)] if first.unread else ""
        if record.size and not any_file(first.published.entries):
            if not why:
                predecessor.require_not_emptied(self._tree.found.anew())
            elif not self._share.may_empty:
                raise NotWatchable(
                    f"{why}. No other file is left, and {self._share.name} has some; nothing "
                    f"was shared"
                )
        if manifest is None and why:
            unknown = (
                f"{why}. Neither this machine nor a peer has the list of the files of "
                f"{record.versioned}, so that entry would look deleted if it is among them"
            )
            if not replace:
                raise NotWatchable(
                    f"{unknown}; nothing was shared. Start the share when that is over, or with "
                    f"--replace to go on without the entry"
                )
            _log.warning("%s", unknown)

    def serve_first(self) -> ChangingFiles:
        content = self._serve(self._hashes.scanned, None, ())
        differing, self._differing = self._differing, []
        self._share.versions.see(differing, self._tree.file, time.monotonic())
        return content

    def look(self) -> float:
        tree, began_s = self._tree, time.monotonic()
        failed: list[str] = []
        if began_s >= self._retry_errors_s:
            failed += tree.errors
            self._retry_errors_s = began_s + pending_changes.RETRY_S
        self.finder.look(failed)
        try:
            wait_s = self._paused_s(time.monotonic() - began_s) or self._advance()
        except P2PError:  # the reports about a log must not hasten the next try
            self._retry_at_s = time.monotonic() + self._share.backoff_s
            raise
        finally:
            self._share.versions.announce()
        times = self.finder.next_listing_s, self._retry_errors_s if tree.errors else math.inf
        return min(wait_s, min(times) - time.monotonic())

    def unpublished(self) -> list[str]:
        if self.finder.listing_s < LAST_LOOK_S:  # the report of the last save may be on its way
            self._pending.changed(self._tree.look(at_all=True), time.monotonic())
        return self._pending.unpublished()

    def close(self) -> None:
        self._reader.close()
        self._hashes.save()

    def _note(self, seen: Seen) -> bool:
        tree = self._tree
        for path in seen.closed:
            self._pending.closed(path, seen.now_s)
        self._pending.changed(seen.changes, seen.changed_s)
        for path in seen.hidden:
            self._pending.doubt(path, seen.now_s)
        if (obstacles := ({*tree.errors}, {**tree.found.rules})) != self._obstacles:
            self._obstacles = obstacles
            self._pending.review(seen.now_s)
        return bool(seen.hidden)

    def _paused_s(self, look_s: float) -> float:
        """Return the time until the next look if the whole path is away, and otherwise 0."""
        tree, now_s = self._tree, time.monotonic()
        why = self._settling.why_never(tree.kind, tree.has_files)
        if why and tree.errors:
            why = f"has no file that can be shared ({tree.error})"
        if "" in tree.errors or why:
            self._is_paused = True
            if "" in tree.errors:
                return self.finder.retry_s(tree.errors[""], look_s, self._settling)
            if self._settling.unreadable(why, now_s):
                self._share.warn(f"{self._share.top} {why}, so the share waits until it is back")
                return math.inf
            return settling.QUIET_S
        if self._is_paused:
            self._is_paused = False
            self._pending.pause(now_s)
            self._settling = self._share.new_settling(self._kind, has_files=self._has_files())
        return 0.0

    def _has_files(self) -> bool:
        return any_file(self._published.entries)

    def _advance(self) -> float:
        """Read for a moment, publish what is ready, and return the time until the next look."""
        if (left_s := self._retry_at_s - time.monotonic()) > 0:
            return left_s
        if self._is_unfinished:
            self._share.publisher.check()
            self._adopt()
        plan = self._planned()
        if self._reader:
            self._read()
            plan = self._planned()
        if plan.batch or not self._is_complete():
            self._publish_batch(plan.batch)
            return 0.0
        self._share.recover()
        now_s = time.monotonic()
        troubles = self._errors() | dict(self._pending.troubles(now_s))
        self._tell(self._notices.due(troubles, self._published.entries, now_s))
        if self._reader:
            return 0.0
        compare_s = self._share.versions.due_s
        if self._tree.must_list_all:  # a listing may cost far more than the comparison
            compare_s = max(compare_s, now_s + self.finder.listing_pause_s)
        return min(plan.again_s, self._notices.again_s, compare_s) - now_s

    def _is_complete(self) -> bool:
        """Whether the last version is the newest one, has its tag and is served."""
        is_newest = self._share.publisher.record.content == self._share.settled
        return (
            is_newest
            and not self._is_unfinished
            and self._share.versions.serves(self._share.settled)
        )

    def _planned(self) -> pending_changes.Plan:
        tree, reader = self._tree, self._reader
        written = tree.being_written() | self._share.in_use.still_open()
        plan = self._pending.plan(written, time.monotonic())
        for order in reader.orders():
            is_compared = self._comparing.get(order.path) is order
            if not (self._pending.wants(order) or (is_compared and tree.file(order.path))):
                reader.drop(order.path)
                self._share.versions.postpone(order.path)
        for order in plan.orders:
            path, source, published = order.path, order.file.source, self._published_manifest
            if why := self._share.in_use.why_waits(
                path, source, published, seems_open=path in written
            ):
                again_s = self._pending.hold(order, why, time.monotonic())
                plan = plan._replace(again_s=min(plan.again_s, again_s))
            else:
                reader.add(order)
        self._comparing = {path: one for path, one in self._comparing.items() if path in reader}
        for path in self._share.versions.take_due(tree.file):
            if path not in reader and isinstance(file := tree.entries[path], ListedFile):
                reader.add(order := Order(path, file))
                self._comparing[path] = order
        return plan

    def _published_manifest(self) -> Manifest:
        return self._published.scanned.manifest

    def _read(self) -> None:
        cancelled = self._share.cancel.is_set
        until_s = time.monotonic() + self.finder.report_pause_s
        stale = []
        for order, reading in self._reader.work(lambda: time.monotonic() > until_s or cancelled()):
            path, source = order.path, order.file.source
            self._pending.read(order, reading, time.monotonic())
            self._share.in_use.were_read({path: order.file})
            if reading.hashed is None and not reading.error:
                self._share.versions.postpone(path)
            else:
                self._share.versions.compared(
                    path, source, reading.hashed, cancelled, has_grown=reading.has_grown
                )
            if not reading.is_unchanged:
                stale.append(path)
        if stale:
            self.finder.follow(stale)

    def _publish_batch(self, batch: Batch) -> None:
        tree = self._tree
        if not tree.must_list_all:
            self.finder.follow(tree.unreported())  # an ignore file may have changed unreported
            if self._paused_s(0.0):
                return
            batch = self._planned().batch
            if not batch and self._is_complete():
                return
        try:
            scanned = self._published.after(batch)
        except TooLarge:
            self._pending.refuse_largest(batch, time.monotonic())
            return
        content = self._serve(scanned, self._share.settled, batch)
        self._share.recorder.locate()
        put_newest(self._sent, content.id, (batch, scanned), SENT_MAX)
        self._is_unfinished = True
        self._share.publisher.publish(content)
        self._is_unfinished = False
        self._adopt()
        self._share.recover()

    def _adopt(self) -> None:
        """Go on from the version that the trackers have, if it is one of those that were sent."""
        if (sent := self._sent.get(self._share.publisher.record.content)) is None:
            return
        batch, scanned = sent
        self._sent.clear()
        self._pending.done(batch, scanned, time.monotonic())
        self._share.settled = self._share.publisher.record.content
        self._settling.done(has_files=self._has_files())
        self._notices.forget(batch)
        part = Listing(self._share.top, False, None)
        part.files = {p: put.entry for p, put in batch.items() if type(put.entry) is ListedFile}
        self._hashes.adopt(scanned, part.files)
        self._share.warn_of_mistakes(part, self._tree.found)

    def _serve(
        self, scanned: scan.Scanned, after: bytes | None, batch: Iterable[str]
    ) -> ChangingFiles:
        tree = self._tree
        waiting_files = {path: tree.file(path) for path in {*self._pending.paths(), *batch}}
        return self._share.versions.serve(
            scanned, self._share.top, tree.found.rules, after, waiting_files
        )

    def _errors(self) -> dict[str, str]:
        return {path: str(error) for path, error in self._tree.errors.items()}

    def _tell(self, warnings: Iterable[str]) -> None:
        for warning in warnings:
            _log.warning("%s", with_restart(warning))
