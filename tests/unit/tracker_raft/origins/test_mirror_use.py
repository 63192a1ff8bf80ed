"""A tracker adds up the latest counts of the agents that still report."""

from tracker_raft.origins.mirror_counts import MirrorUse
from tracker_raft.origins.protocol.mirror_use import REPORTED_S, ReportMirror


def test_a_report_replaces_the_last_one_and_expires():
    now_s = 0
    use = MirrorUse(lambda: now_s)
    use.note(ReportMirror("a", (("peers", 5),)))
    use.note(ReportMirror("b", (("peers", 1),), (("quota", 2),)))
    now_s = 1
    use.note(ReportMirror("a", (("peers", 7),)))
    assert use.shown() == {"agents": 2, "bytes": {"peers": 8}, "refusals": {"quota": 2}}
    now_s = REPORTED_S
    assert use.shown() == {"agents": 1, "bytes": {"peers": 7}, "refusals": {}}
