"""The table of ``status`` at the widths that people have."""

from __future__ import annotations

import json
from copy import replace
from datetime import UTC, datetime
from pathlib import Path

import pytest
from click.testing import CliRunner

from tracker_raft.cli import status
from tracker_raft.cli.status import SPARE, certificates, print_nodes, starts_again
from tracker_raft.client.calls.membership import _lag_text
from tracker_raft.cluster.state import NodePlace
from tracker_raft.cluster.status import NodeReport
from tracker_raft.config import Address
from tracker_raft.errors import NoLeader
from tracker_raft.protocol.fields import LAG_MAX
from tracker_raft.raft.startup.bootstrap import ERA_BITS, next_era

ALL = ("node", "role", "pid", "address", "raft", "term", "commit", "applied", "lag", "hash")


def reports() -> list[NodeReport]:
    said = {
        "role": "follower",
        "term": 12,
        "commit": 123456,
        "applied": 123456,
        "state_hash": "a1" * 8,
    }
    places = [
        NodePlace(f"n{number}", Address("10.20.30.141", 7000), Address("10.20.30.141", 7001))
        for number in (1, 2, 3)
    ]
    return [
        NodeReport(places[0], 4001, False, {**said, "role": "leader"}),
        NodeReport(places[1], 4002, False, said),
        NodeReport(places[2], None, False, None),
    ]


