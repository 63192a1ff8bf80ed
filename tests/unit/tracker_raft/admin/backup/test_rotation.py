"""Which backups go, and when the next one is taken."""

from __future__ import annotations

from copy import replace

from tracker_raft.admin.backup.rotation import (
    StoredBackup,
    due_in_s,
    of_another_history,
    superfluous,
)


def backup(hour: int, index: int, cluster: str = "p2p") -> StoredBackup:
    return StoredBackup(f"b{hour}", cluster, hour * 3600.0, index)


def test_the_oldest_go() -> None:
    """Broken: the directory fills the disk, or loses its newest backup."""
    stored = [backup(3, 30), backup(1, 10), backup(2, 10), backup(4, 30)]
    assert [one.name for one in superfluous(stored, 2)] == ["b1", "b2"]
    assert superfluous(stored, 4) == superfluous(stored, 9) == []


def test_backups_of_a_lost_cluster_stay() -> None:
    """Broken: a cluster that began again with nothing replaces the backups of its lost data."""
    lost = [backup(1, 8000), backup(2, 9000)]
    stored = [*lost, backup(3, 5), backup(4, 20_000)]
    assert of_another_history(stored) == lost[1]
    assert superfluous(stored, 1) == []


def test_a_restored_cluster_removes_only_its_own_backups() -> None:
    """Broken: after a restore the directory fills the disk, or loses the earlier backups."""
    stored = [backup(1, 8), backup(2, 9), backup(3, 100, "p2p-b"), backup(4, 200, "p2p-b")]
    assert [one.name for one in superfluous(stored, 1)] == ["b3"]


def test_a_new_cluster_that_has_overtaken_the_lost_one_shows_by_its_authorities() -> None:
    """Broken: the log of a quiet cluster was short, so its backups count as the new one's."""
    lost = replace(backup(1, 50), authority="a")
    new = replace(backup(2, 90), authority="b", lineage=frozenset("b"))
    assert superfluous([lost, new], 1) == []
    assert superfluous([lost, replace(new, lineage=frozenset("ab"))], 1) == [lost]


def test_a_restart_takes_no_backup_too_early() -> None:
    """Broken: a service that restarts often fills the directory with backups of one minute."""
    stored = [backup(1, 1), backup(2, 2)]
    assert due_in_s(stored, 3600, now_s=2.25 * 3600) == 0.75 * 3600
    assert due_in_s(stored, 3600, now_s=9 * 3600) == 0
    assert due_in_s([], 3600, now_s=0) == 0


def test_a_backup_from_the_future_delays_nothing() -> None:
    """Broken: after a clock was corrected, no backup is taken until the wrong time has come."""
    assert due_in_s([backup(1, 1), backup(99, 2)], 3600, now_s=3 * 3600) == 0
