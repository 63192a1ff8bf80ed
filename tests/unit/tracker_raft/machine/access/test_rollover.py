"""New authorities: who gets their keys, since when they count, and until when the old ones do."""

from __future__ import annotations

from typing import Any

from machine_driver import Driver, content, rollover

from tracker_raft.machine.access.keys import DAY_MS
from tracker_raft.machine.access.rollover import ACCEPTED_MS, Rollover
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Tokens

N1, N2, N3, N4, ANN = (content(name).hex() for name in ("n1", "n2", "n3", "n4", "ann"))
NEW, OTHER = content("new"), content("other")
NODES = ("n1", "n2")
DONE = {"ok": {}}


def trackers(*keys: tuple[str, str]) -> Driver:
    """A cluster whose trackers have these ids and keys."""
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    for name, key in keys:
        assert "ok" in inside(driver, op="renew_key", key=key, role="tracker", name=name)
    return driver


def inside(driver: Driver, **body: Any) -> dict[str, Any]:
    """The reply to an operation that trackers log."""
    return driver.raw(0, 0, 0, body)


def begin(driver: Driver, new: bytes = NEW, **more: Any) -> dict[str, Any]:
    fields = {"trackers": new, "clients": content("clients"), "nodes": NODES, **more}
    return inside(driver, op="begin_rollover", **fields)


def advance(driver: Driver, step: str, key: str = "", new: bytes = NEW) -> dict[str, Any]:
    return inside(driver, op="advance_rollover", trackers=new, step=step, key=key)


def state(driver: Driver) -> Rollover:
    assert driver.machine.rollover.last is not None
    return driver.machine.rollover.last


def test_old_certificates_count_until_every_one_of_them_has_ended() -> None:
    """Broken: a client that was off for a weekend is locked out, or an old key counts for ever."""
    driver = trackers(("n1", N1), ("n2", N2))
    driver.tick(5)
    assert begin(driver) == DONE
    assert driver.machine.rollover.lacking(NODES) == NODES
    assert not state(driver).is_finished(driver.machine.time_ms)
    for key in N1, N2:
        assert advance(driver, "hold", key) == DONE
    assert driver.machine.rollover.lacking(NODES) == ()
    assert (advance(driver, "issue"), state(driver).issued_ms) == (DONE, 5)
    assert driver.machine.next_expiry_ms() is not None
    driver.tick(5 + ACCEPTED_MS - 1)
    assert not state(driver).is_finished(driver.machine.time_ms)
    assert driver.machine.is_due(5 + ACCEPTED_MS)  # so that it ends in an idle cluster too
    driver.tick(5 + ACCEPTED_MS)
    assert state(driver).is_finished(driver.machine.time_ms)
    assert not driver.machine.is_due(5 + ACCEPTED_MS)
    assert ACCEPTED_MS >= 8 * DAY_MS


def test_an_urgent_one_ends_old_certificates_and_join_lines_at_once() -> None:
    """Broken: who stole the old keys still has a week, or a line that it made for itself."""
    driver = trackers(("n1", N1), ("n2", N2))
    driver.ok({"op": "add_token", "token": content("line"), "role": "operator"})
    begin(driver, urgent=True)
    assert not state(driver).is_finished(driver.machine.time_ms)  # some tracker lacks the new ones
    assert driver.query(Tokens())["tokens"]
    advance(driver, "issue")
    assert state(driver).is_finished(driver.machine.time_ms)
    assert driver.query(Tokens()) == {"tokens": []}


def test_finish_ends_the_old_ones_early_but_not_too_early() -> None:
    """Broken: trackers without a new certificate are cut off."""
    driver = trackers(("n1", N1), ("n2", N2))
    begin(driver)
    assert advance(driver, "finish")["error"] == "conflict"
    advance(driver, "issue")
    assert begin(driver, OTHER)["error"] == "conflict"  # clients know only the ones before
    assert advance(driver, "finish") == DONE
    assert state(driver).is_finished(driver.machine.time_ms)
    assert "ok" in begin(driver, OTHER)


