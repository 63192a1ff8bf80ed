"""Namespaces: who may write which names, and that nobody can take those of others."""

from __future__ import annotations

from typing import Any

import pytest
from audited_machine import ANN, BOB, Audited
from machine_driver import content, join, publish, publish_many

from tracker_raft.config import MachineLimits
from tracker_raft.errors import P2PError
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.files import List, Lookup, Versions
from tracker_raft.protocol.namespaces import NamespaceMembers, Namespaces
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.retention import SetOwnRetention
from tracker_raft.protocol.swarm import Peers

BOSS = "operator", "boss", content("boss").hex(), "10.0.0.1"


def create(namespace: str = "models", **more: str) -> dict[str, Any]:
    return {"op": "create_namespace", "namespace": namespace, **more}


def grant(user: str, role: str, namespace: str = "models") -> dict[str, Any]:
    return {"op": "grant", "namespace": namespace, "user": user, "role": role}


def close(namespace: str = "models", closed: bool = True) -> dict[str, Any]:
    return {"op": "close_namespace", "namespace": namespace, "closed": closed}


def members(machine: TrackerMachine, namespace: str = "models") -> dict[str, str]:
    rows = machine.query(NamespaceMembers(namespace))["members"]
    return {row["key"]: row["role"] for row in rows}


@pytest.fixture
def owned() -> Audited:
    """Ann owns ``models``; now bob writes."""
    driver = Audited(ANN)
    driver.ok(create())
    driver.ok(publish("models/a", "a"))
    driver.become(BOB)
    return driver


WRITES = (
    publish("models/b", "b"),
    publish("models", "b"),
    publish("models/a", "b", replace=True),
    publish_many(
        ("data/x", content("x"), 1, 1, 16384, "", "", False),
        ("models/x", content("x"), 1, 1, 16384, "", "", False),
    ),
    {"op": "remove", "name": "models/a"},
    {"op": "remove", "name": "models/a@v1"},
    {"op": "tag", "name": "models/a", "tag": "stable", "version": 1},
    {"op": "untag", "name": "models/a", "tag": "stable"},
)


@pytest.mark.parametrize("write", WRITES, ids=lambda write: write["op"])
def test_only_publishers_of_a_namespace_write_its_names(
    owned: Audited, write: dict[str, Any]
) -> None:
    """Broken: every publisher can replace, tag and remove the names of others."""
    word, text = owned.refused(write)
    assert (word, "needs role publisher, and bob has none there" in text) == ("forbidden", True)
    owned.become(ANN)
    owned.ok(grant(BOB[2], "reader"))
    owned.become(BOB)
    assert owned.refused(write)[0] == "forbidden"
    owned.become(ANN)
    owned.ok(grant(BOB[2], "publisher"))
    owned.become(BOB)
    assert owned.run(write).get("error") != "forbidden"
    assert owned.refused(grant(BOB[2], "owner"))[0] == "forbidden"


def test_publishes_that_run_together_are_checked_too(owned: Audited) -> None:
    """Broken: the fast path of the state machine is a way around the owners."""
    rows = owned.row("data/a"), owned.row("models/b"), owned.row("modelsb/b")
    replies = owned.entry(*rows).replies
    assert [reply.get("error") for reply in replies] == [None, "forbidden", None]


def test_names_outside_are_open_to_all_publishers(owned: Audited) -> None:
    """Broken: a namespace of one team stops the others."""
    for name in ("model/a", "models-2/a", "data", "data/models/a"):
        owned.ok(publish(name, "a"))


def test_an_operator_may_do_everything(owned: Audited) -> None:
    """Broken: a namespace whose owner has left can never be used again."""
    owned.become(BOSS)
    owned.ok(publish("models/b", "b"))
    owned.ok(grant(BOB[2], "owner"))
    owned.ok(grant(ANN[2], ""))
    assert members(owned.machine) == {BOB[2]: "owner"}


def test_a_namespace_always_has_an_owner(owned: Audited) -> None:
    """Broken: nobody but an operator can admit anybody any more."""
    owned.become(ANN)
    for role in ("", "reader", "publisher"):
        assert owned.refused(grant(ANN[2], role))[0] == "conflict"
    owned.ok(grant(BOB[2], "owner"))
    owned.ok(grant(ANN[2], ""))
    assert owned.refused(grant(ANN[2], "owner"))[0] == "forbidden"


