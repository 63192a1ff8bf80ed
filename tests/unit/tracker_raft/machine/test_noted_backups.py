"""What the cluster knows of its backups."""

from __future__ import annotations

from machine_driver import Driver

from tracker_raft.machine.tracker_machine import TrackerMachine


def at_newest() -> Driver:
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    return driver


def test_the_last_note_counts_and_survives_a_snapshot() -> None:
    """Broken: after a failover nobody knows that the backups have stopped; or one from a machine
    whose clock was ahead hides that for years."""
    driver = at_newest()
    assert driver.machine.settings.backup_made_s == 0
    for made_s in (2_000_000_000, 1_800_000_000):
        assert driver.ok({"op": "note_backup", "made_s": made_s}) == {}
    for machine in (driver.machine, TrackerMachine.restore(driver.machine.snapshot())):
        assert machine.settings.backup_made_s == 1_800_000_000


def test_a_restored_cluster_has_no_backup_yet() -> None:
    """Broken: a new cluster looks safe because the old one was."""
    driver = at_newest()
    driver.ok({"op": "note_backup", "made_s": 1_800_000_000})
    assert driver.machine.for_new_cluster(2**40).settings.backup_made_s == 0


def test_an_older_cluster_refuses_it() -> None:
    """Broken: during an upgrade the note stops the trackers of the old release."""
    assert Driver().refused({"op": "note_backup", "made_s": 1})[0] == "unsupported"
