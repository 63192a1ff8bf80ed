"""Finds the changes of a watched path, and decides when to list all of it.

It looks at what the system reports. For what that misses, it also checks some files in turn and
lists everything now and then. So a lost report costs time and nothing else.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from peer.sharing.settling import (
    IF_INDEPENDENT,
    Changes,
    Settling,
)
from peer.sharing.tree import Tree
from peer.sharing.watched_share import WatchedShare
from peer.transfer.announce.file_monitor import FILES_MAX, IDLE_FILES_PER_S
from tracker_raft.errors import P2PError
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import real_time as time

_log = always_heard(logging.getLogger(__name__))

AFTER_EVENT: Final = 0.25, 10
"""The pause between a report and the look, in seconds. If that must list everything, it is also at
least this multiple of the time that a listing takes."""
UNNOTIFIED: Final = 1.0, 50
"""The same between two listings of an idle path whose changes the system may miss."""
NOTIFIED: Final = 10.0, 1000
"""The same for any other path."""


class Seen(NamedTuple):
    """What one look has found."""

    changes: Changes
    hidden: list[str]
    """The files whose stamps hide a change."""
    closed: set[str]
    """The other files that their writers have closed."""
    changed_s: float
    """When the changes were made, as far as that is known."""
    now_s: float


class ChangeFinder:
    """Keeps ``tree`` and the served versions of ``share`` up to date. ``note`` gets the result of
    each look, and returns whether that leaves a file in doubt."""

    def __init__(self, share: WatchedShare, tree: Tree, note: Callable[[Seen], bool]) -> None:
        self._share, self.tree, self._note = share, tree, note
        self.listing_s = self._listed_s = 0.0
        """How long a listing of everything takes, and when the last one has ended."""
        self.sampled: list[str] = []
        """The changed files that the checks in turn have found."""
        self._failed_look_s = 0.0
        """How long the last look took that ended with an error of the path."""
        self._has_told_of_watches = False

    def sample(self, interval_s: float, until_s: float) -> None:
        """Check the next files at the rate of the file monitor, until the next look is due."""
        most = min(round(IDLE_FILES_PER_S * max(interval_s, 1.0)), FILES_MAX)
        until_s = min(until_s, time.monotonic() + max(interval_s, 1.0))
        self.sampled += self.tree.sample(
            most if self._share.events.sees_all else FILES_MAX, lambda: time.monotonic() >= until_s
        )

    def look(self, also: Iterable[str] = ()) -> None:
        """Follow the reported and the sampled changes, or list everything if that is due."""
        sampled, self.sampled = self.sampled, []
        is_due = time.monotonic() >= self._listed_s + self._pause_s(NOTIFIED)
        self.follow([*sampled, *also], at_all=is_due)

    def follow(self, also: Iterable[str] = (), *, at_all: bool = False) -> bool:
        """Bring the listing and the versions up to date, and return whether the path has changed or
        cannot be shared."""
        share, tree = self._share, self.tree
        doubts, began_s = share.versions.take_doubts(), time.monotonic()
        at_all |= tree.must_list_all
        changes = tree.look([*also, *doubts], at_all=at_all)
        now_s = time.monotonic()
        if at_all:  # one stall, as of a sleeping laptop, must not slow the next looks much
            self.listing_s = min(now_s - began_s, 2 * self.listing_s + 0.1)
            self._listed_s = now_s
        hidden = [path for path, is_hidden in doubts.items() if is_hidden]
        share.in_use.changed(changes)
        closed = {*tree.take_closed(), *share.in_use.take_closed()} - {*changes}
        changed_s = share.events.heard_s if tree.was_all_reported else now_s
        is_in_doubt = self._note(Seen(changes, hidden, closed, changed_s, now_s))
        share.name_protected(tree.found)
        share.versions.see({*changes, *doubts}, tree.file, now_s)
        share.versions.announce()
        if share.events.was_refused and not self._has_told_of_watches:
            self._has_told_of_watches = True
            _log.warning(
                "this user has too few inotify watches left for %s, so the share uses none, and "
                "notices edits later. To avoid that, raise fs.inotify.max_user_watches with sysctl",
                share.top,
            )
        return bool(changes or is_in_doubt or tree.error)

    def retry_s(self, error: P2PError, look_s: float, settling: Settling) -> float:
        """Return the time until the next try, after a look of ``look_s`` has met ``error``.

        A try mostly reads only what has failed. The cheaper of two looks tells its cost, because
        one of them may have dropped or listed a whole tree.
        """
        try_s, self._failed_look_s = min(look_s, self._failed_look_s), look_s
        warning = settling.unreadable(str(error), time.monotonic())
        if warning and "" not in self.tree.errors:
            warning += f". {IF_INDEPENDENT}"
        self._share.warn(warning)
        return max(UNNOTIFIED[0], UNNOTIFIED[1] * try_s if warning else 0.0)

    @property
    def next_listing_s(self) -> float:
        """When everything must be listed again, if nothing is reported until then."""
        rule = NOTIFIED if self._share.events.sees_all else UNNOTIFIED
        return self._listed_s + self._pause_s(rule)

    @property
    def listing_pause_s(self) -> float:
        """The least pause between two looks that list everything."""
        return self._pause_s(AFTER_EVENT)

    @property
    def report_pause_s(self) -> float:
        """The pause between a report and the look."""
        return self.listing_pause_s if self.tree.must_list_all else AFTER_EVENT[0]

    def _pause_s(self, rule: tuple[float, int]) -> float:
        return max(rule[0], rule[1] * self.listing_s)
