"""Whether certificates are offered or required: the way there, and that there is no way back."""

from __future__ import annotations

from machine_driver import Driver, content, rollover

from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import IdentityMode

N1 = content("n1").hex()


def at_newest() -> Driver:
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    return driver


def change(driver: Driver, mode: str) -> str:
    """``ok``, or why it was refused."""
    reply = driver.raw(0, 0, 0, {"op": "set_identity", "mode": mode})
    return str(reply.get("error", "ok"))


def test_it_is_offered_before_it_is_required_and_never_taken_back() -> None:
    """Broken: certificates are required of clients that could not get one, or somebody talks the
    cluster down to connections without."""
    driver = at_newest()
    steps = ("required", "offered", "offered", "off", "required", "required", "offered")
    found = [change(driver, step) for step in steps]
    assert found == ["conflict", "ok", "ok", "conflict", "ok", "ok", "conflict"]
    again = TrackerMachine.restore(driver.machine.snapshot())
    assert again.settings.identity is IdentityMode.REQUIRED
    assert driver.ok({"op": "set_retention", "versions_kept": 3})["versions_kept"] == 3


def test_a_cluster_with_an_identity_offers_none() -> None:
    """Broken: a cluster that always required certificates accepts clients without one."""
    driver = at_newest()
    driver.raw(0, 0, 0, {"op": "renew_key", "key": N1, "role": "tracker", "name": "n1"})
    assert change(driver, "offered") == "conflict"


def test_a_new_cluster_from_a_backup_begins_without_the_old_trackers() -> None:
    """Broken: after a restore the cluster can get no identity, or cannot replace its
    authorities."""
    old = at_newest()
    change(old, "offered")
    for body in rollover("n1", N1):
        assert "ok" in old.raw(0, 0, 0, body)
    restored = at_newest()
    restored.machine = old.machine.for_new_cluster(2**40)
    restored.index = 2**40
    assert not restored.machine.has_certificate("n1")
    assert change(restored, "offered") == "ok"
    for body in rollover("n1", content("its new key").hex()):
        assert "ok" in restored.raw(0, 0, 0, body)
