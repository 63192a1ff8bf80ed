"""The effort that all downloads of one peer may spend together. Pure; the clock is passed in.

A late answer may come from a dead peer or from a busy fleet. More dials help against the first, and
make the second worse. So a peer measures how slow things are, as TCP does for its retransmissions.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_budget.py``):

* **patience follows the delays**: a peer is overdue only after :data:`DELAYS` times the longest
  recent delay. That is the time of a handshake, or the lateness of this process's own timers.
* **an accepted connection gets longer**: its machine is alive, and its peer is probably busy.
* **slowness lowers the effort**: the longer the patience, the fewer handshakes run at a time.
* **slow is not dead**: time-outs grow with the patience, because a new connection costs more than
  waiting.
* **delays fade**: a delay counts half after :data:`HALF_LIFE_S`.
* **repeats share a rate**: however many downloads lack peers, they ask the trackers again only
  :data:`REPEATS_PER_S` times a second.
"""

from __future__ import annotations

CONNECT_S = 0.25
"""The least time that an address gets to accept a connection."""
ANSWER_S = 1.0
"""The least time that a peer gets to answer on an accepted connection."""
PATIENCE_MAX_S = 10.0
DELAYS = 4
GRACE_PATIENCES = 3
HALF_LIFE_S = 10.0
HANDSHAKES_MIN, HANDSHAKES_MAX = 2, 8
DIALS_BURST, DIALS_PER_S = 256, 32.0
REPEATS_BURST, REPEATS_PER_S = 16, 4.0


class TokenBucket:
    """Allows ``burst`` events at once, and then ``per_s`` in each second."""

    def __init__(self, burst: int, per_s: float) -> None:
        self._burst, self._per_s = burst, per_s
        self._left, self._at_s = float(burst), 0.0

    def take(self, now_s: float) -> bool:
        """Return whether one more event is allowed now, and if so count it."""
        self._refill(now_s)
        if self._left < 1.0:
            return False
        self._left -= 1.0
        return True

    def reserve(self, now_s: float, wait_max_s: float) -> float:
        """Count one more event, and return how long it must wait, at most ``wait_max_s``."""
        self._refill(now_s)
        wait_s = max(1.0 - self._left, 0.0) / self._per_s
        if wait_s > wait_max_s:
            return wait_max_s  # not counted, or the debt would grow without end
        self._left -= 1.0
        return wait_s

    def _refill(self, now_s: float) -> None:
        self._left = min(self._left + max(now_s - self._at_s, 0.0) * self._per_s, self._burst)
        self._at_s = max(now_s, self._at_s)


class Budget:
    """The limits of one peer on dials, handshakes and repeated requests to the trackers."""

    def __init__(self) -> None:
        self.dials = TokenBucket(DIALS_BURST, DIALS_PER_S)
        self.repeats = TokenBucket(REPEATS_BURST, REPEATS_PER_S)
        self._longest = (0.0, 0.0)
        """The longest recent delay, and when it ended. It is one value, so it needs no lock."""

    def delayed(self, seconds: float, now_s: float) -> None:
        """Record that a handshake took ``seconds``, or that a timer was that late."""
        if seconds > self.delay_s(now_s):
            self._longest = min(seconds, PATIENCE_MAX_S / DELAYS), now_s

    def patience_s(self, now_s: float, *, is_accepted: bool = True) -> float:
        """Return how long a dialled peer may be silent before others are tried."""
        return max(ANSWER_S if is_accepted else CONNECT_S, DELAYS * self.delay_s(now_s))

    def grace_s(self, now_s: float) -> float:
        """Return the time to add to the limits after which a connection is closed."""
        return GRACE_PATIENCES * (self.patience_s(now_s) - ANSWER_S)

    def handshakes_max(self, now_s: float) -> int:
        """Return how many dials may run at a time, apart from overdue ones."""
        return max(round(HANDSHAKES_MAX * ANSWER_S / self.patience_s(now_s)), HANDSHAKES_MIN)

    def delay_s(self, now_s: float) -> float:
        """Return the longest recent delay, as far as it has not faded."""
        seconds, at_s = self._longest
        return float(seconds * 0.5 ** (max(now_s - at_s, 0.0) / HALF_LIFE_S))
