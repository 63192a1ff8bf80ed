"""Appends, sends, commits and applies log entries. Every write passes here on each tracker.

PySyncObj does this in its tick, among much else. A write needs only the log to advance, several
times on each tracker. So this module appends, commits and applies without a tick, and calls the
library to send. The result is that of a tick (``tests/property/test_log_motion.py``).

This module uses the library's private names. So does :mod:`tracker_raft.raft.engine.engine`, whose
class inherits from the one here.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from pysyncobj import FAIL_REASON

from tracker_raft.raft.engine.patched_pysyncobj import SyncObj, syncobj
from tracker_raft.raft.log.journal import LogEntry, SegmentJournal

APPLY_BYTES_MAX: Final = 64 * 1024
"""The bytes of commands after which one step stops applying entries."""
APPLY_S: Final = 0.005
"""The time after which one step begins no further entry. The leader has bounded the work of each
(:mod:`tracker_raft.protocol.costs`), and where a step ends changes no state."""
ENTRY_BYTES_LEAST: Final = 64
"""The bytes that each entry counts toward :data:`APPLY_BYTES_MAX` beyond its command, however short
that is."""
COMMIT_TOLD_S: Final = 0.001
"""The longest that the leader waits for an append to carry a new commit index to its followers. A
separate message for each commit would cost everyone as much as the entry."""
LEADS: Final = 2
"""PySyncObj's number for the leader state."""