@pytest.mark.parametrize("width", [40, 80, 120])
def test_each_node_has_a_whole_row(
    width: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Broken: on a narrow terminal nobody sees who leads and where, but "lea…" and "10.…"."""
    monkeypatch.setenv("COLUMNS", str(width))
    print_nodes(reports(), ALL)
    heads, *rows = capsys.readouterr().out.splitlines()
    left_out = [column for column in ALL if column not in heads.split()]
    assert left_out == sorted(left_out, key=ALL.index)
    assert set(left_out) == set([one for one in SPARE if one in ALL][: len(left_out)])
    if left_out:
        assert rows.pop() == f"left out on this narrow terminal: {', '.join(left_out)}"
    assert [row.split()[:2] for row in rows] == [
        ["n1", "leader"],
        ["n2", "follower"],
        ["n3", "down"],
    ]
    assert all("10.20.30.141:7000" in row and len(row) <= width for row in rows)
    assert (width == 120) is not bool(left_out)


def test_a_pipe_gets_all_columns(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Broken: what a script reads depends on a terminal that is not there."""
    monkeypatch.delenv("COLUMNS", raising=False)
    monkeypatch.setattr("os.get_terminal_size", _no_terminal)
    print_nodes(reports(), ALL)
    assert capsys.readouterr().out.splitlines()[0].split() == list(ALL)


def test_the_page_is_named_where_this_machine_reaches_it() -> None:
    """Broken: 'status --data-dir' names no page, one on another machine's loopback, or plain HTTP
    for a port that refuses it."""

    def at(*ports: str) -> list[NodeReport]:
        said = ({"http": port, "certificate_ends": "2030-01-01"} for port in ports)
        return [
            NodeReport(one.place, None, False, more)
            for one, more in zip(reports(), said, strict=False)
        ]

    local = at("127.0.0.1:7080", "127.0.0.1:7081")
    assert status.live_page(local, is_here=False) == ""
    assert status.live_page(local, is_here=False, own="n2") == "live page: http://127.0.0.1:7081"
    remote = status.live_page(at("n1:7080"), is_here=False)
    assert remote.startswith("live page: https://n1:7080; 'p2p-cluster page'")


def _no_terminal(descriptor: int) -> None:
    raise OSError("not a terminal")


def test_an_election_under_way_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: ``status`` right after a leadership transfer says that nobody leads, and fails."""

    def round_of(leader: str | None) -> list[NodeReport]:
        said = {"term": 3, "leader": leader, "cluster_version": 3}
        return [
            NodeReport(
                NodePlace(node, Address("127.0.0.1", 1), Address("127.0.0.1", 2)),
                7,
                said={"role": "leader" if node == leader else "follower", **said},
            )
            for node in ("n1", "n2", "n3")
        ]

    rounds = [round_of(None), round_of(None), round_of("n2")]
    monkeypatch.setattr(status, "reports_of", lambda *_: (rounds.pop(0), {}))
    shown = CliRunner().invoke(status.status, ["--json"])
    assert (shown.exit_code, json.loads(shown.stdout)["leader"], rounds) == (0, "n2", [])


def test_who_has_no_majority_is_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: ``status`` of a cluster that cannot elect anybody takes longer than its answers."""
    place = NodePlace("n1", Address("127.0.0.1", 1), Address("127.0.0.1", 2))
    alone = [NodeReport(place, 7, said={"role": "follower"})]
    alone += [NodeReport(replace(place, node=node), None) for node in ("n2", "n3")]
    rounds = [alone]
    monkeypatch.setattr(status, "reports_of", lambda *_: (rounds.pop(), {}))
    assert isinstance(CliRunner().invoke(status.status).exception, NoLeader)


def test_the_days_left_of_each_certificate_are_shown() -> None:
    """Broken: a certificate that is not renewed is noticed when it has ended."""
    now = datetime(2030, 1, 1, 12, tzinfo=UTC)
    some = [
        replace(one, said={**one.said, "certificate_ends": f"2030-01-{day}T12:00:01+00:00"})
        for one, day in zip(reports()[:2], (15, 31), strict=True)
        if one.said is not None
    ]
    assert certificates(reports(), now) == ""
    assert "n1 for 14 more days, n2 for 30 more days" in certificates([*some, reports()[2]], now)


@pytest.mark.parametrize(("ago_ms", "says"), [(640, "0.6 s ago"), (864_000_000, "10d ago")])
def test_an_election_long_ago_is_not_in_seconds(ago_ms: int, says: str) -> None:
    """Broken: ``elected 864000.0 s ago``."""
    elected = {"term": 7, "leader": "n1", "reason": "no leader was known", "ago_ms": ago_ms}
    assert (
        status._since(elected) == f", elected {says} in term 7, because the cluster had no leader"
    )


@pytest.mark.parametrize(
    ("reason", "says"),
    [
        (None, ""),
        ("alone", ", because it was the only tracker"),
        ("leader n1 is gone (refused)", ", because leader n1 is gone"),
        ("leader n1 is gone (other run)", ", because leader n1 is gone (it restarted)"),
        ("leader n1 silent for 0.31 s", ", because leader n1 was silent for 0.31 s"),
        ("leadership transferred by alone", ", because leadership was transferred by alone"),
        ("n1 stopped leading", ", because n1 stopped leading"),
    ],
)
def test_the_reason_of_an_election_is_a_sentence(reason: str | None, says: str) -> None:
    """Broken: ``elected 9m ago in term 1: alone``."""
    elected = {"term": 1, "leader": "n1", "reason": reason, "ago_ms": 540_000}
    assert status._since(elected) == f", elected 9m ago in term 1{says}"


def test_stopped_trackers_can_be_started_as_status_says(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Broken: after 'down', the line starts an empty cluster in another directory."""
    monkeypatch.setattr(status, "user_data", lambda: tmp_path)
    assert starts_again(tmp_path, 3).endswith(": p2p-cluster up 3 --detach")
    other = starts_again(Path("/srv/my data"), 5)
    assert other.endswith(": p2p-cluster up 5 --detach --data-dir '/srv/my data'")


def test_a_refused_tracker_is_explained_once(capsys: pytest.CaptureFixture[str]) -> None:
    """Broken: each pair of trackers repeats the reason, or the lag counts a jump of the index."""
    why, (n1, n2, n3) = "it is of another cluster", reports()
    new = {"commit": 2**42, "applied": 2**42, "refused": {"n3": why}}
    old = {**n2.said, "refused": {"n1": why, "n2": why}}
    members = [replace(one, said={**one.said, **new}) for one in (n1, n2)]
    status._show([*members, replace(n3, pid=4003, said=old, shut_out=why)], {})
    printed = capsys.readouterr().out
    assert (printed.count(why), str(2**42 - 123456) in printed) == (1, False)


def test_a_jump_of_the_index_is_no_lag() -> None:
    """Broken: a tracker that joins a restored cluster is trillions of entries behind."""
    assert LAG_MAX == 2**ERA_BITS
    assert _lag_text(next_era(19, "p2p-b")) == _lag_text(None) == "catching up"
    assert _lag_text(9) == "9 entries behind"
