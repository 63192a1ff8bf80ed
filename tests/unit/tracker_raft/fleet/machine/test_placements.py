"""Placements in the state: who should have what, who is told, and how far they are."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import ANN, BOB, Audited
from fleet.placement_driver import BOSS, LEASE_MS, assigned, place, report, unplace
from machine_driver import Driver, content, join, publish

from tracker_raft.config import MachineLimits, WireLimits
from tracker_raft.fleet.machine import placements
from tracker_raft.fleet.machine.copies import table as copies
from tracker_raft.fleet.protocol.agents import ReadAgents
from tracker_raft.fleet.protocol.placements import ReadPlacements, ReadRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import wire
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.fields import NAME_BYTES_MAX
from tracker_raft.protocol.signatures import Signature
from tracker_raft.versions import RAISE_VERSION

LIMITS = MachineLimits(agents_max=3, agent_gone_ms=10_000, placements_max=4)


def tag(version: int) -> dict[str, Any]:
    return {"op": "tag", "name": "m", "tag": "stable", "version": version}


def affected(driver: Driver) -> list[str]:
    return sorted(driver.machine.placements.take_affected())


def states(driver: Driver, name: str) -> dict[str, str]:
    return {row["peer"]: row["state"] for row in driver.query(ReadRollout(name))["hosts"]}


@pytest.fixture
def driver() -> Driver:
    """Two versions of ``m``, of which v1 is stable, and the agents a and b, one of them with a
    GPU."""
    driver = Driver(LIMITS)
    driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": 3})
    driver.ok(publish("m", "one"))
    driver.ok(publish("m", "two", replace=True))
    driver.ok(tag(1))
    driver.ok(report("a", "gpu=h200"))
    driver.ok(report("b"))
    affected(driver)
    return driver


def test_a_moved_tag_is_a_rollout_by_itself(driver: Driver) -> None:
    """Broken: a release is tagged, and the hosts go on with the version before."""
    assert driver.ok(place("m@stable", "gpu=h200"))["hosts"] == 1
    assert (affected(driver), assigned(driver, "a")) == (["a"], [("m@stable", 1)])
    assert assigned(driver, "b") == []
    before = driver.machine.placements.assignments("a")["revision"]
    driver.ok(tag(2))
    assert (affected(driver), assigned(driver, "a")) == (["a"], [("m@stable", 2)])
    assert driver.machine.placements.assignments("a")["revision"] != before


def test_only_what_changes_for_an_agent_wakes_it(driver: Driver) -> None:
    """Broken: each publish wakes a thousand agents."""
    driver.ok(place("m@stable"))
    assert (assigned(driver, "a"), affected(driver)) == ([("m@stable", 1)], ["a", "b"])
    driver.ok(publish("m", "three", replace=True))
    driver.ok(publish("other", "one"))
    driver.ok(report("a", "gpu=h200", store_bytes=7))
    assert affected(driver) == []


def test_a_name_that_is_gone_is_not_assigned_until_it_is_back(driver: Driver) -> None:
    """Broken: a name is removed by mistake, and its placement has to be made again."""
    driver.ok(place("m"))
    driver.ok({"op": "remove", "name": "m"})
    assert (affected(driver), assigned(driver, "a")) == (["a", "b"], [])
    assert "file" not in driver.query(ReadRollout("m"))
    driver.ok(publish("m", "new"))
    assert (affected(driver), assigned(driver, "a")) == (["a", "b"], [("m", 1)])


def test_only_what_exists_can_be_placed(driver: Driver) -> None:
    """Broken: a misspelt name is placed, and somebody waits for it."""
    word, text = driver.refused(place("n"))
    assert (word, text) == ("not_found", "no file is named 'n'")
    word, text = driver.refused(place("m@next"))
    assert (word, "has no tag 'next'" in text) == ("not_found", True)
    driver.machine.placements.is_bound = lambda name: name == "n"
    driver.ok(place("n"))
    assert driver.machine.placements.assignments("a")["assignments"] == [{"name": "n"}]


def test_a_lost_host_is_replaced(driver: Driver) -> None:
    """Broken: one of two copies is gone, and nobody makes another one."""
    driver.ok(report("c"))
    assert driver.ok(place("m", copies=2))["hosts"] == 2
    had = [peer for peer in "abc" if assigned(driver, peer)]
    (spare,) = set("abc") - set(had)
    lost, kept = had
    affected(driver)
    driver.tick(LEASE_MS - 1)
    driver.raw(0, 0, 0, {"op": "renew", "peers": (kept, spare)})
    assert affected(driver) == []
    assert driver.machine.is_due(LEASE_MS)
    assert driver.machine.next_expiry_ms() == LEASE_MS
    driver.tick(LEASE_MS)
    assert affected(driver) == sorted([lost, spare])
    assert assigned(driver, kept) == assigned(driver, spare) == [("m", 2)]
    assert states(driver, "m") == {kept: "waiting", spare: "waiting"}


def test_an_agent_without_a_lease_is_told_so(driver: Driver) -> None:
    """Broken: an agent that was cut off hears that it should have nothing, and deletes all."""
    driver.ok(place("m"))
    driver.tick(LEASE_MS)
    for peer in ("a", "stranger"):
        with pytest.raises(Exception, match="has no lease here; report it again"):
            driver.machine.placements.assignments(peer)


def test_how_far_each_host_is(driver: Driver) -> None:
    """Broken: a rollout looks complete while a host has failed."""
    driver.ok(place("m"))
    driver.ok(report("c"))
    assert states(driver, "m") == {"a": "waiting", "b": "waiting", "c": "waiting"}
    driver.ok(join("a", "two", lease_ms=LEASE_MS))
    told = (content("two"), "failed", 12, 0, "no room"), (content("one"), "fetching", 1, 1, "")
    driver.ok(report("b", reports=told))
    rows = driver.query(ReadRollout("m"))["hosts"]
    assert rows[1] == {
        "peer": "b",
        "host": "host-of-b",
        "state": "failed",
        "percent": 12,
        "rate_bytes_s": 0,
        "message": "no room",
    }
    assert states(driver, "m") == {"a": "fetching", "b": "failed", "c": "waiting"}
    driver.ok({"op": "complete", "peer": "a", "content": content("two")})
    driver.tick(LEASE_MS - 1)
    driver.raw(0, 0, 0, {"op": "renew", "peers": ("a", "b")})
    driver.tick(LEASE_MS)
    assert states(driver, "m") == {"a": "has", "b": "failed", "c": "gone"}
    first = driver.query(ReadRollout("m", limit=2))
    assert ([row["peer"] for row in first["hosts"]], first["more"]) == (["a", "b"], True)
    rest = driver.query(ReadRollout("m", after="b", limit=2))
    assert ([row["peer"] for row in rest["hosts"]], rest["more"]) == (["c"], False)


def test_a_preheated_name_is_let_go_at_the_end(driver: Driver) -> None:
    """Broken: what was needed for one night fills the disks for ever."""
    placed = driver.ok(place("m", ttl_ms=2_000))["placement"]
    assert placed == {"name": "m", "on": "", "copies": 0, "ttl_ms": 2_000}
    affected(driver)
    driver.tick(1_999)
    assert assigned(driver, "a") == [("m", 2)]
    assert driver.machine.next_expiry_ms() == 2_000
    driver.tick(2_000)
    assert (affected(driver), assigned(driver, "a")) == (["a", "b"], [])


def test_a_preheated_name_does_not_end_what_has_no_end(driver: Driver) -> None:
    """Broken: somebody preheats what is in production, and next day it is gone."""
    driver.ok(place("m"))
    word, text = driver.refused(place("m", ttl_ms=2_000))
    assert (word, "without an end; nothing was done" in text) == ("conflict", True)
    driver.ok(place("m", "gpu=h200", ttl_ms=2_000))
    assert driver.ok(place("m", "gpu=h200"))["placement"]["ttl_ms"] == 0


def test_placements_are_listed_and_ended_by_name_and_selector(driver: Driver) -> None:
    """Broken: ending one placement ends another one."""
    for wanted in (("m", ""), ("m", "gpu=h200"), ("m@stable", "")):
        driver.ok(place(*wanted))
    driver.ok(place("m", copies=1))

    def listed(**wanted: Any) -> list[tuple[str, str, int]]:
        rows = driver.query(ReadPlacements(**wanted))["placements"]
        return [(row["name"], row["on"], row["hosts"]) for row in rows]

    every = [("m", "", 1), ("m", "gpu=h200", 1), ("m@stable", "", 2)]
    assert listed() == listed(prefix="m") == every
    assert listed(after="m", after_on="gpu=h200") == every[2:]
    assert driver.query(ReadPlacements(limit=2))["more"]
    word, text = driver.refused(unplace("m", "gpu=a100"))
    assert (word, "but 'm' on all hosts, 'm' on gpu=h200" in text) == ("not_found", True)
    assert len(driver.ok(unplace("m", "gpu=h200"))["placements"]) == 1
    assert listed() == [every[0], every[2]]
    driver.ok(unplace("m"))
    assert listed() == every[2:]
    with pytest.raises(Exception, match="'m' is not placed, but 'm@stable' on all hosts"):
        driver.query(ReadRollout("m"))


def test_tables_are_limited_and_those_that_went_make_room(driver: Driver) -> None:
    """Broken: hosts that come and go fill the table, and new ones are refused."""
    driver.ok(report("c"))
    word, text = driver.refused(report("d"))
    assert (word, "3 agents, limit 3" in text) == ("limit_reached", True)
    driver.tick(LEASE_MS - 1)
    driver.raw(0, 0, 0, {"op": "renew", "peers": ("a", "c")})
    driver.tick(LEASE_MS)
    driver.ok(report("d"))
    listed = driver.query(ReadAgents())["agents"]
    assert [(row["peer"], row["state"]) for row in listed] == [(p, "live") for p in "acd"]
    for on in ("", "gpu=a", "gpu=b", "gpu=c"):
        driver.ok(place("m", on))
    word, text = driver.refused(place("m", "gpu=d"))
    assert (word, "4 placements in this cluster, limit 4" in text) == ("limit_reached", True)
    driver.ok(place("m", "gpu=c", copies=2))


def test_those_that_went_are_forgotten_after_a_while(driver: Driver) -> None:
    """Broken: the list of agents has hosts that were scrapped a year ago."""
    driver.tick(LEASE_MS)
    states = [row["state"] for row in driver.query(ReadAgents())["agents"]]
    assert states == ["gone", "gone"]
    assert driver.machine.next_expiry_ms() == LEASE_MS + LIMITS.agent_gone_ms
    driver.tick(LEASE_MS + LIMITS.agent_gone_ms)
    assert driver.query(ReadAgents())["agents"] == []


def test_a_tracker_from_a_snapshot_assigns_alike(driver: Driver) -> None:
    """Broken: after a restart an agent hears of other placements, and fetches for nothing."""
    driver.ok(place("m", copies=1))
    driver.ok(place("m@stable", "gpu=h200", ttl_ms=60_000))
    driver.ok(report("a", "gpu=h200", reports=((content("two"), "fetching", 1, 2, ""),)))
    loaded = TrackerMachine.restore(driver.machine.snapshot(), LIMITS)
    assert loaded.state_hash == driver.machine.state_hash
    for peer in ("a", "b"):
        found = loaded.placements.assignments(peer)
        assert found == driver.machine.placements.assignments(peer)
    assert loaded.query(ReadRollout("m@stable")) == driver.query(ReadRollout("m@stable"))
    new = driver.machine.for_new_cluster(1_000)
    assert new.query(ReadPlacements())["placements"][0]["hosts"] == 0
    assert new.query(ReadAgents())["agents"] == []


def test_nobody_takes_the_places_of_all_others() -> None:
    """Broken: one reader reports ten thousand agents, and the hosts of others are refused."""
    driver = Audited(BOB, MachineLimits(agents_per_key_max=2, placements_per_key_max=1))
    driver.ok(publish("m", "one"))
    for peer in ("a", "b"):
        driver.ok(report(peer))
    driver.ok(report("a", "gpu=a"))
    assert driver.refused(report("c")) == (
        "limit_reached",
        "2 agents of yours, limit 2; 'c' was not added",
    )
    driver.ok(place("m"))
    word, text = driver.refused(place("m", "gpu=a"))
    assert (word, "1 placements of yours, limit 1" in text) == ("limit_reached", True)
    driver.become(ANN)
    driver.ok(report("c"))
    driver.ok(place("m", "gpu=a"))


@pytest.mark.full
def test_all_placements_on_one_agent_fit_into_a_reply() -> None:
    """Broken: one placement more, and the agents never hear of any again."""
    limits = MachineLimits()
    driver = Audited(BOSS)
    driver.raw(0, 0, 0, {"op": RAISE_VERSION, "version": 5})
    driver.ok({**report("a"), "op": "register_agent", "run": 1})
    space = "n" * 100
    signature = Signature(1, bytes(16), bytes(32), 1, bytes(64)).packed()
    for number in range(limits.placements_max):
        name = f"{space}/{number:0{NAME_BYTES_MAX - len(space) - 1}}"
        more = {"owner": "o" * 128, "group": "g" * 128, "signature": signature}
        driver.ok(publish(name, name, **more))
        driver.ok({"op": "tag", "name": name, "tag": "t" * 63, "version": 1})
        placed = {**place(f"{name}@{'t' * 63}"), "at_once": 1}
        driver.ok(placed)
        ask = {"op": "turn", "peer": "a", "run": 1, "version": 1, "step": "ask"}
        driver.ok({**ask, "name": placed["name"], "content": content(name)})
        driver.ok({"op": "keep", "name": name})
    reply = driver.machine.placements.assignments("a")
    assert len(reply["kept"]) == copies.TO_FETCH_MAX
    assert len(reply["assignments"]) == limits.placements_max
    assert len(wire.pack(reply)) < WireLimits().client_frame_bytes_max - 1_000


def test_an_agent_gets_only_what_its_owner_may_see() -> None:
    """Broken: a placement copies the files of a closed namespace to everybody's machines."""
    driver = Audited(ANN)
    driver.ok({"op": "create_namespace", "namespace": "models"})
    driver.ok(publish("models/a", "one"))
    driver.ok(report("of-ann"))
    assert driver.ok(place("models/a"))["hosts"] == 1
    driver.become(BOB)
    assert driver.refused(place("models/a"))[0] == "forbidden"
    assert driver.refused(unplace("models/a"))[0] == "forbidden"
    driver.ok(report("of-bob"))
    assert len(assigned(driver, "of-bob")) == 1
    driver.become(ANN)
    driver.ok({"op": "close_namespace", "namespace": "models", "closed": True})
    assert (assigned(driver, "of-bob"), len(assigned(driver, "of-ann"))) == ([], 1)
    assert driver.ok(place("models/a", copies=2))["hosts"] == 1
    bob = Actor(*BOB)
    assert driver.machine.query(ReadPlacements(), bob)["placements"] == []
    with pytest.raises(Exception, match="no file is named 'models/a'"):
        driver.machine.query(ReadRollout("models/a"), bob)
    driver.ok({"op": "grant", "namespace": "models", "user": BOB[2], "role": "reader"})
    assert len(assigned(driver, "of-bob")) == 1
    trail = driver.trail()
    assert ("ann", "place", "models/a", "2 copies on all hosts") in trail
    assert not any(action == "report_agent" for _, action, *_ in trail)


