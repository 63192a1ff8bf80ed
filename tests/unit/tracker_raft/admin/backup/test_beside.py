"""Which authorities a restore takes when several files match its backup."""

from copy import replace

import pytest

from tracker_raft.admin.backup import beside
from tracker_raft.admin.backup.authorities import authorities_in, write_authorities
from tracker_raft.identity.issuer import found_identity
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.backup_format import BackupHead

EARLY, LATE = "2026-01-01T00:00:00+00:00", "2026-02-01T00:00:00+00:00"


def founded(directory):
    found_identity(directory / "identity", "n1")
    return authorities_in(directory)


@pytest.mark.parametrize("names", ["ab", "ba"])
@pytest.mark.parametrize(
    ("is_rotated", "old_saved", "new_saved"),
    [(True, EARLY, LATE), (True, LATE, EARLY), (False, EARLY, LATE)],
)
def test_a_restore_takes_the_newest_authorities(tmp_path, names, is_rotated, old_saved, new_saved):
    """Broken: a restore brings back the keys that ``rotate-ca`` has replaced."""
    old = founded(tmp_path / "old")
    new = replace(founded(tmp_path / "new"), former=old.clusters) if is_rotated else old
    old_path, new_path = (tmp_path / f"{name}.authorities" for name in names)
    write_authorities(replace(old, made=old_saved), old_path, overwrite=False)
    write_authorities(replace(new, made=new_saved), new_path, overwrite=False)
    head = BackupHead("old", "n1", EARLY, 1, 1, 100, authority=old.clusters[0].hex())
    assert beside.matching(tmp_path, head, TrackerMachine()) == new_path
