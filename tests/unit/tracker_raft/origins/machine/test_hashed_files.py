"""Files that readers bind by their hash."""

import pytest
from machine_driver import Driver, content

from peer.content.manifest import content_id
from peer.origins.draft import draft_of, part_pieces_for
from peer.origins.files import OriginFile
from tracker_raft.config import MIB, MachineLimits
from tracker_raft.errors import NotFound
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.hashed_files import hashed_draft, hashed_name, version_of
from tracker_raft.origins.protocol.operations import Origins, ReadOrigin


def at_version(version, **limits):
    driver = Driver(MachineLimits(**limits))
    driver.entry((0, 0, 0, {"op": "raise_version", "version": version}))
    return driver


def bind(label, size=MIB):
    return {"op": "bind_hash", "digest": content(label), "size": size}


def state(driver, label, size=MIB):
    try:
        return driver.query(ReadOrigin(hashed_name(content(label), size)))["origin"]
    except NotFound:
        return None


@pytest.mark.parametrize("size", [1, MIB // 2 + 1, 300 * MIB, 2 << 30, (2 << 30) + 1, 512 << 30])
@pytest.mark.parametrize("digest", [b"g" * 20, b"s" * 32])
def test_trackers_and_peers_make_the_same_draft(digest, size):
    draft = draft_of([OriginFile("", size, version_of(digest))])
    encoded, pieces = draft.encode(), draft.pieces.count
    part_pieces = part_pieces_for(size, pieces, draft.piece_bytes)
    expected = content_id(encoded), len(encoded), size, pieces, part_pieces
    assert hashed_draft(digest, size) == expected


def test_it_needs_version_4():
    assert at_version(3).refused(bind("a"))[0] == "unsupported"


def test_no_caller_can_give_it_another_draft():
    """Broken: a reader gets tickets for the content of a closed namespace."""
    driver = at_version(4)
    driver.ok(bind("a"))
    draft, held = state(driver, "a")["draft"], {"name": hashed_name(content("a"), MIB), "peer": "p"}
    claim = driver.ok({"op": "claim_part", **held, "draft": draft})
    part = {**held, "part": claim["part"], "fence": claim["fence"]}
    driver.ok({"op": "report_part", **part, "hashes": b"h" * 32})
    driver.ok({"op": "release_part", **part, "changed": True})
    assert (state(driver, "a")["draft"], state(driver, "a")["known"]) == (draft, 0)
    assert driver.ok({"op": "claim_part", **held}) == {"fence": 0}


@pytest.mark.parametrize("limit", [{"origins_max": 2}, {"origin_pieces_max": 4}])
def test_the_least_recently_used_one_makes_room_and_publishers_keep_theirs(limit):
    driver = at_version(4, **limit)
    for minute, label in enumerate("abac"):
        driver.tick(minute * 60_000)
        driver.ok(bind(label))
    assert [label for label in "abc" if state(driver, label)] == ["a", "c"]
    driver.ok({"op": "bind_origin", "name": "x", "url": "https://example.org/x"})
    assert [one["name"] for one in driver.query(Origins())["origins"]] == ["x"]


def test_a_file_beyond_the_limit_evicts_nothing():
    driver = at_version(4, origin_pieces_max=4)
    driver.ok(bind("a"))
    assert driver.refused(bind("b", 3 * MIB))[0] == "limit_reached"
    assert state(driver, "a")


def test_it_survives_a_snapshot_and_stays_out_of_a_new_cluster():
    driver = at_version(4)
    driver.ok(bind("a"))
    again = TrackerMachine.restore(driver.machine.snapshot())
    assert again.state_hash == driver.machine.state_hash
    assert state(again, "a") == state(driver, "a")
    assert state(driver.machine.for_new_cluster(10_000), "a") is None
