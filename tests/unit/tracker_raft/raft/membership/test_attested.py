"""Lists of members that others show: which of them a node believes, and what follows."""

from __future__ import annotations

from copy import replace

import pytest
from members_driver import FOUNDING, HERE, RAFT, config, entry, hello, known, membership, trusted

from tracker_raft.config import Address, Member
from tracker_raft.errors import BadRequest
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.attested import Attested
from tracker_raft.raft.membership.configuration import Configuration
from tracker_raft.raft.membership.members import IndexedConfiguration, Membership

THREE = known(FOUNDING)
WITH_4 = THREE.with_learner("n4", "of n4", RAFT, HERE).with_voter("n4")
ALL_NEW = WITH_4.without("n2").without("n3").without("n1")


JOINING = tuple(Member(node, Address("127.0.0.1", 1)) for node in ("n1", "n2", "n3", "n4"))


def of(node: str) -> str:
    return f"of {node}"


def told(index: int, members: Configuration, *, settled: bool = True) -> Attested:
    """As an honest member shows them."""
    return attested.read("p2p", attested.attest("p2p", index, members, settled=settled))


def forge(index: int, newer: Configuration, known_to_it: tuple[str, ...]) -> Attested:
    """As one shows them that knows the storage ids of those alone."""
    facts = {member.node: member.storage_id for member in newer.members}
    facts |= {node: storage_id for node, _, storage_id in newer.retired}
    members = tuple(
        replace(member, storage_id=member.storage_id if member.node in known_to_it else "guessed")
        for member in newer.members
    )
    retired = tuple(
        (node, number, facts[node] if node in known_to_it else "guessed")
        for node, number, _ in newer.retired
    )
    return told(index, Configuration(members, retired))


def test_who_missed_all_changes_believes_what_its_members_seal() -> None:
    """Broken: whoever was away while all others were replaced can never come back."""
    away = membership()
    away.added(entry(5, THREE))
    newer = WITH_4.without("n2").without("n3")
    assert away.shown(told(90, newer), of)
    here = away.allowed()
    assert here.judge(hello("n4")) is None and here.is_shown("n4", "of n4")
    assert here.judge(hello("n4", "another")) is not None, "not that directory"
    assert [member.node for member in here.others] == ["n2", "n3", "n4"]
    found = trusted(here, n2="of n2", n4="of n4")
    assert found.members == {"n2"}, "it decides nothing"
    assert found.leaders == found.candidates == {"n2", "n4"}
    assert away.other_voters == {"n2", "n3"} and away.removed is None
    away.added(entry(90, newer))
    away.committed(90, 90)
    assert away.allowed().shown == ()


@pytest.mark.parametrize("known_to_it", [(), ("n1",), ("n2",), ("n1", "n2"), ("n9",)], ids=str)
def test_a_list_that_a_minority_seals_is_not_believed(known_to_it: tuple[str, ...]) -> None:
    """Broken: one member, or who poses as one, lets in whom it likes, or removes a node."""
    one = membership()
    one.added(entry(5, THREE))
    for newer in (WITH_4, ALL_NEW):
        forged = forge(2**40, newer, known_to_it)
        assert not one.shown(forged, of)
    assert one.removed is None and one.allowed().shown == ()


def test_a_seal_is_of_one_list_in_one_cluster() -> None:
    """Broken: a list that was overheard is changed, and believed under the old seals."""
    one = membership()
    one.added(entry(5, THREE))
    good = attested.attest("p2p", 90, WITH_4, settled=True)
    rows = [[*row] for row in good["list"]]
    rows[3] = ["zz", *rows[3][1:]]
    for change in ({"index": 91}, {"settled": False}, {"list": rows}, {"retired": [["n1", 1]]}):
        bad = {**good, **change}
        bad["seals"] = (bad["seals"] + [b""])[: len(bad["list"]) + len(bad["retired"])]
        assert not one.shown(attested.read("p2p", bad), of), change
    assert not one.shown(attested.read("other", good), of)
    assert one.shown(attested.read("p2p", good), of)
    assert not one.shown(attested.read("p2p", good), of), "no news"


