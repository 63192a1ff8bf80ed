"""What happened between two views of a cluster."""

from __future__ import annotations

from copy import replace

from tracker_raft.admin.monitoring.events import KEPT, ClusterEvents, ClusterView

CALM = ClusterView(3, "n1", ("n2", "n3"), ("n1", "n2", "n3"), "")


def kinds(events: ClusterEvents) -> list[tuple[str, str]]:
    return [(one.kind, one.node) for one in events.kept]


def test_a_failover_is_told_from_its_newest_event_on() -> None:
    """Broken: an operator does not see what happened at night, or in which order."""
    events = ClusterEvents(CALM)
    assert not events.look(CALM, 1)
    events.look(replace(CALM, leader=None, linked=("n2",)), 2)
    events.look(ClusterView(4, "n2", ("n2", "n3"), CALM.members, "leader n1 is gone"), 3)
    assert kinds(events) == [
        ("leader_elected", "n2"),
        ("linked", "n3"),
        ("leader_lost", "n1"),
        ("link_lost", "n3"),
    ]
    newest = events.kept[0]
    assert (newest.number, newest.time_ms) == (4, 3)
    assert newest.text == "n2 became leader in term 4, because leader n1 is gone"


def test_members_come_and_go() -> None:
    """Broken: nobody sees that a tracker was removed."""
    events = ClusterEvents(CALM)
    events.look(replace(CALM, members=("n1", "n2", "n4")), 1)
    assert kinds(events) == [("member_removed", "n3"), ("member_added", "n4")]


def test_old_events_are_forgotten() -> None:
    """Broken: a flapping link fills the memory of a tracker."""
    events = ClusterEvents(CALM)
    for turn in range(KEPT):
        events.look(replace(CALM, linked=("n2", "n3")[: 1 + turn % 2]), turn)
        events.look(replace(CALM, linked=()), turn)
    assert len(events.kept) == KEPT