class Replication(SyncObj):  # type: ignore[misc]  # the library is untyped
    """The part of the Raft engine that appends, sends, commits and applies entries without a full
    tick of PySyncObj."""

    _log: SegmentJournal
    _last_index_seen: int
    _SyncObj__raftLastApplied: int

    if TYPE_CHECKING:
        raftCommitIndex: int
        raftLastApplied: int
        raftCurrentTerm: int
        leadership: tuple[object, ...]
        """This node's role, leader and term as one tuple, which shows any change that concerns
        elections."""
    else:  # attrgetter is fast, and each write reads these dozens of times
        raftCommitIndex = property(attrgetter("_SyncObj__raftCommitIndex"))
        raftLastApplied = property(attrgetter("_SyncObj__raftLastApplied"))
        raftCurrentTerm = property(attrgetter("_SyncObj__raftCurrentTerm"))
        leadership = property(
            attrgetter("_SyncObj__raftState", "_SyncObj__raftLeader", "_SyncObj__raftCurrentTerm")
        )

    # -- what there is to do -----------------------------------------------------------------------

    @property
    def may_tick(self) -> bool:
        """Whether a tick is allowed. A node that is alone would commit at once, so it waits until
        its journal is durable."""
        return bool(self._SyncObj__otherNodes) or self._log.durable == self._log.position

    @property
    def applies_more(self) -> bool:
        """Whether committed entries are left for the next step to apply."""
        return bool(self._SyncObj__raftLastApplied < self._SyncObj__raftCommitIndex)

    def _agreed(self) -> int:
        """Return the commit index that follows from the acknowledgements, or on a follower the
        present one.

        Only an entry of the leader's own term moves it (Raft paper, 5.4.2). Without that check
        :attr:`advances` would stay true, and the loop spin, while a follower catches up on older
        terms.
        """
        committed: int = self._SyncObj__raftCommitIndex
        last = self._log.last_index
        if self._SyncObj__raftState != LEADS or last <= committed:
            return committed
        match = [last, *map(self._SyncObj__raftMatchIndex.get, self._SyncObj__otherNodes)]
        match.sort(reverse=True)
        agreed: int = match[len(match) // 2]
        if agreed <= committed or self._log.term_at(agreed) != self._SyncObj__raftCurrentTerm:
            return committed
        return agreed

    @property
    def advances(self) -> bool:
        """Whether the next step would commit or apply something."""
        committed: int = self._SyncObj__raftCommitIndex
        return self._SyncObj__raftLastApplied < committed or self._agreed() > committed

    @property
    def has_more(self) -> bool:
        """Whether the last step left new entries to send or committed ones to apply. It has already
        committed all that it could."""
        new: bool = self._log.last_index != self._last_index_seen
        return new or self._SyncObj__raftLastApplied < self._SyncObj__raftCommitIndex

    # -- what is asked -----------------------------------------------------------------------------

    def append(self, command: bytes, callback: Callable[[Any, int], None]) -> int:
        """Append a command as the leader, and return its index. The next step sends it.

        A configuration is in force when this returns. The library would instead queue the command
        until the end of a tick, and send it in the next one. ``callback`` gets what the host
        returned, or the reason of a failure. It may never be called if another node becomes leader.
        """
        if self._SyncObj__raftState != LEADS:
            raise RuntimeError("an entry proposed by a node that does not lead")
        index, term = self._log.last_index + 1, self._SyncObj__raftCurrentTerm
        self._SyncObj__commandsWaitingCommit[index].append((term, callback))
        self._log.add(command, index, term)
        return index

    def send_now(self) -> None:
        """Make a leader send its appends in the next step, without waiting for the next
        heartbeat."""
        self._SyncObj__newAppendEntriesTime: float = 0.0

    def send_what_is_new(self, now_s: float) -> None:
        """Schedule the leader's next append before a tick: at once for new entries, and soon for a
        new commit index."""
        self._schedule_append(self._agreed(), now_s)

    def _schedule_append(self, agreed: int, now_s: float) -> None:
        last = self._log.last_index
        if last != self._last_index_seen:
            self._SyncObj__newAppendEntriesTime = 0.0
            self._last_index_seen = last
        elif agreed > self._SyncObj__raftCommitIndex:
            due_s = self._SyncObj__newAppendEntriesTime
            self._SyncObj__newAppendEntriesTime = min(due_s, now_s + COMMIT_TOLD_S)

    def move_log(self, now_s: float) -> None:
        """Commit the entries that a majority has, apply committed ones, and send the appends that
        are due. Elections, and the check that a majority still answers, are left to PySyncObj's
        tick."""
        if leads := self._SyncObj__raftState == LEADS:
            agreed = self._agreed()
            self._schedule_append(agreed, now_s)
            self._SyncObj__raftCommitIndex = self._SyncObj__leaderCommitIndex = agreed
        else:
            self._last_index_seen = self._log.last_index
        if self._SyncObj__raftLastApplied < self._SyncObj__raftCommitIndex:
            self._SyncObj__applyLogEntries()
        if leads and now_s > self._SyncObj__newAppendEntriesTime:
            self._SyncObj__sendAppendEntries()

    # -- what the library asks of the journal, a dozen times for each append -----------------------

    def _SyncObj__getCurrentLogIndex(self) -> int:
        return self._log.last_index

    def _SyncObj__getPrevLogIndexTerm(self, following: int) -> tuple[int, int] | tuple[None, None]:
        term = self._log.term_at(following - 1)
        return (None, None) if term is None else (following - 1, term)

    def _SyncObj__getEntries(
        self, first: int | None, count: int | None = None, bytes_max: int | None = None
    ) -> list[LogEntry]:
        """Return the entries from index ``first`` on: ``count`` of them at most, and none behind
        the one that reaches ``bytes_max``."""
        entries = self._log.entries
        if first is None or (start := first - self._log.first_index) < 0:
            return []
        stop = len(entries) if count is None else min(start + count, len(entries))
        if bytes_max is not None and stop > start + 1:
            for place in range(start, stop):
                bytes_max -= len(entries[place][0])
                if bytes_max <= 0:
                    return entries[start : place + 1]
        return entries[start:stop]

    # -- what a tick asks as well ------------------------------------------------------------------

    def _SyncObj__applyLogEntries(self) -> bool:
        """Apply a slice of the committed entries, not all of them in one step.

        A node that restarts has a whole log to apply. Meanwhile it votes, acknowledges and answers
        pings, which need none of that. Blocked for seconds it would be taken for dead.
        """
        if self._SyncObj__raftLastApplied >= self._SyncObj__raftCommitIndex:
            return False
        waiting, entries = self._SyncObj__commandsWaitingCommit, self._slice()
        until_s = syncobj.monotonicTime() + APPLY_S if len(entries) > 1 else None
        for command, index, term in entries:
            callbacks = waiting.pop(index, ())
            result = self._SyncObj__doApplyCommand(command)
            for asked_in, callback in callbacks:
                if asked_in == term:
                    callback(result, FAIL_REASON.SUCCESS)
                else:
                    callback(None, FAIL_REASON.DISCARDED)
            self._SyncObj__raftLastApplied = index
            if until_s is not None and syncobj.monotonicTime() >= until_s:
                break
        return False

    def _slice(self) -> list[tuple[bytes, int, int]]:
        """Return the committed entries that one step may apply: the next one, and more up to
        :data:`APPLY_BYTES_MAX`."""
        log = self._log
        start = self._SyncObj__raftLastApplied + 1 - log.first_index
        stop = self._SyncObj__raftCommitIndex + 1 - log.first_index
        if stop == start + 1:
            return log.entries[start:stop]
        end, size = start, 0
        while end < stop and size < APPLY_BYTES_MAX:
            size += len(log.entries[end][0]) + ENTRY_BYTES_LEAST
            end += 1
        return log.entries[start:end]
