"""Quotas: what counts for whom, and who is stopped at which point."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import ANN, BOB, Audited
from machine_driver import content, publish, publish_many

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Forbidden
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor, Keys
from tracker_raft.protocol.quotas import ReadQuota


def quota(key: str = "", **limits: int) -> dict[str, Any]:
    return {"op": "set_quota", "key": key, **limits}


def used(machine: TrackerMachine, actor: Any) -> tuple[int, int]:
    found = machine.query(ReadQuota(actor[2]))["used"]
    return found["names"], found["size"]


def many(*files: tuple[str, int]) -> dict[str, Any]:
    rows = ((name, content(f"new {name}"), size, 1, 16384, "", "", True) for name, size in files)
    return publish_many(*rows)


def test_versions_count_for_who_published_them() -> None:
    """Broken: somebody pays for the files of others, or for files that are gone."""
    driver = Audited(ANN)
    driver.ok(publish("a", "a1", size=5))
    driver.ok(publish("a", "a1", size=5))  # nothing changes
    driver.entry(driver.row("b"), driver.row("c"))  # 10 bytes each
    assert (used(driver.machine, ANN), used(driver.machine, BOB)) == ((3, 25), (0, 0))
    driver.become(BOB)
    driver.ok(publish("a", "a2", size=7, replace=True))
    assert (used(driver.machine, ANN), used(driver.machine, BOB)) == ((2, 25), (1, 7))
    driver.ok({"op": "tag", "name": "a", "tag": "stable", "version": 1})
    driver.ok({"op": "remove", "name": "a@v2"})
    assert (used(driver.machine, ANN), used(driver.machine, BOB)) == ((3, 25), (0, 0))
    driver.ok(many(("b", 1), ("d", 2)))
    assert (used(driver.machine, ANN), used(driver.machine, BOB)) == ((2, 25), (2, 3))
    driver.ok({"op": "set_retention", "versions_kept": 1})
    driver.ok(publish("b", "b3", size=4, replace=True))
    assert (used(driver.machine, ANN), used(driver.machine, BOB)) == ((2, 15), (2, 6))
    restored = TrackerMachine.restore(driver.machine.snapshot())
    for machine in (restored, restored.for_new_cluster(1 << 40)):
        assert (used(machine, ANN), used(machine, BOB)) == ((2, 15), (2, 6))
    for name in "abcd":
        driver.ok({"op": "remove", "name": name})
    assert (used(driver.machine, ANN), used(driver.machine, BOB)) == ((0, 0), (0, 0))


@pytest.mark.parametrize("limits", [{"names": 2}, {"size": 25}], ids=str)
def test_nobody_publishes_more_than_the_quota(limits: dict[str, int]) -> None:
    """Broken: one way to publish leads around the quota, or part of a batch is published."""
    driver = Audited(ANN)
    driver.ok(quota(ANN[2], **limits))
    driver.ok(publish("a", "a"))
    both = ("b", 8), ("c", 8)
    for write in (many(*both), many(("a", 8), *both), publish("b", "b", size=16)):
        if "names" in write or "size" in limits:
            word, text = driver.refused(write)
            assert (word, "exceed your quota of" in text) == ("limit_reached", True)
    replies = driver.entry(*map(driver.row, "bcd")).replies  # those that would run together
    assert [reply.get("error") for reply in replies] == [None, "limit_reached", "limit_reached"]
    (reply,) = driver.entry(driver.row("c")).replies
    assert "nothing was published. Remove some, or ask an operator" in reply["message"]
    driver.ok(publish("a", "a"))  # what is there already needs no room
    if "size" in limits:
        assert driver.refused(publish("a", "a2", replace=True))[0] == "limit_reached"
    driver.ok({"op": "remove", "name": "a"})
    driver.ok(publish("c", "c"))


def test_own_quotas_come_before_the_common_one() -> None:
    """Broken: an operator raises the quota of one user, and nothing or everything changes."""
    driver = Audited(ANN, MachineLimits(names_per_key=1))
    driver.ok(publish("a", "a"))
    assert driver.refused(publish("b", "b"))[0] == "limit_reached"
    shown = driver.ok(quota(names=2))
    assert shown["quota"] == shown["common"] == {
        "names": 2, "size": 0, "sessions": 0, "requests_s": 0
    }  # fmt: skip
    driver.ok(publish("b", "b"))
    assert driver.refused(publish("c", "c"))[0] == "limit_reached"
    assert driver.ok(quota(ANN[2], names=0, size=100))["quota"]["names"] == 0
    driver.ok(publish("c", "c"))
    assert driver.ok(quota(names=-1))["common"]["names"] == 1
    assert driver.ok(quota(ANN[2], names=-1))["quota"] == {
        "names": 1, "size": 100, "sessions": 0, "requests_s": 0
    }  # fmt: skip
    assert driver.refused(publish("d", "d"))[0] == "limit_reached"
    assert driver.trail()[-1][1:] == ("set_quota", "", f"{ANN[2][:16]}: names = -1")


def test_the_common_quota_does_not_hold_for_operators() -> None:
    """Broken: the owner of a cluster meets a limit meant for guests, or a guest gets past it by the
    session of an operator that has ended."""
    boss = "operator", "boss", content("boss").hex(), "h"
    driver = Audited(boss, MachineLimits(names_per_key=1))
    driver.entry(*map(driver.row, "ab"))
    driver.ok(publish("c", "c"))
    driver.ok(many(("d", 1), ("e", 1)))
    driver.machine = TrackerMachine.restore(
        driver.machine.snapshot(), MachineLimits(names_per_key=1)
    )
    driver.entry(*map(driver.row, "fg"))
    assert used(driver.machine, boss) == (7, 52)
    assert driver.machine.query(ReadQuota(), Actor(*boss))["quota"]["names"] == 0
    driver.ok(quota(boss[2], names=7))
    assert driver.refused(publish("h", "h"))[0] == "limit_reached"
    driver.ok(quota(boss[2], names=-1))
    session = driver.session
    driver.become(("publisher", *boss[1:]))
    driver.ok({"op": "close_session", "target": session})
    assert driver.refused(publish("h", "h"))[0] == "limit_reached"


def test_a_client_has_a_limited_number_of_sessions() -> None:
    """Broken: one user takes the request sessions of all others."""
    driver = Audited(ANN)
    driver.ok(quota(sessions=2))
    driver.open()
    opened = {"op": "open_session", "by": ANN}
    reply = driver.raw(0, 0, 0, opened)
    assert (reply["error"], "your quota is 2; none opened" in reply["message"]) == (
        "limit_reached",
        True,
    )
    assert "ok" in driver.raw(0, 0, 0, {**opened, "by": BOB})
    driver.machine = TrackerMachine.restore(driver.machine.snapshot())
    assert driver.query(ReadQuota(ANN[2]))["used"]["sessions"] == 2
    assert "error" in driver.raw(0, 0, 0, opened)
    driver.ok({"op": "close_session", "target": driver.session})
    assert "ok" in driver.raw(0, 0, 0, opened)
    driver.tick(4_000_000)
    assert driver.query(ReadQuota(ANN[2]))["used"]["sessions"] == 0


def test_a_revoked_key_publishes_nothing_and_keeps_no_quota() -> None:
    """Broken: publishes that run together are not compared with the revoked keys."""
    driver = Audited(ANN, MachineLimits(quotas_max=1))
    driver.ok(quota(BOB[2], names=5))
    assert driver.refused(quota(ANN[2], names=5))[0] == "limit_reached"
    driver.become(BOB)
    rows = driver.row("a"), driver.row("b")
    driver.entry((0, 0, 0, {"op": "open_session", "by": ANN}))
    driver.become(ANN)
    driver.ok({"op": "revoke", "key": BOB[2]})
    assert [reply["error"] for reply in driver.entry(*rows).replies] == ["forbidden"] * 2
    driver.ok(quota(ANN[2], names=5))


def test_only_operators_see_what_others_use() -> None:
    """Broken: everybody sees how much a closed team publishes."""
    driver = Audited(ANN)
    driver.ok(publish("a", "a"))
    boss = Actor("operator", "boss", "b" * 64, "h")
    mine = driver.machine.query(ReadQuota(), Actor(*ANN))
    assert mine == driver.machine.query(ReadQuota(ANN[2]), boss)
    assert mine["used"] == {"names": 1, "size": 10, "sessions": 1}
    with pytest.raises(Forbidden):
        driver.machine.query(ReadQuota(ANN[2]), Actor(*BOB))
    driver.raw(0, 0, 0, {"op": "renew_key", "key": BOB[2], "role": "operator", "name": "bob"})
    assert driver.machine.query(ReadQuota(BOB[2]), boss)["quota"]["names"] == 0
    driver.ok({"op": "revoke", "key": BOB[2]})
    driver.raw(0, 0, 0, {"op": "renew_key", "key": ANN[2], "role": "publisher", "name": "ann"})
    (row,) = (row for row in driver.query(Keys())["keys"] if row["key"] == ANN[2])
    assert (row["names"], row["size"]) == (1, 10)
