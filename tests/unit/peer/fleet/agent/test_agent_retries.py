"""When an agent tries a failed content again, and what it tells the trackers. Pure."""

from peer.fleet.agent.plan import failure_after
from peer.fleet.agent.reports import has_grown, to_report, with_zone
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX, join_labels
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX

ONE = bytes(32)


def test_the_report_shows_that_another_attempt_was_made():
    report = failure_after(failure_after(None, "x" * 500, 0.0), "x" * 500, 1.0).report(ONE)
    assert report.message.endswith(" (attempt 2)")
    assert len(report.message) <= MESSAGE_BYTES_MAX
    assert (has_grown(1000, 1010), has_grown(1000, 1100)) == (False, True)


def test_what_somebody_waits_for_is_in_the_first_report():
    held = {number.to_bytes(32) for number in range(1, 1000)}
    added, lost = to_report({ONE}, held, {max(held)})
    assert (added[0], len(added), lost) == (max(held), CONTENTS_MAX, [ONE])


def test_the_zone_of_the_peer_is_a_label_unless_there_is_one():
    assert join_labels(with_zone({}, "rack=7,b")) == "zone=rack-7-b"
    assert with_zone({"zone": "a"}, "b") == {"zone": "a"}
    assert with_zone({}, "") == {}
