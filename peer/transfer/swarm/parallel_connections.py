"""Decides how many connections a download holds to one peer. Pure; the clock is passed in.

Clouds cap each TCP flow far below the link, and one thread decrypts less than a fast link carries.
Neither limit can be asked for, so a download tries more connections and measures.

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_widening.py``):

* **grow while the rate grows**: the connections double after each measurement, up to the limit.
* **a step must pay**: one that brings less than :data:`GAIN_MIN` of the proportional gain is taken
  back. The next try comes after :data:`RETRY_S`, then after twice as long each time.
* **new connections settle first**: a measurement begins when all of them deliver. A step is taken
  back if they do not within :data:`SETTLE_S`.
* **not for little**: no step is tried near the end, nor with a peer so slow that more connections
  would look stalled.
* **a refusal takes a step back**: the peer has no place or no slot for more.
* **the limit holds at once**: it falls when more peers appear.
"""

from __future__ import annotations

from tracker_raft.support.backoff import backoff_s

CONNECTIONS_PER_CORE = 6
CONNECTIONS_MAX = 32
"""The most connections that a download with few peers grows to. Each holds a piece of up to 4
MiB."""
PEER_CONNECTIONS_MAX = 16
"""The most connections to one peer, which has 20 upload slots by default."""
MEASURE_S = 0.3
MEASURE_PIECES = 4
"""The fewest pieces per connection that a rate measurement covers, since bytes count piece by
piece."""
GAIN_MIN = 0.25
SETTLE_S = 3.0
RETRY_S, RETRY_MAX_S = 5.0, 60.0
LEFT_S_MIN = 1.5
"""The least remaining download time at which more connections are tried. A download that ends
sooner gains less than the handshakes and the measurement cost."""
CONNECTION_BYTES_S_MIN = 256 * 1024


def connections_max(cores: int, peers: int) -> int:
    """Return the most connections to each peer, for a download with ``peers`` peers on ``cores``
    cores."""
    total = min(cores * CONNECTIONS_PER_CORE, CONNECTIONS_MAX)
    return min(total // max(peers, 1), PEER_CONNECTIONS_MAX)


class ParallelConnections:
    """Finds the best number of connections to one peer, never below ``least``, by trying more and
    measuring."""

    def __init__(self, least: int, piece_bytes: int) -> None:
        self.wanted = self._least = least
        self._piece_bytes = piece_bytes
        self._begun: tuple[float, int] | None = None
        """The time and the count of received bytes at which the current rate measurement began."""
        self._before: tuple[int, float] | None = None
        """The number of connections and their rate before the increase that is being tried."""
        self._stepped_s = self._retry_at_s = 0.0
        self._failures = 0

    def update(self, now_s: float, *, received: int, delivering: int, left: int, most: int) -> int:
        """Return the number of connections to hold now.

        ``received`` is the bytes from the peer so far, and ``delivering`` is the number of its
        connections that have brought a piece. ``left`` is the bytes that the download lacks, and
        ``most`` is the limit on connections.
        """
        if self.wanted > (most := max(most, self._least)):
            self.wanted, self._before, self._begun = most, None, None
        if delivering != self.wanted:
            self._begun = None
            if self._before is not None and now_s - self._stepped_s >= SETTLE_S:
                self.step_back(now_s)
        elif self._begun is None:
            self._begun = now_s, received
        else:
            took_s, size = now_s - self._begun[0], received - self._begun[1]
            if took_s >= MEASURE_S and size >= MEASURE_PIECES * self.wanted * self._piece_bytes:
                self._begun = now_s, received
                self._measured(now_s, size / took_s, left, most)
        return self.wanted

    def step_back(self, now_s: float) -> None:
        """Undo the last increase in connections, and try no other for a while."""
        if self._before is None and now_s < self._stepped_s + MEASURE_S:
            return  # the connections of one step are refused together
        self.wanted = max(
            self.wanted // 2 if self._before is None else self._before[0], self._least
        )
        self._before = self._begun = None
        self._stepped_s = now_s
        self._retry_at_s = now_s + backoff_s(self._failures, RETRY_S, RETRY_MAX_S)
        self._failures += 1

    def _measured(self, now_s: float, bytes_s: float, left: int, most: int) -> None:
        if self._before is not None:
            count, before_bytes_s = self._before
            if bytes_s < before_bytes_s * (1 + GAIN_MIN * (self.wanted / count - 1)):
                self.step_back(now_s)
                return
            self._before, self._failures = None, 0
        is_worth = left >= bytes_s * LEFT_S_MIN and bytes_s >= self.wanted * CONNECTION_BYTES_S_MIN
        if is_worth and self.wanted < most and now_s >= self._retry_at_s:
            self._before, self._begun, self._stepped_s = (self.wanted, bytes_s), None, now_s
            self.wanted = min(self.wanted * 2, most)

    def __repr__(self) -> str:
        return f"<Widening {self.wanted} connections, before {self._before}>"
