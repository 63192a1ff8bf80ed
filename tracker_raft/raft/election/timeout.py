"""How long a leader may be silent: the setting, or more while loop, leader or disk are slow. Pure.

Evidence
--------
* *Lateness*, measured in quarter seconds. Each counts with its worst case: how late this node's
  loop was, how late the leader's append came, or (on the leader) how late a majority answered. The
  median of the last nine quarters is taken. So a single pause, however long, does not count as a
  busy machine, and a busy one shows within a second. The time-out is a multiple of the median: on
  two processors with twenty busy processes the worst case of ten minutes was about twelve times the
  median.
* *Syncs*, measured in the same way. An election needs four of them one after another. So a node
  with a slow disk does not begin one after a short silence, and a candidate waits for the syncs:
  for the last one and a current one on its own disk, and for as much on the voter's.

A raised time-out falls by half every :data:`HALF_LIFE_S` once its reason is gone. Safety does not
depend on these times.
"""

from __future__ import annotations

from collections import deque

HEARTBEATS = 4
"""The number of heartbeats in one election time-out. Three of them may be late."""
SLOT_S = 0.25
SLOTS = 9
"""The number of recent quarter seconds with an observed delay, of which the median is taken."""
NEGLIGIBLE_S = 0.004
LATE_FACTOR = 14.0
"""The time-out is at least a heartbeat period and this many times the median lateness."""
REPLY_FACTOR = 4.0
"""Answers may take this many times the median lateness longer than the setting."""
TIMEOUTS_MAX = 16.0
"""Lateness raises a time-out to at most this many times its setting."""
SYNC_FACTOR = 2.0
"""The shortest election time-out, as a multiple of the typical time of a disk sync."""
SYNCS_OF_A_VOTE = 4.0
"""The number of disk syncs that a vote may wait for: one at the candidate and one at the voter,
each behind a sync that is already running."""
SYNC_MAX_S = 1.0
"""The longest disk sync that the time-outs allow for. A single longer one is a fault
(:mod:`~tracker_raft.raft.election.hanging_disk`)."""
VOTE_SYNC_MAX_S = 30.0
"""The longest disk sync that an election allows for, if the last two were that slow."""
HALF_LIFE_S = 10.0
LAST_SYNC_S = 5.0
"""How long the duration of the last disk sync serves as the estimate of the next one."""


class Typical:
    """Estimates a typical delay as the median of the recent worst cases. The estimate rises within
    a second or two, and fades with time."""

    def __init__(self) -> None:
        self._worst: deque[float] = deque(maxlen=SLOTS)
        self._slot = -1
        self._held_s = 0.0
        self._held_at_s = 0.0

    def observe(self, seconds: float, now_s: float) -> bool:
        """Record a delay of ``seconds``. Return whether a new quarter second began, after which
        :meth:`value_s` may differ."""
        slot = int(now_s / SLOT_S)
        if slot == self._slot:
            self._worst[-1] = max(self._worst[-1], seconds)
            return False
        self._slot = slot
        if len(self._worst) == SLOTS:
            median_s = sorted(self._worst)[SLOTS // 2]
            if median_s > self.value_s(now_s):
                self._held_s, self._held_at_s = median_s, now_s
        self._worst.append(seconds)
        return True

    def value_s(self, now_s: float) -> float:
        if not self._held_s:
            return 0.0
        faded_s: float = self._held_s * 0.5 ** ((now_s - self._held_at_s) / HALF_LIFE_S)
        if faded_s < NEGLIGIBLE_S:
            self._held_s = 0.0
        return faded_s


class ElectionTimeout:
    """One node's election time-out, which grows with the delays that the node observes. Times are
    in seconds of one monotonic clock."""

    def __init__(self, timeout_s: float) -> None:
        self.setting_s = timeout_s
        self.heartbeat_s = timeout_s / HEARTBEATS
        """The interval between two heartbeats of an idle leader."""
        self.late_s = 0.0
        """How late the current step began."""
        self._late = Typical()
        self._syncs = Typical()
        self._last_sync_s = 0.0
        self._last_sync_at_s = 0.0
        self._last_two_s = 0.0, 0.0
        self._sync_begun_s: float | None = None
        self._timeout_s = timeout_s
        self._stale_s = 0.0
        """When the cached time-out must be computed again. It is cached because each append asks
        for it."""

    def observe(self, late_s: float, now_s: float) -> None:
        """Record that a step, an append or an answer came ``late_s`` after it was due, even if
        within the time-out."""
        if self._late.observe(late_s if late_s > NEGLIGIBLE_S else 0.0, now_s):
            self._stale_s = 0.0

    def sync_begun(self, now_s: float) -> None:
        """Record that the journal writer's thread begins a disk sync."""
        self._sync_begun_s = now_s

    def sync_ended(self, now_s: float) -> None:
        if self._sync_begun_s is not None:
            self._last_two_s = self._last_two_s[1], now_s - self._sync_begun_s
            self._last_sync_s = min(now_s - self._sync_begun_s, SYNC_MAX_S)
            self._last_sync_at_s, self._sync_begun_s = now_s, None
            self._syncs.observe(self._last_sync_s, now_s)

    def lateness_s(self, now_s: float) -> float:
        """Return how late steps, appends and answers typically are at the moment."""
        return self._late.value_s(now_s)

    def sync_s(self, now_s: float) -> float:
        """Return how long a disk sync may take now, judging by recent syncs and a running one."""
        under_way_s = 0.0 if self._sync_begun_s is None else now_s - self._sync_begun_s
        last_s = self._last_sync_s if now_s < self._last_sync_at_s + LAST_SYNC_S else 0.0
        return min(max(under_way_s, last_s, self._syncs.value_s(now_s)), SYNC_MAX_S)

    def usual_sync_s(self, now_s: float) -> float:
        """Return how long a disk sync usually takes. A single slow one does not count."""
        return max(self._syncs.value_s(now_s), self._very_slow_s())

    def _very_slow_s(self) -> float:
        slow_s = min(*self._last_two_s, VOTE_SYNC_MAX_S)
        return slow_s if slow_s > SYNC_MAX_S else 0.0

    def timeout_s(self, now_s: float) -> float:
        """Return how long a leader, or a majority of its followers, may be silent."""
        if now_s >= self._stale_s:
            late_s = self.heartbeat_s + LATE_FACTOR * self._late.value_s(now_s)
            late_s = min(late_s, TIMEOUTS_MAX * self.setting_s)
            syncs_s = SYNC_FACTOR * self._syncs.value_s(now_s)
            self._timeout_s = max(self.setting_s, late_s, syncs_s)
            self._stale_s = now_s + SLOT_S
        return self._timeout_s

    def reply_s(self, now_s: float) -> float:
        """Return how long other nodes may take to answer now, not counting their disks."""
        return self.setting_s + REPLY_FACTOR * self._late.value_s(now_s)

    def vote_s(self, now_s: float) -> float:
        """Return how long disk syncs may delay the answer to a vote request that is sent now."""
        return SYNCS_OF_A_VOTE * max(self.sync_s(now_s), self._very_slow_s())
