"""What an operator sees of a cluster: why there was an election, who lags, what the log says."""

from __future__ import annotations

from typing import Any

from tracker_raft.cli import status
from tracker_raft.cluster.state import NodePlace
from tracker_raft.cluster.status import NodeReport, changes_of, election_of, lags
from tracker_raft.config import Address
from tracker_raft.protocol import log_view
from tracker_raft.protocol.entries import pack_entry, pack_operation

# -- elections -------------------------------------------------------------------------------------


# -- who lags --------------------------------------------------------------------------------------


def report(node: str, **said: Any) -> NodeReport:
    place = NodePlace(node, Address("127.0.0.1", 1), Address("127.0.0.1", 2))
    return NodeReport(place, 7, said=said or None)


def test_lag_is_counted_from_the_leader() -> None:
    """Broken: a node that falls behind is not seen before it is needed."""
    following = {"leader": "n1", "term": 3}
    leader = report(
        "n1",
        **following,
        role="leader",
        commit=100,
        applied=100,
        behind={"n2": 0, "n3": 60},
        election={"term": 3, "leader": "n1", "reason": "alone", "ago_ms": 5},
    )
    behind = report("n2", **following, role="follower", applied=93)
    silent = report("n3")
    assert lags([leader, behind, silent]) == {"n1": 0, "n2": 7, "n3": 60}
    election = election_of([leader, behind, silent])
    assert election is not None and election["reason"] == "alone"
    assert lags([behind, silent]) == {"n2": None, "n3": None}
    assert election_of([behind, silent]) is None


# -- the log ---------------------------------------------------------------------------------------


def entry(index: int, *bodies: dict[str, Any]) -> log_view.LogEntry:
    packed = [pack_operation(4, n, n, body) for n, body in enumerate(bodies, start=1)]
    return b"\x00" + pack_entry(1500, packed), index, 2


def test_the_end_of_a_log_in_words() -> None:
    """Broken: the log shows other operations than it holds, or calls committed what is not."""
    log = [(b"\x01", 1, 1), entry(2, {"op": "leave", "peer": "p"}), entry(3), (b"\x00?", 4, 3)]
    told = log_view.tail(log, 100, commit=2)
    assert told["first"] == 1
    assert told["entries"][:3] == [
        {"index": 1, "term": 1, "committed": True, "note": "a leader's first entry"},
        {
            "index": 2,
            "term": 2,
            "committed": True,
            "time_ms": 1500,
            "operations": [{"session": 4, "seq": 1, "op": "leave", "peer": "p"}],
        },
        {"index": 3, "term": 2, "committed": False, "time_ms": 1500, "operations": []},
    ]
    assert "note" in told["entries"][3]
    assert log_view.tail([], 5, commit=0) == {"entries": [], "first": 0}


def test_only_so_much_of_a_log_is_told() -> None:
    """Broken: looking at a log does not fit a frame, or leaves out the newest entry."""
    log = [entry(n, *({"op": "leave", "peer": f"{n}"},) * 10) for n in range(1, 50)]
    assert [row["index"] for row in log_view.tail(log, 25, 49)["entries"]] == [47, 48, 49]
    large = [entry(n, {"op": "renew", "peers": ["p" * 100] * 3000}) for n in range(1, 9)]
    told = [row["index"] for row in log_view.tail(large, 25, 49)["entries"]]
    assert told == [8]


# -- how often the leader changed ------------------------------------------------------------------


def test_leader_changes_are_those_of_the_node_that_saw_most() -> None:
    """Broken: the status of a flapping cluster says nothing, because its leader just restarted."""
    fresh = {"total": 1, "recent": 1, "flapping": False, "reasons": {"gone": 1}}
    seen = {"total": 7, "recent": 4, "flapping": True, "reasons": {"silent": 5, "gone": 2}}
    reports = [report("n1", leader_changes=fresh), report("n2", leader_changes=seen), report("n3")]
    assert changes_of(reports) == {"node": "n2", **seen}
    assert changes_of([report("n1", role="leader")]) is None
    assert status._changes(changes_of(reports)) == (
        "leader changes: 7 since n2 started (5 silent, 2 gone), 4 in the last 15 minutes; "
        "leadership is unstable: machines or disks are slow"
    )


def test_who_waits_longer_says_why() -> None:
    """Broken: a slow failover cannot be explained afterwards."""
    usual = {"election_timeout_ms": 250, "election_timeout_set_ms": 250, "late_ms": 0, "sync_ms": 2}
    slow = {**usual, "election_timeout_ms": 910, "late_ms": 60}
    assert status._timeouts([report("n1")]) == ""
    assert status._timeouts([report("n1", **usual), report("n2", **slow)]) == (
        "election time-out: 250 ms; n2 waits 910 ms (its event loop lags by 60 ms, its disk syncs "
        "in 2 ms)"
    )
