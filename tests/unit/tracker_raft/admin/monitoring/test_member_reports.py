"""What trackers report to each other with their pings."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import pytest

from tracker_raft.admin.monitoring.members import MemberReport, MemberReports
from tracker_raft.errors import BadRequest


@dataclass
class Clock:
    now_s: float = 1000.0

    def __call__(self) -> float:
        return self.now_s


@dataclass
class Pair:
    """Two trackers whose clocks differ."""

    clocks: tuple[Clock, Clock] = field(default_factory=lambda: (Clock(), Clock(5.0)))

    def __post_init__(self) -> None:
        self.both = tuple(
            MemberReports(lambda clock=clock: MemberReport(applied=round(clock.now_s)), clock)
            for clock in self.clocks
        )

    def ping(self, sender: int, took_s: float) -> None:
        message = self.both[sender].ping("other")
        self.passes(took_s)
        self.both[1 - sender].received("other", {"type": "ping", **message})

    def passes(self, seconds: float) -> None:
        for clock in self.clocks:
            clock.now_s += seconds


def test_the_round_trip_does_not_count_the_time_between_pings() -> None:
    """Broken: a link seems to take as long as the trackers wait between two pings."""
    pair = Pair()
    pair.ping(0, 0.010)
    pair.passes(0.7)
    assert pair.both[0].round_trip_s("other") is None
    pair.ping(1, 0.030)
    assert pair.both[0].round_trip_s("other") == pytest.approx(0.040, abs=1e-4)


def test_a_report_ages_until_the_next_one() -> None:
    """Broken: the state of a dead tracker is shown as if it were the present one."""
    pair = Pair()
    assert pair.both[1].of("other") is None
    pair.ping(0, 0.0)
    pair.passes(3.0)
    assert pair.both[1].of("other") == MemberReport(applied=1000)
    assert pair.both[1].silent_s("other") == pytest.approx(3.0)
    pair.both[1].keep(set())
    assert pair.both[1].of("other") is None


def test_what_is_committed_after_a_report_is_no_lag() -> None:
    """Broken: under load a healthy tracker is shown thousands of entries behind."""
    commit = 90
    reports = MemberReports(MemberReport, Clock(), lambda: commit)
    assert reports.lag("other") is None
    reports.received("other", {"report": {"applied": 88}})
    commit = 5000
    assert reports.lag("other") == 2


@pytest.mark.parametrize(
    "report",
    [
        None,
        [],
        {"role": 1},
        {"role": "x" * 1000},
        {"applied": -1},
        {"applied": True},
        {"http": "\n"},
        {"http": "n1"},
        {"http": "a;sandbox;b:80"},
        {"http": "a,b:80"},
        {"http": "a/b:80"},
    ],
)
def test_a_malformed_report_is_refused(report: Any) -> None:
    """Broken: another tracker decides what the page shows, or how large it is."""
    with pytest.raises(BadRequest):
        MemberReports(MemberReport, Clock()).received("other", {"report": report})


def test_old_and_new_releases_understand_each_other() -> None:
    """Broken: during an upgrade trackers do not see each other on the page."""
    reports = MemberReports(MemberReport, Clock())
    reports.received("old", {"type": "ping"})
    assert reports.of("old") is None
    reports.received("new", {"report": {"applied": 3, "unknown": object()}, "echo": "later"})
    assert reports.of("new") == MemberReport(applied=3)


@pytest.mark.parametrize("http", ["", "127.0.0.1:7080", "tracker_1.example:80", "[fe80::1%eth0]:1"])
def test_addresses_of_http_ports(http: str) -> None:
    """Broken: a healthy tracker is shown without its state, because of its address."""
    reports = MemberReports(MemberReport, Clock())
    reports.received("other", {"report": {"http": http}})
    assert reports.of("other") == MemberReport(http=http)
