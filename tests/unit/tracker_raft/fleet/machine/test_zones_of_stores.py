"""The instances of a store have zones of their own, in which the fleet can keep no copy."""

import pytest
from fleet.copy_fleet import Fleet

from tracker_raft.fleet.machine.copies.choice import Choice
from tracker_raft.fleet.protocol.copies import KeepVersion, RegisterAgent
from tracker_raft.fleet.protocol.stores import OpenInstance
from tracker_raft.versions import NEWEST


@pytest.fixture
def fleet():
    fleet = Fleet(NEWEST)
    for number in range(20):
        fleet.enter(f"a{number}")
    fleet.do(KeepVersion("m", 2))
    for peer in fleet.chosen():
        fleet.hold(peer, "one")
    for name in "xyz":
        fleet.do(OpenInstance(name, "s", name, "h:1", 1, 1, 0, 0))
        fleet.do(RegisterAgent(name, f"s:{name}", f"zone={name}", store="s"))
    fleet.wait()
    return fleet


def test_a_review_does_not_search_the_fleet_for_the_zones_of_a_store(fleet, monkeypatch):
    searches = []
    monkeypatch.setattr(Choice, "_newcomers", lambda *asked: searches.append(asked) or [])
    fleet.enter("a20")
    fleet.wait()
    assert not searches


def test_a_copy_still_moves_to_a_new_zone_of_the_fleet(fleet):
    fleet.enter("b", zone="b")
    assert fleet.assigned("b") == ["m@v1"]