def test_an_agent_whose_owner_has_lost_rights_gets_less() -> None:
    """Broken: who is no operator any more is still told what a closed namespace has, or one tracker
    says so and another one not."""
    driver = Audited(ANN)
    driver.ok({"op": "create_namespace", "namespace": "models"})
    driver.ok({"op": "close_namespace", "namespace": "models", "closed": True})
    driver.ok(publish("models/a", "one"))
    driver.become(BOSS)
    driver.ok(report("host"))
    driver.ok(place("models/a", copies=1))
    assert len(assigned(driver, "host")) == 1
    driver.become(("reader", *BOSS[1:]))
    driver.ok(report("host"))
    assert assigned(driver, "host") == []
    driver.become(BOSS)
    driver.ok(report("host"))
    assert len(assigned(driver, "host")) == 1


def test_hosts_that_went_make_room_for_those_of_the_same_owner() -> None:
    """Broken: machines that live for minutes use up the agents of their owner for an hour."""
    driver = Audited(ANN, MachineLimits(agents_per_key_max=2))
    driver.ok(report("of-ann"))
    driver.become(BOB)
    driver.ok(report("a"))
    driver.ok(report("b"))
    driver.tick(LEASE_MS)
    driver.ok(report("b"))
    driver.ok(report("c"))
    listed = driver.query(ReadAgents())["agents"]
    assert [(one["peer"], one["state"]) for one in listed] == [
        ("b", "live"),
        ("c", "live"),
        ("of-ann", "gone"),
    ]
    assert driver.refused(report("d"))[0] == "limit_reached"


