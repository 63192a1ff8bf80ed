"""Publishes a watched path as a whole, once all its edits have settled, for ``share --watch``."""

from __future__ import annotations

import logging
import math
from collections.abc import Mapping
from typing import ClassVar

from peer.files.source import scan
from peer.files.source.changes import was_written_to
from peer.files.source.changing_files import ChangingFiles
from peer.files.source.listing import Listing
from peer.sharing.change_finder import ChangeFinder, Seen
from peer.sharing.hashes import Hashes
from peer.sharing.predecessor import Predecessor
from peer.sharing.settling import (
    IF_GROWING,
    IF_INDEPENDENT,
    any_file,
    entries_of,
    if_restless,
)
from peer.sharing.tree import Tree
from peer.sharing.watched_share import Start, WatchedShare
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system import real_time as time

_log = always_heard(logging.getLogger(__name__))


class WholePolicy:
    """Implements :class:`peer.sharing.watcher.Policy`, which documents the members."""

    is_live: ClassVar[bool] = False

    def __init__(
        self,
        share: WatchedShare,
        listing: Listing,
        errors: Mapping[str, P2PError],
        start: Start,
        predecessor: Predecessor,
    ) -> None:
        if errors:
            error = errors[min(errors)]
            error.message += f". {IF_INDEPENDENT}"
            error.args = (error.message,)
            raise error
        self._share = share
        predecessor.require_not_emptied(listing)
        self._settling = share.new_settling(listing.kind, has_files=any_file(entries_of(listing)))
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
        self._require_no_half_written(listing, scanned.manifest.id, predecessor)
        share.in_use.were_read(listing.files)
        self._hashes = Hashes(listing.top, scanned, began_ns)
        self._tree = Tree(listing, share.events, share.disks)
        self.finder = ChangeFinder(share, self._tree, self._note)

    def _require_no_half_written(
        self, listing: Listing, content: bytes, predecessor: Predecessor
    ) -> None:
        """Refuse to replace a version while a file is written anew. Without an earlier version,
        nothing tells such a file from one that its program keeps open for good."""
        in_use = self._share.in_use
        if not (waiting := in_use.half_written(listing.files, predecessor.manifest)):
            return
        if (record := predecessor.record()) is None:
            places = [listing.files[path].source.path for path in sorted(waiting)]
            _log.warning("a program is writing %s, which may be incomplete", first_few(places))
        elif record.content != content:
            raise LocalError(f"nothing was shared, because {waiting[min(waiting)]}")
        in_use.were_published_open(waiting)

    def serve_first(self) -> ChangingFiles:
        return self._serve(None)

    def look(self) -> float:
        share, tree, finder = self._share, self._tree, self.finder
        written, began_s = tree.being_written(), time.monotonic()
        finder.look()
        if (error := tree.error) is not None:
            wait_s = finder.retry_s(error, time.monotonic() - began_s, self._settling)
        else:
            wait_s = self._wait_s(written | share.in_use.still_open())
        try:
            if wait_s == 0:
                wait_s = self._publish()
        finally:
            versions = share.versions
            compare_s = versions.compare_due(tree.file, self._hashes.of_file, share.cancel.is_set)
            versions.announce()
        if tree.must_list_all:  # a listing may cost far more than the comparison
            compare_s = max(compare_s, finder.listing_pause_s)
        return min(wait_s, compare_s, finder.next_listing_s - time.monotonic())

    def unpublished(self) -> list[str]:
        return []

    def close(self) -> None:
        self._hashes.save()

    def _note(self, seen: Seen) -> bool:
        unproven = [x for x in seen.closed if (one := self._tree.file(x)) and one.is_unproven]
        self._settling.changed(seen.changes, seen.changed_s)
        self._hashes.note(seen.changes)
        for path in (*seen.hidden, *unproven):
            self._settling.doubt(path, seen.now_s)
            self._hashes.doubt(path)
        return bool(seen.hidden or unproven)

    def _wait_s(self, written: set[str]) -> float:
        """Return the time until the path may be published."""
        record = self._share.publisher.record  # a write of unknown outcome may have changed it
        step = self._settling.seen(
            self._tree.kind,
            written,
            time.monotonic(),
            has_files=self._tree.has_files,
            is_served=record.content == self._share.settled
            and self._share.versions.serves(record.content),
        )
        if step.wait_s == 0 and (why := self._half_written(written)):
            step = self._settling.held(why, time.monotonic())
        self._share.warn(step.warning)
        if step == (math.inf, ""):
            self._share.recover()
        return step.wait_s

    def _half_written(self, written: set[str]) -> str:
        """Return why a changed file must not be published yet, if one must not."""
        published = self._hashes.scanned.manifest
        for path in sorted(self._hashes.changed):
            if (source := self._tree.file(path)) is not None and (
                why := self._share.in_use.why_waits(
                    path, source, lambda: published, seems_open=path in written
                )
            ):
                return why
        return ""

    def _publish(self) -> float:
        tree, hashes = self._tree, self._hashes
        if not tree.must_list_all and (missed := tree.unreported()) and self.finder.follow(missed):
            return 0.0
        if hashes.changed:
            try:
                part = hashes.update(tree.entries, trusts_inodes=self._share.events.sees_all)
            except P2PError:
                if not (self.finder.follow(hashes.changed) or self.finder.follow(at_all=True)):
                    raise
                return 0.0  # it was edited meanwhile
            self._share.versions.compare_with(hashes.scanned, self._share.cancel.is_set)
            self._share.in_use.were_read(part.files)
            self._share.warn_of_mistakes(part, self._tree.found)
            if self.finder.follow():
                return 0.0
        content = self._serve(self._share.publisher.record.content)
        self._share.recorder.locate()
        self._share.publisher.publish(content)
        self._settling.done(has_files=tree.has_files)
        self._share.settled = content.id
        self._share.events.forget_writes()
        self._share.recover()
        return math.inf

    def _serve(self, after: bytes | None) -> ChangingFiles:
        return self._share.versions.serve(
            self._hashes.scanned, self._share.top, self._tree.found.rules, after
        )