def test_names_of_others_cannot_be_taken(owned: Audited) -> None:
    """Broken: whoever is first to create a namespace owns what others published in it."""
    owned.ok(publish("data/b", "b"))
    owned.become(ANN)
    for wanted in (create("data"), create("new", owner=BOB[2])):
        word, text = owned.refused(wanted)
        assert (word, "operator" in text) == ("forbidden", True)
    assert owned.refused(create())[0] == "conflict"
    owned.become(BOSS)
    owned.ok(create("data", owner=BOB[2]))
    assert members(owned.machine, "data") == {BOB[2]: "owner"}


def test_dissolving_opens_the_names_to_all(owned: Audited) -> None:
    """Broken: an ended namespace still refuses, or takes its names along."""
    dissolve = {"op": "dissolve_namespace", "namespace": "models"}
    assert owned.refused(dissolve)[0] == "forbidden"
    owned.become(ANN)
    owned.ok(dissolve)
    owned.become(BOB)
    owned.ok(publish("models/a", "b", replace=True))
    assert owned.refused(dissolve)[0] == "not_found"


def test_users_are_found_by_name_and_id_but_never_guessed(owned: Audited) -> None:
    """Broken: a role goes to somebody who joined under the same name."""
    owned.become(BOSS)
    for key, name in (("1" * 64, "eve"), ("2" * 64, "eve"), ("3" * 64, "sue")):
        renewal = {"op": "renew_key", "key": key, "role": "publisher", "name": name}
        assert "ok" in owned.raw(0, 0, 0, renewal)
    assert owned.refused(grant("eve", "reader"))[0] == "conflict"
    for unknown in ("zoe", "3" * 7, "4" * 8):
        assert owned.refused(grant(unknown, "reader"))[0] == "not_found"
    assert owned.ok(grant("1" * 8, "reader")) == {"key": "1" * 64, "name": "eve"}
    assert owned.ok(grant("sue", "reader")) == {"key": "3" * 64, "name": "sue"}
    assert owned.ok(grant("eve", "")) == {"key": "1" * 64, "name": "eve"}  # the one with a role
    owned.ok({"op": "revoke", "key": "1" * 64})
    assert owned.ok(grant("eve", "reader"))["key"] == "2" * 64


def test_the_tables_are_bounded() -> None:
    """Broken: one publisher takes all namespaces, or fills the memory of every tracker."""
    limits = {"namespaces_max": 3, "namespaces_per_owner_max": 2, "namespace_members_max": 2}
    driver = Audited(ANN, MachineLimits(**limits))
    driver.ok(create("a"))
    driver.ok(create("b"))
    assert driver.refused(create("c"))[0] == "limit_reached"
    driver.ok(grant(BOB[2], "reader", "a"))
    assert driver.refused(grant("e" * 64, "reader", "a"))[0] == "limit_reached"
    driver.become(BOSS)
    driver.ok(create("c"))
    assert driver.refused(create("d"))[0] == "limit_reached"


def test_namespaces_survive_a_snapshot_and_a_restore(owned: Audited) -> None:
    """Broken: after a restart everybody may write the names of a team."""
    owned.become(ANN)
    owned.ok(close())
    machine = TrackerMachine.restore(owned.machine.snapshot())
    assert machine.state_hash == owned.machine.state_hash
    for one in (machine, machine.for_new_cluster(100)):
        assert members(one) == {ANN[2]: "owner"}
        assert one.query(Namespaces(), Actor(*BOB)) == {"namespaces": [], "more": False}
        found = one.query(Namespaces(), Actor(*ANN))
        assert found == {
            "namespaces": [{"namespace": "models", "role": "owner", "closed": True}],
            "more": False,
        }


def asked(machine: TrackerMachine, actor: Any, read: Operation) -> Any:
    """The reply, or the refusal with its text."""
    try:
        return machine.query(read, Actor(*actor))
    except P2PError as error:
        return error.to_wire()


READS = (
    List(),
    List("models/"),
    List(limit=2),
    List(after="models/a"),
    List(match="A"),
    List(match="*", limit=2),
    Lookup("models/a"),
    Lookup("models/a@v1"),
    Lookup("models/a@stable"),
    Versions("models/a"),
    Lookup(content=content("a")),
    Lookup(content=content("both")),
    Peers(content("a")),
    NamespaceMembers("models"),
    Namespaces(),
)


