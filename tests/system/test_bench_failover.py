"""The failover benchmark as one runs it, one fault of each kind: no figure is judged here."""

from __future__ import annotations

import json
import signal
from pathlib import Path
from typing import Any

import pytest
from needs import needs_namespaces
from processes import python

from bench.harness.fleets import ProcessFleet
from bench.rivals import etcd
from bench.rivals.stock import StockFleet
from bench.tracker.faults import end_process

ROOT = Path(__file__).resolve().parent.parent.parent


def failover(tmp_path: Path, *arguments: str) -> dict[str, Any]:
    """What a run printed as JSON."""
    out = ["--json", "--out", str(tmp_path / "kept"), "--keep-logs", str(tmp_path / "logs")]
    run = python(
        "-m", "bench", "failover", "--no-secure", "--faults", "1", *arguments, *out, cwd=ROOT
    )
    printed = json.loads(run)
    assert isinstance(printed, dict)
    return printed


@pytest.mark.parametrize(
    "kinds",
    [
        pytest.param(["kill"], marks=pytest.mark.full),
        pytest.param(["term", "stop", "roll"], marks=pytest.mark.slow),
    ],
)
def test_every_fault_of_a_process_is_measured(tmp_path: Path, kinds: list[str]) -> None:
    """Broken: the failover figures could not be had, or their outliers not be explained."""
    arguments = [part for kind in kinds for part in ("--kind", kind)]
    result = failover(tmp_path, *arguments, "--rival", "none")

    assert [sample["contender"] for sample in result["samples"]] == [
        f"tracker-raft {kind}" for kind in kinds
    ]
    for kind in {*kinds} - {"roll"}:
        figure = result["figures"][f"tracker-raft {kind}"]
        assert figure["attached_ms"]["n"] == 1 and figure["follower_ms"]["p50"] > 0
        assert sum(figure["elections"].values()) == 1
    assert "roll" not in kinds or result["figures"]["tracker-raft roll"]["calls"] > 0
    assert set(result["absent"].values()) == {"not asked for"}
    told = (tmp_path / "logs" / "faults.jsonl").read_text(encoding="utf-8").splitlines()
    places = [tmp_path / "logs" / json.loads(line)["logs"] for line in told]
    assert len(places) == len(kinds) and all(
        (place / "n1.log").stat().st_size > 0 for place in places
    )


@pytest.mark.slow
@needs_namespaces
def test_a_leader_that_nobody_hears_is_measured(tmp_path: Path) -> None:
    """Broken: the silent leader, the slowest of all to be noticed, would go unmeasured."""
    result = failover(tmp_path, "--kind", "drop", "--rival", "none")
    assert result["figures"]["tracker-raft drop"]["attached_ms"]["n"] == 1


@pytest.mark.slow
def test_quiet_and_full_load_are_measured(tmp_path: Path) -> None:
    """Broken: needless elections and the cost of doing nothing would not be seen."""
    seconds = ["--idle-seconds", "0.5", "--load-seconds", "0.5", "--rival", "none"]
    result = failover(tmp_path, "--kind", "idle", "--kind", "load", *seconds)
    assert result["figures"]["tracker-raft idle"]["cpu_percent"]["n"] == 1
    assert result["figures"]["tracker-raft load"]["writes_per_s"]["median"] > 0


@pytest.mark.slow
@pytest.mark.parametrize("rival", ["etcd", "pysyncobj"])
def test_a_rival_takes_writes_and_comes_back(rival: str, tmp_path: Path) -> None:
    """Broken: ours would stand alone, or beside a rival that was not really running."""
    if rival != "pysyncobj" and etcd.version() is None:
        pytest.skip("no etcd in PATH (Debian: etcd-server)")
    made: dict[str, ProcessFleet] = {
        "etcd": etcd.EtcdFleet(tmp_path / "data", options=etcd.TUNED),  # the quicker one
        "pysyncobj": StockFleet(tmp_path / "data"),
    }
    with made[rival] as fleet:
        leader = fleet.wait_ready()
        term = fleet.term()
        writer = fleet.writer(leader)
        try:
            writer.write("before", 20.0)
            end_process(fleet.pid(leader), signal.SIGKILL)
            writer.write("after", 20.0)
        finally:
            writer.close()
        fleet.start(leader)
        assert fleet.wait_ready() in fleet.nodes
        assert fleet.term() > term
