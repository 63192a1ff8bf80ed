"""Every command takes a new volume, or a home with dot files, for an empty data directory."""

import ports
import pytest
from advice import typed
from waiting import LIMIT_S

from tracker_raft import Cluster, LocalError, TrackerClient, TrackerNode
from tracker_raft.admin.backup.restore import restore_cluster, restore_node
from tracker_raft.admin.backup.take import take_backup
from tracker_raft.raft.startup.emptiness import contents

SLOWLY = {"deadline_s": LIMIT_S, "election_timeout_s": 2}


def volume(path):
    (path / "lost+found").mkdir(parents=True)
    (path / ".bashrc").write_text("# mine")
    path.chmod(0o700)
    return path


def is_kept(path):
    return (path / "lost+found").is_dir() and (path / ".bashrc").read_text() == "# mine"


def test_only_what_a_person_or_a_tracker_has_stored_counts(tmp_path):
    assert contents(tmp_path / "missing") == []
    (volume(tmp_path) / "lock").touch()
    assert contents(tmp_path) == []
    (tmp_path / "notes").touch()
    assert contents(tmp_path) == ["notes"]
    with pytest.raises(LocalError, match="has 'notes'"):
        Cluster.up(1, data_dir=tmp_path)
    with pytest.raises(LocalError, match="has 'notes'"):
        restore_node(tmp_path / "backup", tmp_path, "new")


@pytest.mark.full
def test_up_add_node_verify_recover_and_restore_use_new_volumes(tmp_path):
    top, backup = volume(tmp_path / "top"), tmp_path / "backup"
    with Cluster.up(1, data_dir=top, **SLOWLY) as cluster:
        volume(top / "n2"), volume(top / "other")
        assert cluster.add_node(deadline_s=LIMIT_S) == "n2"
        assert cluster.add_node("other", deadline_s=LIMIT_S) == "other"
        with TrackerClient(cluster, deadline_s=LIMIT_S) as client:
            take_backup(client, backup)
    assert "lost+found" not in typed("verify", top)
    typed("recover", "--force", top)
    restore_node(backup, volume(tmp_path / "one"), "new")
    restore_cluster(backup, volume(tmp_path / "all"), 1)
    assert all(is_kept(tmp_path / name) for name in ("top", "one", "all"))


@pytest.mark.full
def test_a_single_tracker_also_starts_among_other_files(tmp_path):
    (volume(tmp_path) / "notes").touch()
    listen, raft = (f"127.0.0.1:{ports.free_port()}" for _ in range(2))
    with TrackerNode(data_dir=tmp_path, listen=listen, raft_listen=raft, http="off") as node:
        node.wait_ready(LIMIT_S)
    assert is_kept(tmp_path)