@pytest.mark.parametrize("read", READS, ids=repr)
def test_a_closed_namespace_looks_as_if_it_did_not_exist(owned: Audited, read: Operation) -> None:
    """Broken: others learn what a team has, from a name, a content, a page or the text of an
    error."""
    owned.become(ANN)
    for name in ("models/b/c", "models"):
        owned.ok(publish(name, "both"))
    owned.ok(join("p", "a"))
    owned.ok(close())
    empty = Audited(ANN)
    for driver in (owned, empty):
        for name in ("data/a", "models-2", "models0", "z"):
            driver.ok(publish(name, "both"))
    assert asked(owned.machine, BOB, read) == asked(empty.machine, BOB, read)
    for actor in (ANN, BOSS):
        assert asked(owned.machine, actor, read) != asked(empty.machine, actor, read)


def test_readers_see_a_closed_namespace_and_all_see_an_open_one(owned: Audited) -> None:
    """Broken: closing locks out the readers of a team, or opening shows nothing."""
    everything = owned.machine.query(List())
    owned.become(ANN)
    owned.ok(close())
    assert asked(owned.machine, BOB, List())["files"] == []
    owned.ok(grant(BOB[2], "reader"))
    assert asked(owned.machine, BOB, List()) == everything
    owned.ok(grant(BOB[2], ""))
    owned.ok(close(closed=False))
    assert asked(owned.machine, BOB, List()) == everything
    owned.become(BOB)
    assert owned.refused(close())[0] == "forbidden"


def test_pieces_are_for_those_who_see_a_name_of_the_content(owned: Audited) -> None:
    """Broken: outsiders get the pieces of a closed namespace by content id, also after the name is
    gone; or a name elsewhere does not open them."""
    machine, unnamed = owned.machine, content("unnamed")

    def who_may(wanted: bytes) -> list[str]:
        actors = (Actor(*row) for row in (ANN, BOB, BOSS))
        return [actor.name for actor in actors if machine.may_fetch(actor, wanted)]

    assert who_may(content("a")) == who_may(unnamed) == ["ann", "bob", "boss"]
    owned.become(ANN)
    owned.ok(close())
    assert who_may(content("a")) == ["ann", "boss"]
    owned.ok(grant(BOB[2], "reader"))
    assert who_may(content("a")) == ["ann", "bob", "boss"]
    owned.ok(grant(BOB[2], ""))
    owned.ok(publish("data/a", "a"))
    assert who_may(content("a")) == ["ann", "bob", "boss"]
    owned.ok({"op": "remove", "name": "data/a"})
    assert who_may(content("a")) == ["ann", "boss"]
    owned.ok({"op": "remove", "name": "models/a"})
    assert who_may(content("a")) == who_may(unnamed) == ["boss"]


def test_the_pieces_of_a_dropped_version_are_for_those_who_see_its_name(owned: Audited) -> None:
    owned.entry((0, 0, 0, {"op": "raise_version", "version": 10}))
    owned.become(ANN)
    owned.ok(close())
    owned.ok(publish("models/a", "b", replace=True))
    assert owned.ok(SetOwnRetention("models/a", 1).to_wire())["dropped"]
    assert [owned.machine.may_fetch(Actor(*one), content("a")) for one in (ANN, BOB)] == [
        True,
        False,
    ]


def test_pages_of_a_listing_skip_large_hidden_namespaces(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a listing by an outsider examines millions of hidden names, and blocks a tracker."""
    driver = Audited(ANN)
    driver.ok(create())
    driver.ok(close())
    for start in range(0, 1_000, 100):
        driver.entry(*(driver.row(f"models/{n}") for n in range(start, start + 100)))
    driver.ok(publish("z", "z"))
    looked = []
    sees = NamespaceTable.sees
    monkeypatch.setattr(
        NamespaceTable, "sees", lambda self, *args: looked.append(args) or sees(self, *args)
    )
    (file,) = asked(driver.machine, BOB, List())["files"]
    assert (file["name"], len(looked) < 5) == ("z", True)


def test_without_identity_there_are_none() -> None:
    """Broken: a cluster that nobody can prove anything to locks its users out."""
    driver = Audited(None)
    assert driver.refused(create())[0] == "unsupported"
    driver.ok(publish("models/a", "a"))
