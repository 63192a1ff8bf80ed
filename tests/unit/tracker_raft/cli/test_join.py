"""Which cluster a data directory belongs to, before its node starts."""

from __future__ import annotations

from pathlib import Path

from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.startup.bootstrap import bootstrap
from tracker_raft.raft.startup.data_directory import known_cluster


def test_a_recovered_directory_keeps_its_cluster_while_its_log_begins(tmp_path: Path) -> None:
    """Broken: a recovered tracker that is killed during its first start is refused from then on."""
    storage = Directory(tmp_path)
    bootstrap(storage, TrackerMachine(), "fresh")
    storage.allocate("log-000000000001", 4096)
    storage.close()
    assert known_cluster(tmp_path) == "fresh"
