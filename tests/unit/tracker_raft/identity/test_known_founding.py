"""Which founding a client accepts, and where a cluster gets its own."""

import pytest

from tracker_raft.identity import known_founding
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import Issuer
from tracker_raft.identity.known_founding import KeptFounding, KnownFounding, kept_by
from tracker_raft.identity.principal import AccessRole
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.founding import Founding
from tracker_raft.versions import NEWEST, RAISE_VERSION

FIRST, SECOND, LATE = Founding(1, False), Founding(2, False), Founding(3, True)


def identity(place, role=AccessRole.READER):
    Issuer.create().admit(place, "ann", role)
    return Credentials(place)


def raised(machine, version, **more):
    operation = pack_operation(0, 0, 0, {"op": RAISE_VERSION, "version": version, **more})
    machine.apply(machine.applied + 1, pack_entry(0, [operation]))
    return machine


def test_a_late_founding_replaces_the_known_one_and_no_other_does(tmp_path):
    own = identity(tmp_path / "ann")
    running = KnownFounding(own)
    assert [running.accepts(one) for one in (FIRST, SECOND, FIRST)] == [True, False, True]
    assert not KnownFounding(own).accepts(SECOND)
    assert [running.accepts(one) for one in (LATE, FIRST, SECOND)] == [True, False, False]
    assert KnownFounding(own).id == LATE.id


def test_a_running_client_neither_follows_nor_undoes_a_later_join(tmp_path):
    own = identity(tmp_path / "ann")
    running = KnownFounding(own)
    assert running.accepts(FIRST)
    chosen = KeptFounding(SECOND.id, is_chosen=True)
    (own.directory / known_founding.FILE_NAME).write_bytes(chosen.file)
    assert running.accepts(FIRST) and not running.accepts(SECOND)
    assert kept_by(own) == chosen


def test_a_read_only_identity_keeps_its_founding_in_the_state_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    identity(tmp_path / "secret" / "data")
    for file in (tmp_path / "secret" / "data").iterdir():
        (tmp_path / "secret" / file.name).symlink_to(file)
    assert KnownFounding(Credentials(tmp_path / "secret")).accepts(FIRST)
    assert not KnownFounding(Credentials(tmp_path / "secret")).accepts(SECOND)
    assert not (tmp_path / "secret" / known_founding.FILE_NAME).exists()


@pytest.mark.parametrize("place", ["n1/identity", "identity"])
def test_no_client_stores_a_founding_beside_the_data_of_trackers(tmp_path, place):
    identity(tmp_path / "n1" / "identity", AccessRole.TRACKER)
    identity(tmp_path / "identity", AccessRole.OPERATOR)
    assert KnownFounding(Credentials(tmp_path / place)).accepts(FIRST)
    assert KnownFounding(Credentials(tmp_path / place)).accepts(SECOND)


@pytest.mark.parametrize("role", [AccessRole.READER, AccessRole.TRACKER])
def test_only_a_choice_of_the_user_overrules_a_store(tmp_path, role):
    own, store = identity(tmp_path / "ann", role), tmp_path / "store"
    for is_chosen in (False, True):
        kept = KeptFounding(SECOND.id, is_chosen)
        (own.directory / known_founding.FILE_NAME).write_bytes(kept.file)
        (known := KnownFounding(own)).insist_on(FIRST.id, store)
        assert known.accepts(SECOND) == is_chosen
        assert (f"delete {store}" in known.remedies) == (
            role is AccessRole.TRACKER and not is_chosen
        )


def test_a_new_cluster_keeps_its_first_id_through_snapshots_and_restores():
    machine = raised(raised(TrackerMachine(), NEWEST, founding=1), NEWEST, founding=2)
    restored = TrackerMachine.restore(machine.snapshot()).for_new_cluster(1 << 40)
    assert machine.founding == restored.founding == FIRST


def test_an_older_cluster_and_its_backups_get_a_late_id():
    old = raised(TrackerMachine(), 11, founding=1)
    assert old.founding is None
    for machine in (old.for_new_cluster(1 << 40), old):
        assert raised(machine, NEWEST, founding=3).founding == LATE
