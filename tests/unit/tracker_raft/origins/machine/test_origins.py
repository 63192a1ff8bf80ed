"""Origins: who reads which part, and what becomes of it when readers die or files change."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import ANN, BOB, Audited
from machine_driver import Driver, content, join, publish

from tracker_raft.config import MachineLimits
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.fleet.protocol.placements import ReadRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.origins.protocol.operations import Origins, ReadOrigin
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.operation_list import parse
from tracker_raft.protocol.swarm import Peers

URL = "https://example.org/a.bin"
LIMITS = MachineLimits()
DRAFT = content("draft")
H = b"h" * 32


def bind(name: str = "a", **more: Any) -> dict[str, Any]:
    return {"op": "bind_origin", "name": name, "url": URL, **more}


def claim(peer: str = "p", **more: Any) -> dict[str, Any]:
    return {"op": "claim_part", "name": "a", "peer": peer, "draft": DRAFT, **more}


def first_claim(peer: str = "p") -> dict[str, Any]:
    """That of the description."""
    return claim(peer, draft=b"")


def describe(fence: int, pieces: int = 6, **more: Any) -> dict[str, Any]:
    found = {"draft": DRAFT, "manifest_bytes": 9, "size": 99, "pieces": pieces, "part_pieces": 4}
    return {"op": "describe_origin", "name": "a", "peer": "p", "fence": fence, **found, **more}


def report(part: int, fence: int, count: int = 0, **more: Any) -> dict[str, Any]:
    fields = {"peer": "p", "part": part, "fence": fence, "hashes": H * count}
    return {"op": "report_part", "name": "a", **fields, **more}


def release(part: int, fence: int, **more: Any) -> dict[str, Any]:
    return {"op": "release_part", "name": "a", "peer": "p", "part": part, "fence": fence, **more}


def begun(**more: Any) -> Driver:
    """An origin of two parts, with 4 and 2 pieces."""
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    driver.ok(bind(**more))
    assert driver.ok(first_claim())["part"] == 0
    driver.ok(describe(1))
    return driver


def parts_of(driver: Driver, seen: int = 0) -> list[tuple[int, int]]:
    """Numbers of the changed parts, and how many hashes they have."""
    found = driver.query(ReadOrigin("a", seen))["parts"]
    return [(part, len(hashes) // 32) for part, hashes in found]


def test_each_part_has_one_reader() -> None:
    """Broken: two peers read the same bytes, or nobody reads the last ones."""
    driver = begun()
    one, two = driver.ok(claim("p")), driver.ok(claim("q"))
    assert [(one["part"], one["fence"]), (two["part"], two["fence"])] == [(1, 2), (2, 3)]
    assert driver.ok(claim("r")) == {"fence": 0}
    assert not driver.query(ReadOrigin("a"))["free"]
    driver.ok(report(1, 2, 3))
    assert parts_of(driver) == [(1, 3)]
    driver.ok(report(1, 2, 1, done=3))
    assert parts_of(driver) == [(1, 4)]
    assert driver.refused(report(1, 2))[0] == "conflict", "a complete part has no claim"
    assert driver.ok(claim("r")) == {"fence": 0}


def test_a_dead_reader_loses_its_part_and_a_late_one_is_refused() -> None:
    """Broken: the part of a killed peer is never read, or two readers report different bytes."""
    driver = begun()
    driver.ok(claim())
    driver.ok(report(1, 2, 1))
    driver.tick(driver.machine.time_ms + LIMITS.origin_claim_ms)
    taken = driver.ok(claim("q"))
    assert (taken["part"], taken["fence"]) == (1, 3)
    word, text = driver.refused(report(1, 2, 1, done=1))
    assert (word, "nothing was recorded" in text) == ("conflict", True)
    driver.ok(report(1, 3, 3, peer="q", done=1))
    assert parts_of(driver) == [(1, 4)]


def test_a_report_renews_the_claim() -> None:
    """Broken: a slow origin takes the part away from the peer that reads it."""
    driver = begun()
    driver.ok(claim())
    for _ in range(3):
        driver.tick(driver.machine.time_ms + LIMITS.origin_claim_ms - 1)
        driver.ok(report(1, 2))
    assert driver.ok(claim("q"))["part"] == 2


def test_hashes_must_continue_those_that_are_known() -> None:
    """Broken: a repeated or misplaced report moves all further hashes of the part."""
    driver = begun()
    driver.ok(claim())
    driver.ok(report(1, 2, 2))
    for wrong in (report(1, 2, 1), report(1, 2, 1, done=1), report(1, 2, 3, done=2)):
        assert driver.refused(wrong)[0] == "conflict"
    assert parts_of(driver) == [(1, 2)]


def test_readers_get_only_what_is_new() -> None:
    """Broken: a thousand peers fetch all hashes again, several times a second."""
    driver = begun()
    driver.ok(claim())
    driver.ok(claim("q"))
    driver.ok(report(1, 2, 4))
    seen = driver.query(ReadOrigin("a"))["revision"]
    assert parts_of(driver, seen) == []
    driver.ok(report(2, 3, 1, peer="q"))
    assert parts_of(driver, seen) == [(2, 1)]


def test_a_changed_origin_begins_anew() -> None:
    """Broken: a file made of two versions is published."""
    driver = begun()
    driver.ok(claim())
    driver.ok(claim("q"))
    driver.ok(report(1, 2, 2))
    driver.ok(release(1, 2, changed=True, reason="its ETag changed"))
    shown = driver.query(ReadOrigin("a"))["origin"]
    assert (shown["draft"], shown["known"], shown["reason"]) == (b"", 0, "its ETag changed")
    assert driver.refused(report(2, 3, 1, peer="q"))[0] == "conflict"
    assert driver.ok(claim("q")) == {"fence": 0}, "it would read parts of other files"
    assert driver.ok(first_claim("q"))["part"] == 0


def test_what_no_peer_has_any_more_is_read_again() -> None:
    """Broken: the only peer with a piece dies, and nobody ever gets the file."""
    driver = begun()
    driver.ok(claim())
    driver.ok(report(1, 2, 4))
    assert driver.ok(claim("q", lost=1)) == {"fence": 0}, "others may not know the reader yet"
    driver.tick(driver.machine.time_ms + LIMITS.origin_claim_ms)
    again = driver.ok(claim("q", lost=1))
    assert again["part"] == 1
    assert driver.ok(claim("r", lost=1)) == {"fence": 0}
    driver.ok(report(1, again["fence"], peer="q"))
    driver.ok(release(1, again["fence"], peer="q"))
    assert parts_of(driver) == [(1, 4)]


def test_one_peer_reads_an_origin_without_ranges() -> None:
    """Broken: another peer takes the next part and reads everything before it once more."""
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    driver.ok(bind())
    driver.ok(first_claim())
    driver.ok(describe(1, in_order=True))
    driver.ok(claim())
    driver.ok(report(1, 2, 4))
    assert driver.ok(claim("q")) == {"fence": 0}
    assert driver.ok(claim())["part"] == 2
    driver.tick(driver.machine.time_ms + LIMITS.origin_claim_ms)
    assert driver.ok(claim("q"))["part"] == 2


def test_the_limits_of_an_origin_are_shared_by_its_readers() -> None:
    """Broken: a hundred agents open a hundred connections, and the server bans the site."""
    driver = begun(readers=2, bytes_s=1000)
    assert driver.ok(claim())["bytes_s"] == 1000
    assert driver.ok(claim("q"))["bytes_s"] == 500
    assert driver.ok(claim("r")) == {"fence": 0}


def test_a_published_name_has_no_origin_any_more() -> None:
    """Broken: hashes stay for ever, or the next fetch reads the origin instead of asking peers."""
    driver = begun()
    with pytest.raises(NotFound, match="is bound to an origin and not published yet"):
        driver.query(Lookup("a"))
    driver.ok(claim())
    driver.ok(report(1, 2, 2))
    driver.ok(publish("a", "whole"))
    assert driver.query(Origins())["origins"] == []
    assert driver.refused(report(1, 2, 1, done=2))[0] == "not_found"
    assert driver.refused(bind())[0] == "conflict"
    assert driver.machine.state_hash == TrackerMachine.restore(driver.machine.snapshot()).state_hash


def test_publishes_that_run_together_end_bindings_too() -> None:
    """Broken: the fast path for new names leaves an origin behind."""
    driver = begun()
    driver.ok(bind("b"))
    row = "publish", "a", content("x"), 1, 1, 16384
    driver.entry((driver.session, driver.seq + 1, 1, row))
    assert [one["name"] for one in driver.query(Origins())["origins"]] == ["b"]


def test_a_binding_is_repeated_but_not_replaced_in_passing() -> None:
    """Broken: a retry fails, or a typing error reads another file under a known name."""
    driver = begun()
    assert driver.ok(bind()) == {"created": False}
    assert driver.refused(bind(url="https://example.org/b"))[0] == "conflict"
    driver.ok({"op": "unbind_origin", "name": "a"})
    assert driver.refused({"op": "unbind_origin", "name": "a"})[0] == "not_found"
    assert driver.ok(bind(url="https://example.org/b")) == {"created": True}


def test_work_that_nobody_goes_on_with_is_forgotten() -> None:
    """Broken: the hashes of abandoned fetches fill the trackers, or those of a swarm vanish."""
    driver = begun()
    driver.ok(claim())
    driver.ok(report(1, 2, 4))
    driver.ok(bind("b"))
    driver.ok(join("p", "draft", lease_ms=3_600_000))
    other = {**first_claim(), "name": "b"}
    driver.tick(driver.machine.time_ms + LIMITS.origin_idle_ms)
    driver.session, driver.seq = driver.open(), 0
    driver.ok(join("p", "draft"))
    driver.ok(other)
    assert parts_of(driver) == [(1, 4)], "a peer serves it"
    driver.tick(driver.machine.time_ms + LIMITS.origin_idle_ms)
    driver.session, driver.seq = driver.open(), 0
    driver.ok(other)
    assert parts_of(driver) == []
    assert driver.query(ReadOrigin("a"))["origin"]["url"] == URL


def test_a_state_with_origins_survives_a_snapshot() -> None:
    """Broken: a tracker that restarts gives parts away twice."""
    driver = begun()
    driver.ok(claim())
    driver.ok(claim("q"))
    driver.ok(report(1, 2, 3))
    driver.ok(bind("b", sha256=content("b")))
    again = TrackerMachine.restore(driver.machine.snapshot())
    assert again.state_hash == driver.machine.state_hash
    assert again.query(ReadOrigin("a")) == driver.query(ReadOrigin("a"))
    fresh = driver.machine.for_new_cluster(10_000)
    assert [one["known"] for one in fresh.query(Origins())["origins"]] == [0, 0]


def test_a_draft_with_the_id_of_a_closed_content_does_not_open_it() -> None:
    driver = Audited(ANN)
    driver.ok({"op": "create_namespace", "namespace": "closed"})
    driver.ok({"op": "close_namespace", "namespace": "closed"})
    driver.ok(publish("closed/model", "draft"))
    driver.ok(join("p", "draft"))
    driver.ok(bind("a"))
    driver.ok(first_claim())
    driver.ok(describe(1))
    assert driver.machine.may_fetch(Actor(*ANN), DRAFT)
    assert not driver.machine.may_fetch(Actor(*BOB), DRAFT)
    assert driver.machine.query(Peers(DRAFT), Actor(*BOB))["total"] == 0


def test_only_who_sees_a_name_reads_its_origin() -> None:
    """Broken: a stranger learns what a closed namespace will have, or gets its pieces."""
    driver = Audited(ANN)
    driver.ok({"op": "create_namespace", "namespace": "a"})
    driver.ok({"op": "close_namespace", "namespace": "a"})
    driver.ok(bind("a"))
    driver.ok(first_claim())
    driver.ok(describe(1))
    driver.ok(join("p", "draft"))
    ann, bob = Actor(*ANN), Actor(*BOB)
    machine = driver.machine
    assert machine.may_fetch(ann, DRAFT)
    assert not machine.may_fetch(bob, DRAFT)
    assert machine.query(Peers(DRAFT), ann)["total"] == 1
    assert machine.query(Peers(DRAFT), bob)["total"] == 0
    assert machine.query(Origins(), bob)["origins"] == []
    with pytest.raises(NotFound, match="is not bound to an origin"):
        machine.query(ReadOrigin("a"), bob)
    driver.become(BOB)
    assert driver.refused(claim())[0] == "not_found"
    assert driver.refused({"op": "unbind_origin", "name": "a"})[0] == "forbidden"
    assert driver.trail()[-1] == ("ann", "bind_origin", "a", URL)


@pytest.mark.parametrize(
    "url",
    [
        "https://me:secret@host/a",
        "https://token@host/a",
        "https://host/a?X-Amz-Signature=abc",
        "https://host/a?v=1&sig=abc",
        "https://host/a?access_token=abc",
        "https://host/a?apikey=abc",
    ],
)
def test_a_url_with_credentials_is_refused_and_not_repeated(url: str) -> None:
    """Broken: a password is replicated to every tracker, its backups and the audit trail."""
    with pytest.raises(BadRequest, match="credentials") as refused:
        parse(bind(url=url))
    assert "secret" not in str(refused.value)
    assert "abc" not in str(refused.value)


@pytest.mark.parametrize("url", [URL, "s3://bucket/pre/fix/", "https://host/a@v1?versionId=3"])
def test_other_urls_are_taken(url: str) -> None:
    """Broken: an ordinary file cannot be bound."""
    assert parse(bind(url=url)).to_wire()["url"] == url


def test_a_rollout_tells_why_an_origin_cannot_be_read() -> None:
    """Broken: 'rollout --wait' waits for a server that is down, and does not say so."""
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
    driver.ok(bind())
    driver.ok({"op": "report_agent", "peer": "p", "host": "h", "lease_ms": 60_000})
    driver.ok({"op": "place", "name": "a"})
    driver.ok(first_claim())
    driver.ok(release(0, 1, reason="404"))
    (host,) = driver.query(ReadRollout("a"))["hosts"]
    assert (host["state"], host["message"]) == ("waiting", "404")
