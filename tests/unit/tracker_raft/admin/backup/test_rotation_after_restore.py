"""The backups from before a restore outlast the rotation."""

from tracker_raft.admin.backup.rotation import StoredBackup, superfluous


def test_the_first_backup_of_a_restored_cluster_removes_none_of_the_old_one():
    old = [StoredBackup(f"old-{number}", "old", number, number) for number in range(3)]
    assert superfluous([*old, StoredBackup("new", "restored", 9, 9)], keep=1) == []
