"""What a cluster leaves on disk, which ports it takes, and what follows from what nodes say."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from tracker_raft.cluster.launch import Launch, as_before
from tracker_raft.cluster.process import Processes, log_tail
from tracker_raft.cluster.state import Layout, NodePlace, ProcessMark
from tracker_raft.cluster.status import (
    NodeReport,
    degraded,
    events,
    judged,
    leader_of,
    to_json,
    with_all_members,
)
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Damaged, LocalError
from tracker_raft.support.system.own_files import read_own, require_own_directory


def place(number: int) -> NodePlace:
    base = 7000 + 10 * number
    return NodePlace(f"n{number}", Address("127.0.0.1", base), Address("127.0.0.1", base + 1))


# -- the description ------------------------------------------------------------------------------


def test_a_description_comes_back_as_it_was_saved(tmp_path: Path) -> None:
    """Broken: a cluster comes back under other addresses than its clients know."""
    layout = Layout("p2p-1", "2020-01-01T00:00:00+00:00", (place(1), place(2), place(3)))
    layout.save(tmp_path)
    assert Layout.load(tmp_path) == layout
    assert layout.endpoints == ["127.0.0.1:7010", "127.0.0.1:7020", "127.0.0.1:7030"]
    assert [path.name for path in tmp_path.iterdir()] == ["cluster.json"]


def test_no_description_is_no_cluster(tmp_path: Path) -> None:
    """Broken: an empty or missing directory is an error where it only means: none yet."""
    assert Layout.load(tmp_path) is None
    assert Layout.load(tmp_path / "missing") is None
    (tmp_path / "file").touch()
    assert Layout.load(tmp_path / "file") is None


@pytest.mark.parametrize(
    "change",
    [
        {"format": 2},
        {"nodes": []},
        {"nodes": 3},
        {"nodes": [{"id": "n1"}]},
        {"nodes": [{"id": "../n1", "endpoint": "127.0.0.1:1", "raft": "127.0.0.1:2"}]},
        {"nodes": [{"id": "n1", "endpoint": "nowhere", "raft": "127.0.0.1:2"}]},
    ],
)
def test_a_description_that_makes_no_sense_is_damage(
    tmp_path: Path, change: dict[str, Any]
) -> None:
    """Broken: a damaged file becomes a cluster with other nodes, or files outside its directory."""
    Layout("c", "", (place(1),)).save(tmp_path)
    path = tmp_path / "cluster.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | change))
    with pytest.raises(Damaged, match=r"cluster\.json"):
        Layout.load(tmp_path)


@pytest.mark.parametrize("text", ["", "{", "[]", "\x00"])
def test_a_description_that_is_torn_is_damage(tmp_path: Path, text: str) -> None:
    """Broken: a torn file is taken for no cluster, and ``up`` makes a new one over the data."""
    (tmp_path / "cluster.json").write_text(text)
    with pytest.raises(Damaged, match=r"cluster\.json"):
        Layout.load(tmp_path)


# -- which process --------------------------------------------------------------------------------


def test_a_mark_finds_its_process_and_no_other(tmp_path: Path) -> None:
    """Broken: a signal meant for a tracker hits whoever has its number today."""
    mark = ProcessMark.of(os.getpid())
    assert mark is not None
    mark.save(tmp_path / "n1.pid")
    assert ProcessMark.load(tmp_path / "n1.pid") == mark
    found = mark.process()
    assert found is not None and found.pid == os.getpid()
    assert ProcessMark(mark.pid, mark.born + "1").process() is None


@pytest.mark.parametrize(
    "text", ["", "17", "{}", '{"pid": 1, "born": "x"}', '{"pid": -5, "born": "x"}', '{"pid": 9}']
)
def test_a_mark_that_is_none_signals_nobody(tmp_path: Path, text: str) -> None:
    """Broken: a torn file sends SIGKILL to process 1, or to a whole group of processes."""
    (tmp_path / "n1.pid").write_text(text)
    assert ProcessMark.load(tmp_path / "n1.pid") is None
    assert Processes(tmp_path, tied=False).find("n1") is None


def test_the_end_of_a_log_is_bounded(tmp_path: Path) -> None:
    """Broken: showing a log of gigabytes reads all of it."""
    path = tmp_path / "n1.log"
    assert log_tail(path, 5) == []
    path.write_bytes(b"".join(b"line %d\n" % i for i in range(1000)) + b"\xff last")
    assert log_tail(path, 2) == ["line 999", "\ufffd last"]
    assert log_tail(path, 0) == []
    assert sum(map(len, log_tail(path, 1000, bytes_max=100))) <= 100


# -- ports ----------------------------------------------------------------------------------------


# -- what nodes say -------------------------------------------------------------------------------


def report(
    number: int,
    role: str | None = None,
    leader: str | None = None,
    term: int = 1,
    pid: int | None = 100,
    paused: bool = False,
) -> NodeReport:
    said = None if role is None else {"role": role, "leader": leader, "term": term}
    return NodeReport(place(number), pid, paused, said)


DEAD = [report(1, pid=None), report(2, pid=None), report(3, pid=None)]
HEALTHY = [report(1, "leader", "n1"), report(2, "follower", "n1"), report(3, "follower", "n1")]


def test_the_leader_is_who_a_majority_follows() -> None:
    """Broken: ``kill leader`` hits a node that only believes it leads."""
    assert leader_of(HEALTHY) == "n1"
    assert leader_of(DEAD) is None
    stale = report(1, "leader", "n1", term=1)
    new = [report(2, "leader", "n2", term=2), report(3, "follower", "n2", term=2)]
    assert leader_of([stale, *new]) == "n2"
    alone = {"role": "leader", "leader": "n1", "term": 1, "behind": {"n2": 0, "n3": 9}}
    assert leader_of([NodeReport(place(1), 100, said=alone)]) is None, "two more were not asked"
    assert leader_of([stale, report(2, pid=None), report(3, pid=None)]) is None
    assert leader_of([report(1, pid=None), *HEALTHY[1:]]) is None, "both still follow the dead one"
    assert leader_of([stale, report(2, "follower", "n1", term=2), report(3, "candidate")]) is None


def test_members_that_do_not_vote_do_not_count() -> None:
    """Broken: one node that was added and never came, beside one that is down, and the command
    line knows no leader: ``status`` fails, and ``restart`` waits in vain for the one that is
    back."""
    rows = [{"node": f"n{number}", "votes": number <= 3} for number in range(1, 6)]
    said = {
        "role": "leader",
        "leader": "n1",
        "term": 1,
        "members": rows,
        "behind": dict.fromkeys("abcd", 0),
    }
    leading = NodeReport(place(1), 100, said=said)
    learners = [report(number, "follower", "n1", term=1) for number in (4, 5)]
    assert leader_of([leading, report(2, "follower", "n1", term=1), report(3, pid=None)]) == "n1"
    assert leader_of([leading, report(2, pid=None), *learners]) is None


def test_status_says_null_for_what_only_a_silent_node_knows() -> None:
    """Broken: a script reads a dead node's role as if it had one."""
    value = to_json([*HEALTHY[:2], report(3, pid=None)])
    assert value["leader"] == "n1"
    assert value["nodes"][2] == {
        "id": "n3",
        "role": None,
        "pid": None,
        "endpoint": "127.0.0.1:7030",
        "raft": "127.0.0.1:7031",
        "term": None,
        "commit": None,
        "applied": None,
        "state_hash": None,
        "snapshot": None,
        "log_entries": None,
        "log_bytes": None,
        "leader_silent_ms": None,
        "http": None,
        "election_timeout_ms": None,
        "leader_changes": None,
        "disk_full": None,
        "disk_hangs_ms": None,
        "lacks_descriptors": None,
        "open_files_max": None,
        "clients_max": None,
        "identity": None,
        "certificate_ends": None,
        "certificate_key": None,
        "authorities": None,
        "refused": None,
        "cluster_version": None,
        "software": None,
        "alive": False,
        "paused": False,
        "reachable": False,
        "lag": None,
    }