def test_only_the_keys_of_members_get_the_new_ones() -> None:
    """Broken: a removed tracker, which can certify itself as any other, gets the new keys."""
    driver = trackers(("n1", N1), ("n2", N2), ("n3", N3))
    inside(driver, op="renew_key", key=ANN, role="publisher", name="ann")
    begin(driver, urgent=True)
    may = driver.machine.rollover.may_hold
    assert may("n1", N1) and may("n2", N2)
    assert not may("n2", N3) and not may("n2", N1) and not may("n2", content("x").hex())
    assert not may("n3", N3) and driver.machine.is_revoked(N3)
    assert not driver.machine.is_revoked(ANN)
    inside(driver, op="renew_key", key=N4, role="tracker", name="n4")
    assert not may("n4", N4)  # an intruder can make itself a member, as long as the old keys count
    begin(driver, OTHER, nodes=("n1", "n2", "n4"))
    inside(driver, op="renew_key", key=N3, role="tracker", name="n5")
    assert may("n4", N4) and not may("n5", N3)


def test_a_tracker_with_another_or_no_key_stops_it_before_it_begins() -> None:
    """Broken: a key that somebody planted under the id of a member gets the new keys."""
    driver = trackers(("n1", N1))
    assert begin(driver)["error"] == "unavailable"
    for key in N2, N3:
        inside(driver, op="renew_key", key=key, role="tracker", name="n2")
    refusal = begin(driver)
    assert (refusal["error"], N3[:16] in refusal["message"]) == ("conflict", True)
    driver.ok({"op": "revoke", "key": N3})
    assert begin(driver) == DONE


def test_steps_may_be_repeated_and_belong_to_one_replacement() -> None:
    """Broken: a message that comes twice moves the end, or one for another replacement counts."""
    driver = trackers(("n1", N1), ("n2", N2))
    assert advance(driver, "hold", N1)["error"] == "conflict"
    begin(driver)
    advance(driver, "hold", N1)
    before = state(driver)
    assert begin(driver) == advance(driver, "hold", N1) == DONE
    assert state(driver) == before
    advance(driver, "issue")
    before = state(driver)
    driver.tick(DAY_MS)
    advance(driver, "issue")
    assert state(driver) == before
    begin(driver, OTHER, urgent=True)
    assert advance(driver, "issue", new=NEW)["error"] == "conflict"
    assert driver.machine.rollover.lacking(NODES) == NODES


def test_two_at_the_same_time_are_one() -> None:
    """Broken: two operators replace the authorities at the same time, and the cluster waits for
    keys that no tracker has any more; or nobody can replace them after such a loss."""
    driver = trackers(("n1", N1), ("n2", N2), ("n3", N3))
    begin(driver, nodes=("n1", "n2", "n3"))
    advance(driver, "hold", N3)
    before = state(driver)
    assert begin(driver, OTHER, nodes=("n1", "n2", "n3")) == DONE
    assert state(driver) == before
    assert begin(driver, OTHER) == DONE  # n3 was removed, with the only keys
    assert (state(driver).trackers, driver.machine.is_revoked(N3)) == (OTHER, True)
    advance(driver, "hold", N1, OTHER)
    begin(driver, urgent=True)
    assert state(driver).trackers == NEW


def test_clients_with_an_old_certificate_are_counted() -> None:
    """Broken: an operator ends the old authorities while half of the clients depend on them."""
    driver = trackers()
    inside(driver, op="renew_key", key=ANN, role="publisher", name="ann")
    driver.tick(1)
    for body in rollover("n1", N1):
        assert "ok" in driver.raw(0, 0, 0, body)
    assert driver.machine.clients_issued_before(state(driver).issued_ms) == 1
    inside(driver, op="renew_key", key=ANN, role="publisher", name="ann")
    assert driver.machine.clients_issued_before(state(driver).issued_ms) == 0


def test_a_snapshot_has_it_and_a_new_cluster_does_not() -> None:
    """Broken: a tracker that was behind never learns of it, or a restored cluster waits for keys
    that nobody has."""
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    for body in rollover("n1", N1, urgent=True):
        driver.raw(0, 0, 0, body)
    again = TrackerMachine.restore(driver.machine.snapshot())
    assert (again.rollover.last, again.state_hash) == (state(driver), driver.machine.state_hash)
    assert driver.machine.for_new_cluster(2**40).rollover.last is None
