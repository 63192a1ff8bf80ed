"""Decides when a download takes pieces from peers of other zones. Pure; the clock is passed in.

Peers of the own zone are *near*, and all others are *far*. A download's *rank* counts the near
peers on which it can rely (:mod:`peer.transfer.swarm.zone_order`). The download of rank 0 is its
zone's *importer*. Times are multiples of the host's patience (:mod:`peer.transfer.swarm.budget`).

Rules, each tested under its name (``tests/unit/peer/transfer/swarm/test_crossing.py``):

* **the importer brings what the zone lacks**, and takes the rest from near peers.
* **the importer begins with few senders**, and adds one for each piece and each patience. On a thin
  link, many at once would all deliver late, and the zone would take that for silence.
* **the others stay in the zone**: they do not even dial far peers.
* **silence**: if the zone sends nothing, a download dials far peers. It crosses once they have had
  something for it for half as long again. A higher rank waits longer, so one host crosses.
* **pauses are learned**: a zone whose pieces come in bursts may be silent for longer.
* **a slow zone**: a download tries far peers if the zone needs long for what those have. Each rank
  waits twice as long as the one before it. A trial has one request at a time and few bytes.
* **trials become rare**: after one in vain the pause grows, unless the zone becomes much slower.
* **crossing must pay**: it goes on while far peers are :data:`FASTER` times as fast as the zone.
* **crossing has a term**: then the zone gets another chance. Each term is longer than the last.
* **a reader comes first**: once a reader has waited while other pieces came, its pieces may cross.
"""

from __future__ import annotations

import math
from enum import Enum, auto
from typing import Final, NamedTuple

FASTER: Final = 3.0
FIRST_SENDERS: Final = 2
SLOW: Final = 2.0
"""A zone is measured for this many patiences. It is slow if it needs longer for the rest."""
TRIAL_PART: Final = 1 / 400
"""A trial requests this part of the missing bytes, or one run."""
TERM: Final = 4.0
GROWTH: Final = 4
"""Each term, and each pause between trials in vain, is this many times as long as the last."""
MUCH_SLOWER: Final = 10
PAUSE_HALF_LIFE_S: Final = 30.0
READER_PIECES: Final = 16
"""A reader is passed over if this many other pieces arrive. An importer has fewer under way."""


class Mode(Enum):
    HOME = auto()
    LOOKING = auto()
    """The zone is late, and far peers are dialled."""
    CROSSING = auto()


class Situation(NamedTuple):
    """What a download observes in one pass."""

    rank: int
    patience_s: float
    near_bytes: int
    """The bytes that near peers have sent so far, including parts of pieces."""
    left_bytes: int
    """The missing bytes for which the download relies on its zone."""
    offered_bytes: int = 0
    """The most of those bytes that one connected far peer has."""
    awaited: int | None = None
    """The first missing piece for which a reader waits."""


