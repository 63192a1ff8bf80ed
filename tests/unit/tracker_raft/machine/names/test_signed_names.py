"""Signatures of publishers in the replicated state: kept with what they are of, and in order."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from machine_driver import Driver, content, publish, publish_many
from signer import NUMBERS, Signer

from tracker_raft.errors import NotFound
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.batches import NextVersions
from tracker_raft.protocol.files import List, Lookup, Versions
from tracker_raft.protocol.signatures import SIGNATURE_BYTES
from tracker_raft.versions import NEWEST

ANN, BOB = Signer(1), Signer(2)


def risen() -> Driver:
    driver = Driver()
    driver.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))
    return driver


def signed(name: str, version: int, label: str, time_ms: int, **more: Any) -> dict[str, Any]:
    signature = ANN.publication(name, version, content(label), time_ms)
    return publish(name, label, signature=signature, **more)


def signatures(driver: Driver, operation: Any) -> list[bytes]:
    files = driver.query(operation)["files"]
    return [record.get("signature", b"") for record in files]


def three_versions() -> Driver:
    """``a`` with versions 1 to 3, signed at 10, 20 and 30."""
    driver = risen()
    for version, label in enumerate("xyz", 1):
        driver.ok(signed("a", version, label, 10 * version, replace=True))
    return driver


def test_a_version_is_shown_with_its_signature_everywhere() -> None:
    """Broken: clients cannot verify what they look up, list or watch."""
    driver = three_versions()
    expected = [ANN.publication("a", n, content(label), 10 * n) for n, label in enumerate("xyz", 1)]
    assert signatures(driver, Versions("a")) == expected
    assert signatures(driver, Lookup("a@v2")) == expected[1:2]
    assert signatures(driver, Lookup("a")) == signatures(driver, List()) == expected[2:]
    assert signatures(driver, Lookup(content=content("x"))) == expected[:1]
    changes = [unpack(change).file for change in driver.machine.changes.since((0, 0))]
    assert [file.signature for file in changes] == expected


@pytest.mark.parametrize(
    ("version", "time_ms", "expected"),
    [
        (3, 40, "for version 3 at time 40, expected version 4 and a time after 30"),
        (5, 40, "for version 5"),
        (4, 30, "a time after 30"),
    ],
)
def test_a_signature_for_another_version_or_an_older_one_is_refused(
    version: int, time_ms: int, expected: str
) -> None:
    """Broken: a version gets a signature that no client accepts, or looks older than the last."""
    driver = three_versions()
    word, text = driver.refused(signed("a", version, "new", time_ms, replace=True))
    assert (word, expected in text) == ("outdated", True), text
    assert driver.refused(signed("new", 2, "new", 40))[0] == "outdated"
    assert driver.ok(signed("a", 4, "new", 31, replace=True))["created"]


def test_the_next_versions_are_told() -> None:
    """Broken: a client signs again and again for a version that is taken."""
    driver = three_versions()
    driver.ok({"op": "remove", "name": "a@v3"})
    assert driver.query(NextVersions(("a", "free")))["next"] == [(4, 20), (1, 0)]


def test_the_newest_content_again_changes_nothing_whatever_signs_it() -> None:
    """Broken: who shares a file that is published already is refused."""
    driver = three_versions()
    assert not driver.ok(signed("a", 1, "z", 5))["created"]
    assert driver.refused(signed("a", 1, "other", 50))[0] == "conflict"


def test_many_are_published_with_a_signature_each() -> None:
    """Broken: a batch is not signed, or each file has the signature of another."""
    driver = risen()

    def batch(versions: tuple[int, ...], labels: str, time_ms: int) -> list[bytes]:
        files = [
            (f"f/{n}", content(label), *NUMBERS, "", "", True) for n, label in enumerate(labels)
        ]
        signed = [
            (name, version, of) for version, (name, of, *_) in zip(versions, files, strict=True)
        ]
        fields, signatures = ANN.batch(signed, time_ms)
        operation.update({**publish_many(*files), **fields})
        return signatures

    operation: dict[str, Any] = {}
    first = batch((1,) * 6, "uvwxyz", 10)
    assert driver.ok({**operation, "versions": []})["versions"] == [1] * 6
    assert signatures(driver, List()) == first
    batch((2, 2, 2, 2, 1, 2), "abcdez", 20)
    assert driver.refused(operation)[0] == "outdated"
    second = batch((2,) * 6, "abcdez", 20)
    assert driver.ok(operation) == {"versions": [2, 2, 2, 2, 2, 1], "unchanged": [5]}
    assert signatures(driver, List()) == [*second[:5], first[5]]
    assert {len(one) for one in first} == {SIGNATURE_BYTES + 4 * 16, SIGNATURE_BYTES + 2 * 16}


def removal(version: int, time_ms: int) -> dict[str, Any]:
    """Remove version 3 of ``a``; ``version`` is the newest then."""
    return {"op": "remove", "name": "a@v3", "pointer": BOB.pointer("a", "", version, time_ms)}


def pointer(driver: Driver, reference: str) -> bytes:
    (record,) = driver.query(Lookup(name=reference))["files"]
    found: bytes = record.get("pointer", b"")
    return found


def test_after_a_removal_it_is_signed_which_version_is_the_newest() -> None:
    """Broken: to clients a version that was withdrawn looks like one that a tracker hides."""
    driver = three_versions()
    for wrong in (removal(1, 40), removal(2, 30)):
        assert driver.refused(wrong)[0] == "outdated"
    driver.ok(removal(2, 40))
    assert pointer(driver, "a") == BOB.pointer("a", "", 2, 40)
    assert [bool(one.get("pointer")) for one in driver.query(Versions("a"))["files"]] == [
        False,
        True,
    ]
    assert pointer(driver, "a@v2") == b""

    driver.ok({"op": "remove", "name": "a@v1"})
    assert pointer(driver, "a")  # the newest one is the same
    assert driver.refused(signed("a", 4, "new", 40, replace=True))[0] == "outdated"
    driver.ok(signed("a", 4, "new", 41, replace=True))
    assert pointer(driver, "a") == b""


def test_a_tag_has_a_signature_of_its_own() -> None:
    """Broken: a tracker can move a tag."""
    driver = three_versions()

    def tag(version: int, time_ms: int, word: str = "stable") -> dict[str, Any]:
        signature = BOB.pointer("a", word, version, time_ms)
        return {"op": "tag", "name": "a", "tag": word, "version": version, "pointer": signature}

    driver.ok(tag(3, 50))
    assert driver.refused(tag(2, 50))[0] == "outdated"
    assert driver.refused({**tag(2, 60), "version": 1})[0] == "bad_request"
    driver.ok(tag(2, 60))
    driver.ok(tag(1, 5, "old"))
    assert pointer(driver, "a@stable") == BOB.pointer("a", "stable", 2, 60)
    assert pointer(driver, "a@old") == BOB.pointer("a", "old", 1, 5)
    assert pointer(driver, "a") == b""
    driver.ok({"op": "untag", "name": "a", "tag": "stable"})
    driver.ok({"op": "remove", "name": "a@v1"})
    with pytest.raises(NotFound):
        driver.query(Lookup(name="a@old"))
    driver.ok({"op": "tag", "name": "a", "tag": "old", "version": 2})
    assert pointer(driver, "a@old") == b""


def states() -> Iterator[Driver]:
    driver = three_versions()
    yield driver
    driver.ok({**removal(2, 40)})
    yield driver
    stable = BOB.pointer("a", "stable", 1, 1)
    driver.ok({"op": "tag", "name": "a", "tag": "stable", "version": 1, "pointer": stable})
    driver.ok({"op": "tag", "name": "a", "tag": "plain", "version": 1})
    yield driver
    files = [(name, content(name), *NUMBERS, "", "", False) for name in ("b", "c")]
    fields, _ = ANN.batch([(name, 1, of) for name, of, *_ in files], 5)
    driver.ok({**publish_many(*files), **fields})
    yield driver


def test_snapshots_and_restored_clusters_have_the_signatures() -> None:
    """Broken: after a restart or a restore, clients refuse what they accepted before."""
    for driver in states():
        machine = driver.machine
        restored = TrackerMachine.restore(machine.snapshot())
        assert restored.state_hash == machine.state_hash
        again = machine.for_new_cluster(2**36)
        for one in (restored, again):
            for operation in (Lookup(name="a"), Versions("a"), List()):
                assert one.query(operation) == machine.query(operation)
            assert [*one.records()] == [*machine.records()]