def test_what_is_closed_costs_no_long_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a team publishes a hundred placed names at once, or lists them, and the trackers look
    at ten thousand agents for each before they do anything else."""
    monkeypatch.setattr(placements, "SLICE_WEIGHTS", 1)
    driver = Audited(ANN)
    driver.ok({"op": "create_namespace", "namespace": "models"})
    driver.ok({"op": "close_namespace", "namespace": "models", "closed": True})
    for peer in ("a", "b"):
        driver.ok(report(peer, f"is={peer}"))
        driver.ok(publish(f"models/{peer}", "one"))
        driver.ok(place(f"models/{peer}", f"is={peer}"))
        assert len(assigned(driver, peer)) == 1
    affected(driver)
    for peer in ("a", "b"):
        driver.ok(publish(f"models/{peer}", "two", replace=True))
    assert (affected(driver), driver.machine.placements.has_changed) == (["a"], True)
    assert (affected(driver), driver.machine.placements.has_changed) == (["b"], False)

    page = driver.machine.query(ReadPlacements(), Actor(*ANN))
    assert ([one["on"] for one in page["placements"]], page["more"]) == (["is=a"], True)
    page = driver.machine.query(ReadPlacements(after="models/a", after_on="is=a"), Actor(*ANN))
    assert ([one["hosts"] for one in page["placements"]], page["more"]) == ([1], False)