class CrossZonePolicy:
    """The decisions of one download. ``wait_max_s`` is the longest silence that it bears before it
    dials far peers."""

    def __init__(self, wait_max_s: float = math.inf) -> None:
        self.rank, self.mode = 0, Mode.HOME
        self.serves_reader = False
        """Whether pieces for which a reader waits may cross."""
        self._wait_max_s, self._patience_s = wait_max_s, 1.0
        self._near_bytes = self._near_pieces = self._far_pieces = 0
        self._began_s = math.inf
        self._heard_s: float | None = None
        self._pause_s = 0.0
        """The longest recent pause between bytes from the zone."""
        self._since: tuple[float, int] | None = None
        """The start of the present measurement, and the bytes from the zone until then."""
        self._zone_bytes_s = 0.0
        """The zone's rate when it was found late."""
        self._offered_since_s: float | None = None
        self._measurements, self._trials_apart, self._term = 0, 1, TERM
        self._trial_bytes = self._asked_bytes = self._far_bytes = 0
        self._has_asked = self._pays = False
        self._seen_s = 0.0
        self._awaited: tuple[int | None, float, int] = None, 0.0, 0

    @property
    def wants_far(self) -> bool:
        """Whether the download needs connections to far peers."""
        return not self.rank or self.mode is not Mode.HOME or self.serves_reader

    @property
    def imports(self) -> bool:
        """Whether the download takes from far peers as fast as it can."""
        return not self.rank or self._pays

    def senders_max(self, now_s: float) -> float:
        """Return how many far peers may have the importer's requests at a time."""
        self._began_s = min(self._began_s, now_s)
        return FIRST_SENDERS + self._far_pieces + (now_s - self._began_s) // self._patience_s

    def takes(self, offered_bytes: int, *, far_requests: int) -> bool:
        """Return whether a far peer may get a request although the download could wait for its
        zone. That peer has ``offered_bytes`` of what is missing."""
        if self.mode is not Mode.CROSSING or not self._is_worth(offered_bytes):
            return False
        has_bytes = not self._far_bytes or self._asked_bytes < self._trial_bytes
        return self._pays or (has_bytes and not far_requests)

    def asked(self, size: int, now_s: float) -> None:
        """Record a request that :meth:`takes` has allowed. Its peer may answer without a piece."""
        if not self._far_bytes:
            self._asked_bytes = 0
        if not self._has_asked:
            self._has_asked = True
            self._since = now_s, self._near_bytes
        self._asked_bytes += size

    def delivered(self, size: int, pieces: int, now_s: float, *, is_far: bool) -> None:
        self._far_pieces += pieces * is_far
        if not is_far:
            self._near_pieces += pieces
        elif self.mode is Mode.CROSSING and self._asked_bytes:
            self._far_bytes += size
            self._pays = self._is_faster(now_s)

    def rested(self, now_s: float) -> None:
        """Record that the download did not wait for its zone, such as while it hashed files."""
        passed_s, self._seen_s = now_s - self._seen_s, now_s
        if self.mode is Mode.LOOKING and not self._zone_bytes_s:
            self.mode, self._since = Mode.HOME, None
        if self._since is not None:
            self._since = min(self._since[0] + passed_s, now_s), self._since[1]
        self._heard_s = now_s

    def update(self, seen: Situation, now_s: float) -> None:
        """Take in the observations of one pass."""
        self.rank, self._patience_s = seen.rank, seen.patience_s
        has_heard, self._near_bytes = seen.near_bytes > self._near_bytes, seen.near_bytes
        if self._heard_s is None or not seen.left_bytes:
            self.rested(now_s)
        self._seen_s = now_s
        if has_heard:
            self._note_pause(now_s)
        self._watch_reader(seen.awaited, now_s)
        if self.mode is Mode.HOME:
            self._at_home(seen, now_s, has_heard=has_heard)
        elif self.mode is Mode.LOOKING:
            self._look(seen, now_s, has_heard=has_heard)
        else:
            self._cross(now_s)

    @property
    def _wait_s(self) -> float:
        """The silence after which the download dials far peers."""
        usual_s = max(self._patience_s, 2 * self._pause_s)
        return min(usual_s * (1 + math.log2(max(self.rank, 1))), self._wait_max_s)

    def _silent_s(self, now_s: float) -> float:
        return 0.0 if self._heard_s is None else now_s - self._heard_s

    def _note_pause(self, now_s: float) -> None:
        silent_s = self._silent_s(now_s)
        self._pause_s *= 0.5 ** (silent_s / PAUSE_HALF_LIFE_S)
        if self.mode is not Mode.CROSSING or not self._pays:
            self._pause_s = max(self._pause_s, min(silent_s, self._wait_max_s))
        self._heard_s = now_s

    def _at_home(self, seen: Situation, now_s: float, *, has_heard: bool) -> None:
        if self._silent_s(now_s) >= self._wait_s:
            self._begin_looking(0.0, now_s)
        elif self._since is None:
            self._since = (now_s, self._near_bytes) if has_heard else None
        elif now_s - self._since[0] >= SLOW * self._patience_s:
            bytes_s = (self._near_bytes - self._since[1]) / (now_s - self._since[0])
            self._since = now_s, self._near_bytes
            self._measurements += 1
            if MUCH_SLOWER * bytes_s < self._zone_bytes_s:
                self._trials_apart = 1
            is_due = self._measurements >= 2 ** max(self.rank - 1, 0) * self._trials_apart
            is_slow = 0 < bytes_s * SLOW * self._patience_s < seen.left_bytes
            if is_due and is_slow:
                self._begin_looking(bytes_s, now_s)

    def _begin_looking(self, zone_bytes_s: float, now_s: float) -> None:
        self.mode, self._zone_bytes_s = Mode.LOOKING, zone_bytes_s
        self._since, self._offered_since_s = (now_s, self._near_bytes), None

    def _look(self, seen: Situation, now_s: float, *, has_heard: bool) -> None:
        assert self._since is not None
        is_silent = not self._zone_bytes_s
        if is_silent and has_heard:
            self._go_home(now_s)
        elif not self._is_worth(seen.offered_bytes):
            self._offered_since_s = None
            if not is_silent and now_s - self._since[0] >= SLOW * self._patience_s:
                self._go_home(now_s, in_vain=True)
        elif self._offered_since_s is None and is_silent:
            self._offered_since_s = now_s
        elif self._offered_since_s is None or now_s - self._offered_since_s >= self._wait_s / 2:
            self.mode, self._since = Mode.CROSSING, (now_s, self._near_bytes)
            self._trial_bytes = int(TRIAL_PART * seen.left_bytes)

    def _cross(self, now_s: float) -> None:
        assert self._since is not None
        age = (now_s - self._since[0]) / self._patience_s
        self._pays = self._is_faster(now_s)
        is_spent = self._far_bytes and self._asked_bytes >= self._trial_bytes
        is_waiting = not self._zone_bytes_s and self._near_bytes == self._since[1]
        if not (self._pays or is_waiting) and (is_spent or age >= 1):
            self._go_home(now_s, in_vain=True)
        elif age >= self._term:
            self._term *= GROWTH
            self._go_home(now_s)

    def _is_faster(self, now_s: float) -> bool:
        assert self._since is not None
        began_s, before = self._since
        near_bytes = max(self._zone_bytes_s * (now_s - began_s), self._near_bytes - before)
        return self._far_bytes > FASTER * near_bytes

    def _is_worth(self, offered_bytes: int) -> bool:
        return offered_bytes > self._zone_bytes_s * SLOW * self._patience_s

    def _go_home(self, now_s: float, *, in_vain: bool = False) -> None:
        self.mode, self._since, self._heard_s = Mode.HOME, None, now_s
        self._measurements = self._asked_bytes = self._far_bytes = 0
        self._has_asked = self._pays = False
        self._trials_apart = GROWTH * self._trials_apart if in_vain else 1

    def _watch_reader(self, awaited: int | None, now_s: float) -> None:
        piece, since_s, pieces_before = self._awaited
        if awaited != piece:
            self._awaited = awaited, now_s, self._near_pieces
        elif awaited is not None and now_s - since_s >= self._wait_s:
            self.serves_reader |= self._near_pieces - pieces_before >= READER_PIECES

    def __repr__(self) -> str:
        return f"<Crossing rank {self.rank}, {self.mode.name.lower()}>"
