"""What fetches did, while they run and afterwards."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from peer.files.partials.partial import BeingFetched
from peer.support.counters import DownloadCounts, FetchCounters
from peer.transfer.download.errors import Cancelled, NoSource
from tracker_raft.errors import LocalError


@dataclass(eq=False)
class Running:
    """A download that has received so many bytes."""

    now: DownloadCounts = field(default_factory=lambda: DownloadCounts(other_bytes=10))

    def counts(self) -> DownloadCounts:
        return self.now


def test_a_fetch_counts_while_it_runs_and_once() -> None:
    """Broken: bytes appear hours later when a long fetch ends, or twice."""
    counters, download = FetchCounters(), Running()
    with counters.fetching(download):
        assert counters.total().received_bytes == 10
        assert (counters.started, sum(counters.outcomes.values())) == (1, 0)
        download.now = DownloadCounts(same_zone_bytes=5, other_bytes=20, stalled_s=1.5)
        assert counters.total().received_bytes == 25
    assert counters.total() == DownloadCounts(same_zone_bytes=5, other_bytes=20, stalled_s=1.5)
    assert counters.outcomes["complete"] == 1


@pytest.mark.parametrize(
    ("error", "outcome"),
    [
        (NoSource("nobody"), "no_source"),
        (Cancelled("by the caller"), "cancelled"),
        (LocalError("the disk"), "failed"),
        (KeyboardInterrupt(), "failed"),
    ],
)
def test_why_it_ended(error: BaseException, outcome: str) -> None:
    """Broken: "nobody has it" and "this machine failed" look the same to an operator."""
    counters = FetchCounters()
    with pytest.raises(type(error)), counters.fetching(Running()):
        raise error
    assert {name for name, count in counters.outcomes.items() if count} == {outcome}


def test_a_fetch_that_waits_for_another_one_is_one_fetch() -> None:
    """Broken: two programs that want the same file seem to have failed fetches."""
    counters = FetchCounters()
    with pytest.raises(BeingFetched), counters.fetching(Running()):
        raise BeingFetched("another process")
    assert (counters.started, sum(counters.outcomes.values())) == (0, 0)
    counters.found(already_there=False)
    counters.found(already_there=True)
    assert (counters.started, counters.outcomes["already_there"]) == (1, 1)