def test_a_state_hash_is_shown_as_hex() -> None:
    """Broken: ``status --json`` fails on bytes, or differs between trackers by its type."""
    said = {"role": "leader", "state_hash": b"\xab\xcd"}
    assert NodeReport(place(1), 1, False, said).to_json()["state_hash"] == "abcd"


@pytest.mark.parametrize(
    ("before", "after", "kinds"),
    [
        (HEALTHY, HEALTHY, []),
        (DEAD, HEALTHY, ["node_back"] * 3 + ["leader_elected"]),
        (HEALTHY, DEAD, ["node_lost"] * 3 + ["leader_lost"]),
        (HEALTHY, [report(1, pid=None), *HEALTHY[1:]], ["node_lost", "leader_lost"]),
        (
            HEALTHY,
            [report(1, pid=None), report(2, "leader", "n2", 2), report(3, "follower", "n2", 2)],
            ["node_lost", "leader_elected"],
        ),
        (HEALTHY, [*HEALTHY[:2], report(3, paused=True)], ["node_paused"]),
        (HEALTHY, [*HEALTHY[:2], report(3)], ["node_silent"]),
        ([*HEALTHY[:2], report(3, paused=True)], HEALTHY, ["node_back"]),
        ([*HEALTHY[:2], report(3, paused=True)], [*HEALTHY[:2], report(3)], []),
        ([*HEALTHY[:2], report(3, pid=None)], [*HEALTHY[:2], report(3)], []),
        ([*HEALTHY[:2], report(3, pid=101)], HEALTHY, ["node_lost", "node_back"]),
    ],
)
def test_events_tell_what_happened_between_two_looks(
    before: list[NodeReport], after: list[NodeReport], kinds: list[str]
) -> None:
    """Broken: ``up`` in the foreground keeps silent about a loss, or tells what did not happen."""
    assert [event.kind for event in events(before, after)] == kinds


