"""Role requests: whoever needs a role asks, an owner answers, and strangers learn nothing."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import ANN, BOB, Audited
from machine_driver import content, publish

from tracker_raft.config import MachineLimits
from tracker_raft.machine.access.role_requests import ENDED_MAX
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.namespaces import NamespaceMembers
from tracker_raft.protocol.role_requests import RoleRequests

BOSS = "operator", "boss", content("boss").hex(), "10.0.0.1"
TTL_MS = MachineLimits().role_request_ttl_ms


def ask(role: str = "publisher", namespace: str = "models", message: str = "") -> dict[str, Any]:
    return {"op": "request_role", "namespace": namespace, "role": role, "message": message}


def answer(user: str, role: str = "") -> dict[str, Any]:
    return {"op": "answer_request", "namespace": "models", "user": user, "role": role}


def team(op: str, **more: Any) -> dict[str, Any]:
    return {"op": op, "namespace": "models", **more}


def shown(driver: Audited, actor: Any, **wanted: Any) -> list[tuple[str, str, str, str]]:
    rows = driver.machine.query(RoleRequests(**wanted), Actor(*actor))["requests"]
    return [(row["namespace"], row["key"], row["role"], row["state"]) for row in rows]


def members(driver: Audited) -> dict[str, str]:
    rows = driver.query(NamespaceMembers("models"))["members"]
    return {row["key"]: row["role"] for row in rows}


@pytest.fixture
def owned() -> Audited:
    """Ann owns ``models``; now bob writes."""
    driver = Audited(ANN)
    driver.ok(team("create_namespace"))
    driver.become(BOB)
    return driver


def later(driver: Audited, at_ms: int) -> None:
    """Move on, after which the client needs another session."""
    driver.tick(at_ms)
    driver.become(driver.actor)


@pytest.mark.parametrize("role", ["reader", "publisher", "owner"])
def test_an_accepted_request_gives_what_was_asked(owned: Audited, role: str) -> None:
    """Broken: an owner accepts a reader, and admits another owner."""
    assert owned.ok(ask(role, message="for the release")) == {"ttl_ms": TTL_MS}
    (row,) = owned.machine.query(RoleRequests(), Actor(*ANN))["requests"]
    assert (row["key"], row["message"], row["ttl_ms"]) == (BOB[2], "for the release", TTL_MS)
    owned.become(ANN)
    if role == "owner":
        word, text = owned.refused(answer(BOB[2], "publisher"))
        assert (word, "asks to be owner of 'models', not publisher" in text) == ("conflict", True)
    assert owned.ok(answer(BOB[2], "owner")) == {"key": BOB[2], "name": "", "role": role}
    assert members(owned) == {ANN[2]: "owner", BOB[2]: role}
    assert shown(owned, BOB) == [("models", BOB[2], role, "accepted")]
    assert shown(owned, ANN) == []
    assert owned.refused(answer(BOB[2], "owner"))[0] == "not_found"
    assert owned.trail()[-1] == ("ann", "answer_request", "models", f"{role} {BOB[2][:16]}")


def test_a_refused_request_is_not_seen_again_before_it_ends(owned: Audited) -> None:
    """Broken: whoever was refused asks again every second, and an owner has to answer."""
    owned.ok(ask())
    owned.become(ANN)
    owned.ok(answer(BOB[2]))
    owned.become(BOB)
    word, text = owned.refused(ask("reader"))
    assert (word, "refused this request" in text, "in 168 hours" in text) == (
        "conflict",
        True,
        True,
    )
    assert shown(owned, BOB) == [("models", BOB[2], "publisher", "refused")]
    assert shown(owned, ANN) == []
    later(owned, TTL_MS - 1)
    assert owned.refused(ask())[0] == "conflict"
    later(owned, TTL_MS)
    assert shown(owned, BOB) == []
    owned.ok(ask())
    assert shown(owned, ANN) == [("models", BOB[2], "publisher", "open")]


def test_asking_again_replaces_the_role_and_not_the_end(owned: Audited) -> None:
    """Broken: an owner sees the same request for ever, or several of one user."""
    owned.ok(ask("owner"))
    later(owned, 1_000)
    assert owned.ok(ask("reader")) == {"ttl_ms": TTL_MS - 1_000}
    assert shown(owned, ANN) == [("models", BOB[2], "reader", "open")]
    owned.tick(TTL_MS)
    owned.become(ANN)
    assert shown(owned, ANN) == []
    assert owned.refused(answer(BOB[2], "owner"))[0] == "not_found"


def test_only_owners_and_operators_see_and_answer_requests(owned: Audited) -> None:
    """Broken: publishers admit their friends, or read what others wrote to the owners."""
    owned.ok(ask())
    eve = "publisher", "eve", content("eve").hex(), "h"
    owned.become(ANN)
    owned.ok(team("grant", user=eve[2], role="publisher"))
    owned.become(eve)
    assert shown(owned, eve) == shown(owned, eve, namespace="models") == []
    assert owned.refused(answer(BOB[2], "publisher"))[0] == "forbidden"
    owned.become(BOSS)
    assert len(shown(owned, BOSS)) == len(shown(owned, BOSS, namespace="models")) == 1
    assert shown(owned, BOSS, namespace="model") == []
    owned.ok(answer(BOB[2], "publisher"))


def test_a_change_of_the_role_ends_the_request(owned: Audited) -> None:
    """Broken: who was admitted by hand and left again comes back by an old request."""
    owned.ok(ask("owner"))
    owned.become(ANN)
    owned.ok(team("grant", user=BOB[2], role="reader"))
    assert shown(owned, ANN) == shown(owned, BOB) == []
    owned.become(BOB)
    assert owned.refused(ask("reader"))[0] == "conflict"
    owned.ok(ask("publisher"))
    owned.ok(team("leave_namespace"))
    assert shown(owned, ANN) == shown(owned, BOB) == []
    owned.ok(ask())
    owned.become(BOSS)
    owned.ok({"op": "revoke", "key": BOB[2]})
    assert shown(owned, ANN) == shown(owned, BOB) == []


def test_who_leaves_has_no_access(owned: Audited) -> None:
    """Broken: a role cannot be given up, or stays after all."""
    assert owned.refused(team("leave_namespace"))[0] == "not_found"
    owned.become(ANN)
    word, text = owned.refused(team("leave_namespace"))
    assert (word, "Give it another owner first, or dissolve it" in text) == ("conflict", True)
    owned.ok(team("grant", user=BOB[2], role="owner"))
    owned.ok(team("leave_namespace"))
    assert members(owned) == {BOB[2]: "owner"}
    assert owned.refused(publish("models/a", "a"))[0] == "forbidden"
    assert owned.trail()[-1] == ("ann", "leave_namespace", "models", "")


def test_a_namespace_is_given_as_a_whole(owned: Audited) -> None:
    """Broken: after a hand-over there are two owners, or none."""
    assert owned.refused(team("give_namespace", user=BOB[2]))[0] == "forbidden"
    owned.become(ANN)
    owned.ok(team("give_namespace", user=ANN[2]))  # to herself
    assert members(owned) == {ANN[2]: "owner"}
    assert owned.ok(team("give_namespace", user=BOB[2])) == {"key": BOB[2], "name": ""}
    assert members(owned) == {ANN[2]: "publisher", BOB[2]: "owner"}
    owned.become(BOSS)
    owned.ok(team("give_namespace", user=ANN[2]))  # an operator has no role to lose
    assert members(owned) == {ANN[2]: "owner", BOB[2]: "owner"}


def test_the_table_is_bounded() -> None:
    """Broken: one reader fills the memory of every tracker, or the screen of an owner."""
    limits = {"role_requests_per_key_max": 2, "role_requests_per_namespace_max": 1}
    driver = Audited(ANN, MachineLimits(**limits, role_requests_max=3))
    driver.ok(ask(namespace="a"))
    driver.ok(ask(namespace="b"))
    assert "2 requests of yours, limit 2" in driver.refused(ask(namespace="c"))[1]
    driver.ok(ask("reader", namespace="b"))
    driver.become(BOB)
    assert "1 requests to 'a', limit 1" in driver.refused(ask(namespace="a"))[1]
    driver.ok(ask(namespace="c"))
    assert "3 requests in this cluster" in driver.refused(ask(namespace="d"))[1]
    later(driver, TTL_MS)
    driver.ok(ask(namespace="a"))


def test_many_ended_requests_are_removed_in_parts() -> None:
    """Broken: the first request after a quiet week blocks every tracker."""
    driver = Audited(ANN, MachineLimits(role_requests_per_key_max=2 * ENDED_MAX))
    for number in range(ENDED_MAX + 1):
        driver.ok(ask(namespace=f"n{number}"))
    later(driver, TTL_MS)
    driver.ok(ask(namespace="new"))
    rows = b"".join(driver.machine.snapshot()).count(ANN[2].encode())
    assert rows == 3  # her session, one ended request and the new one


def test_requests_come_page_by_page() -> None:
    """Broken: a long list does not fit into a reply, or a page repeats the one before."""
    driver = Audited(ANN)
    names = ["a", "a-b", "a.b", "ab", "ü"]
    for name in names:
        driver.ok(ask(namespace=name))
    found, after = [], ""
    for last in (False, False, True):
        page = driver.machine.query(RoleRequests(after=after, limit=2), Actor(*ANN))
        assert page["more"] is not last
        found += page["requests"]
        after = f"{found[-1]['namespace']}/{found[-1]['key']}"
    assert sorted(row["namespace"] for row in found) == sorted(names)


def test_requests_survive_a_snapshot_and_not_a_restore(owned: Audited) -> None:
    """Broken: a restarted tracker forgets who asked, and differs from the others."""
    owned.ok(ask(message="ü"))
    machine = TrackerMachine.restore(owned.machine.snapshot())
    assert machine.state_hash == owned.machine.state_hash
    found = machine.query(RoleRequests(), Actor(*ANN))
    assert found == owned.machine.query(RoleRequests(), Actor(*ANN)) != {"requests": []}
    assert machine.for_new_cluster(100).query(RoleRequests(), Actor(*ANN))["requests"] == []


def test_without_identity_there_are_none() -> None:
    """Broken: a request that nobody can ever accept is taken."""
    driver = Audited(None)
    assert driver.refused(ask())[0] == "unsupported"
    assert driver.refused(team("leave_namespace"))[0] == "not_found"
