"""Counts what the fetches of one peer did, for its metrics."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, fields
from typing import Final, Protocol

from tracker_raft.errors import P2PError

COMPLETE, ALREADY_THERE, FAILED = "complete", "already_there", "failed"
FETCH_OUTCOMES: Final = (COMPLETE, ALREADY_THERE, "no_source", "cancelled", FAILED)
"""The outcomes by which the metrics count fetches. ``no_source`` and ``cancelled`` are codes of
errors. Other errors count as ``failed``."""
REPEATED: Final = "being_fetched"
"""The error code of a download that met another fetch of the same destination, and so begins
again."""


@dataclass(frozen=True, slots=True)
class DownloadCounts:
    """The metrics of one download, or their sum over several."""

    same_zone_bytes: int = 0
    """The bytes received from peers of the same zone. Like ``other_bytes``, it includes bytes that
    failed verification."""
    other_bytes: int = 0
    wrong_pieces: int = 0
    banned: int = 0
    """The number of peers that were banned for sending wrong bytes or breaking the protocol."""
    resumed_bytes: int = 0
    """The bytes that were already on disk from an earlier fetch."""
    stalled_s: float = 0.0
    """Time without a byte from any peer, beyond the first second of each silence."""

    @property
    def received_bytes(self) -> int:
        return self.same_zone_bytes + self.other_bytes

    def __add__(self, other: DownloadCounts) -> DownloadCounts:
        return DownloadCounts(
            *(getattr(self, o.name) + getattr(other, o.name) for o in fields(self))
        )


class CountedDownload(Protocol):
    """A download that reports its metrics. Any thread may ask for them."""

    def counts(self) -> DownloadCounts: ...


class LabelledCounts:
    """Counts by a label that callers may choose, so the labels beyond a bound share one count."""

    LABELS_MAX: Final = 64

    def __init__(self) -> None:
        self._lock, self._counts = threading.Lock(), Counter[str]()

    def add(self, label: str, count: int = 1) -> None:
        with self._lock:
            has_room = label in self._counts or len(self._counts) < self.LABELS_MAX
            self._counts[label if has_room else "other"] += count

    def read(self) -> dict[str, int]:
        with self._lock:
            return dict(self._counts)


class FetchCounters:
    """The metrics of all fetches since the peer started. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running: set[CountedDownload] = set()
        self._ended = DownloadCounts()
        self._outcomes: Counter[str] = Counter()
        self._started = 0
        self.mirrored, self.refusals = LabelledCounts(), LabelledCounts()
        """The mirrors' bytes by source, and their refusals by reason."""

    @contextmanager
    def fetching(self, download: CountedDownload) -> Iterator[None]:
        """Count ``download``, which runs inside the ``with``."""
        outcome = FAILED
        with self._lock:
            self._running.add(download)
            self._started += 1
        try:
            yield
            outcome = COMPLETE
        except P2PError as error:
            outcome = error.code if error.code in (*FETCH_OUTCOMES, REPEATED) else FAILED
            raise
        finally:
            counts = download.counts()
            with self._lock:
                self._running.discard(download)
                self._ended += counts
                self._outcomes[outcome] += 1

    def found(self, *, already_there: bool) -> None:
        """Count a finished fetch if its content was ``already_there``. No download has run then, so
        :meth:`fetching` has not counted it."""
        with self._lock:
            self._started += already_there
            self._outcomes[ALREADY_THERE] += already_there

    @property
    def started(self) -> int:
        with self._lock:
            return self._started - self._outcomes[REPEATED]

    @property
    def outcomes(self) -> dict[str, int]:
        """Fetches that have ended, by :data:`FETCH_OUTCOMES`."""
        with self._lock:
            return {outcome: self._outcomes[outcome] for outcome in FETCH_OUTCOMES}

    def total(self) -> DownloadCounts:
        """Return the sum of the metrics of all downloads, including the running ones."""
        with self._lock:
            # The lock is held: a download that ends now would be counted twice, or not at all.
            return sum((one.counts() for one in self._running), self._ended)