def test_a_node_is_removed_by_the_word_of_a_majority() -> None:
    """Broken: a node runs on for ever because all whom it knew were removed, too; or it ends by
    a word that nobody stands for, or by one that may be taken back."""
    one = membership()
    one.added(entry(5, THREE))
    assert one.shown(told(90, ALL_NEW, settled=False), of) and one.removed is None
    assert one.shown(told(90, ALL_NEW), of)
    assert one.removed is not None and "'n1' was removed" in one.removed
    again = membership(storage_id="second")
    again.added(entry(5, THREE))
    again.shown(told(90, ALL_NEW), of)
    assert again.removed is None, "that was another directory"


def test_of_two_the_other_one_is_enough_and_alone_nobody_is() -> None:
    """Broken: one of two can never come back; or a node alone is told who its members are."""
    two = known(FOUNDING.without("n3"))
    pair = membership()
    pair.added(entry(5, two))
    assert pair.shown(forge(9, WITH_4, ("n2",)), of)
    alone = membership()
    alone.added(entry(5, two.without("n2")))
    alone.committed(5, 5)
    assert not alone.shown(told(9, WITH_4), of)


def test_one_that_waits_to_join_believes_whom_its_settings_name() -> None:
    """Broken: a stranger makes a node that waits to join its own."""
    joiner = Membership(replace(config(), node="n4", members=JOINING, joining=True), "of n4")
    assert not joiner.shown(told(9, WITH_4), lambda node: "")
    assert not joiner.shown(told(9, THREE), of), "it is not in it"
    assert joiner.shown(told(9, WITH_4), lambda node: "of n1" if node == "n1" else "")
    other = Membership(replace(config(), node="n4", members=JOINING, joining=True), "of n4")
    assert other.shown(told(9, WITH_4), lambda node: "", asked=True)


def test_a_learner_follows_a_leader_whose_vote_is_newer_than_its_snapshot() -> None:
    """Broken: the learner refuses its leader for good, and never gets a vote."""
    both_learn = THREE.with_learner("n4", "of n4", RAFT, HERE).with_learner(
        "n5", "of n5", RAFT, HERE
    )
    joiner = Membership(replace(config(), node="n4", members=JOINING, joining=True), "of n4")
    n5_votes = told(9, both_learn.with_voter("n5"))
    assert joiner.shown(n5_votes, lambda node: "of n1" if node == "n1" else "")
    joiner.restarted(IndexedConfiguration(7, both_learn))
    assert not joiner.allowed().joining
    assert trusted(joiner.allowed(), n5="of n5").leaders == {"n5"}


def test_those_whose_seats_were_taken_are_remembered_for_a_farewell() -> None:
    """Broken: who was away when it was removed is told by nobody, as nobody knows where it is."""
    one = membership()
    one.added(entry(5, THREE))
    one.added(entry(9, THREE.without("n3")))
    assert one.allowed().gone == ()
    one.committed(9, 9)
    assert [(member.node, member.incarnation) for member in one.allowed().gone] == [("n3", 1)]
    again = THREE.without("n3").with_learner("n3", "second", RAFT, HERE)
    one.added(entry(10, again))
    one.committed(10, 10)
    assert one.allowed().gone == (), "it sits there anew"


BROKEN = [
    None,
    False,
    0,
    -1,
    2**63,
    "",
    "x" * 2**20,
    [],
    [[]],
    {},
    b"",
    "\x1b[31m",
    "\u202e",
    "a\0",
]


@pytest.mark.parametrize("key", ["index", "settled", "list", "retired", "seals"])
def test_a_malformed_list_is_refused(key: str) -> None:
    """Broken: what a stranger shows raises what nobody expects."""
    good = attested.attest("p2p", 9, WITH_4, settled=True)
    for value in BROKEN:
        if (key, value) in (("settled", False), ("retired", [])):
            continue
        with pytest.raises(BadRequest):
            attested.read("p2p", {**good, key: value})
    for place in range(5):
        for value in BROKEN:
            if (place, value) in ((2, ""), (3, ""), (4, False)):
                continue
            rows = [[*row] for row in good["list"]]
            rows[0][place] = value
            with pytest.raises(BadRequest):
                attested.read("p2p", {**good, "list": rows})