# -- what others may have put there ----------------------------------------------------------------


@pytest.mark.parametrize("name", ["cluster.json", "n1.pid", "n1.log"])
def test_a_link_in_a_data_directory_is_not_followed(tmp_path: Path, name: str) -> None:
    """Broken: another user has a file of this user appended to, or believed."""
    elsewhere = tmp_path / "elsewhere"
    elsewhere.write_text('{"pid": 2, "born": "x"}')
    (tmp_path / name).symlink_to(elsewhere)
    processes = Processes(tmp_path, tied=False)
    if name == "n1.log":
        with pytest.raises(LocalError, match="n1 could not be started"):
            processes.spawn("n1", ["true"])
    elif name == "n1.pid":
        assert ProcessMark.load(tmp_path / name) is None
    else:
        with pytest.raises(LocalError, match="is a symbolic link"):
            Layout.load(tmp_path)
    assert elsewhere.read_text() == '{"pid": 2, "born": "x"}'


def test_a_directory_that_others_may_write_is_not_believed(tmp_path: Path) -> None:
    """Broken: whoever may write there says which process is signalled."""
    tmp_path.chmod(0o777)
    with pytest.raises(LocalError, match=r"other users may write into .* \(mode 0777\)"):
        require_own_directory(tmp_path)
    for mode in (0o755, 0o1777):  # sticky: as the root of a tmpfs
        tmp_path.chmod(mode)
        require_own_directory(tmp_path)
    require_own_directory(tmp_path / "nowhere")


def test_the_directory_and_the_file_of_another_user_are_not_believed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: root does what a file of somebody else says."""
    (tmp_path / "file").write_text("{}")
    mine = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: mine + 1)
    with pytest.raises(LocalError, match=f"data directory {tmp_path} belongs to user "):
        require_own_directory(tmp_path)
    with pytest.raises(LocalError, match="it was not used"):
        read_own(tmp_path / "file")


def test_who_does_not_do_its_part_is_named() -> None:
    """Broken: a cluster that survives no further failure looks as well as any other."""

    def place(number: int) -> NodePlace:
        return NodePlace(
            f"n{number}", Address("10.0.0.1", number), Address("10.0.0.1", 100 + number)
        )

    def said(number: int, **more: object) -> NodeReport:
        status = {"role": "follower", "term": 2, "leader": "n1", **more}
        return NodeReport(place(number), 10 + number, said=status)

    members = [
        {"node": one.node, "endpoint": str(one.endpoint), "raft": str(one.raft)}
        for one in map(place, range(1, 6))
    ]
    members.append({"node": "n6", "endpoint": "", "raft": "10.0.0.1:106"})
    leads = said(1, role="leader", members=members, refused={"n3": "has lost its memory"})
    reports = judged(
        with_all_members(
            [leads, said(2, disk_full=True), said(3), said(5)], {place(4).endpoint: "refused"}
        )
    )
    assert [report.node for report in reports] == ["n1", "n2", "n3", "n4", "n5", "n6"]
    assert reports[-1].to_json()["endpoint"] is None
    assert [report.role for report in reports][:3] == ["leader", "follower", "refused"]
    assert degraded(reports) == {
        "n2": "has a full disk: it accepts no writes and cannot lead",
        "n3": "is refused: has lost its memory",
        "n4": "is down (refused)",
        "n6": "is down (it has not connected from 10.0.0.1:106)",
    }
    assert degraded([leads, said(5)]) == {}
    cut_off = [leads, said(2, links=["n1"]), said(3, links=["n2"], leader=None), said(4)]
    assert [*degraded(cut_off)] == ["n3"]
    # Without a majority there is no leader, and the missing members matter most.
    left = [
        said(1, leader=None, applied=3, members=members[:1]),
        said(2, leader=None, applied=9, members=members),
    ]
    assert [*degraded(with_all_members(left, {}))] == ["n3", "n4", "n5", "n6"]


# -- how nodes are started -------------------------------------------------------------------------


def test_the_election_time_out_is_remembered_for_who_starts_a_node_again(tmp_path: Path) -> None:
    """Broken: a node restarted by another command waits for leaders as if nothing had been set."""
    Launch(election_timeout_s=1.5).remember(tmp_path)
    assert as_before(tmp_path).election_timeout_ms == 1500
    Launch().remember(tmp_path)
    assert as_before(tmp_path).election_timeout_s is None
    for nonsense in ("1", True, None, 7, [], 1e9):
        (tmp_path / "launch.json").write_text(json.dumps({"election_timeout_ms": nonsense}))
        assert as_before(tmp_path).election_timeout_s is None
    with pytest.raises(BadRequest, match="expected 50 to 60000 ms"):
        Launch(election_timeout_s=0.01)
