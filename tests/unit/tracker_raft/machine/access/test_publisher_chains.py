"""How trackers keep lists of publishers, and that hosts can follow what is kept."""

from __future__ import annotations

import random
from copy import replace

import pytest
from audited_machine import Audited
from machine_driver import content, publish
from signer import CLUSTER, Signer

from tracker_raft.client.trust.delegation import end_of, to_pin
from tracker_raft.client.trust.publisher_lists import ListChange, changed
from tracker_raft.errors import BadRequest, LimitReached
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.files import Lookup
from tracker_raft.protocol.publishers import (
    CHAIN_BYTES_MAX,
    LISTED_MAX,
    PublisherList,
    ReadPublishers,
    SignPublishers,
)

ANN, BOB, EVE = SIGNERS = [Signer(seed) for seed in (1, 2, 3)]
CLUSTERS = [CLUSTER.hex()]


def actor(who):
    return "publisher", "somebody", who.id, "10.0.0.1"


def signing(listed, after_ms=0, anew=False):
    signature = listed.signature.packed()
    return SignPublishers("models", signature, listed.body(), after_ms, anew).to_wire()


def chain_of(machine):
    lists = machine.query(ReadPublishers("models"))["lists"]
    return [PublisherList.parse("models", data) for data in lists]


@pytest.fixture
def driver():
    """All three have the role of an owner, and Ann writes."""
    driver = Audited(actor(ANN))
    driver.entry((0, 0, 0, {"op": "raise_version", "version": 4}))
    driver.ok({"op": "create_namespace", "namespace": "models"})
    for who in (BOB, EVE):
        driver.ok({"op": "grant", "namespace": "models", "user": who.id, "role": "owner"})
    return driver


def test_only_the_next_list_of_an_owner_is_stored(driver):
    driver.ok(publish("models/a", "a"))
    driver.ok(signing(ANN.listing(5, [ANN.id])))
    assert driver.query(Lookup("models/a"))["files"][0]["publishers_ms"] == 5
    assert driver.refused(signing(ANN.listing(6, [ANN.id])))[0] == "outdated"
    assert driver.refused(signing(ANN.listing(5, [ANN.id]), 5))[0] == "outdated"
    bobs = BOB.listing(6, [BOB.id])
    assert driver.refused(signing(bobs, 5, anew=True))[0] == "forbidden"
    driver.ok({"op": "grant", "namespace": "models", "user": EVE.id, "role": "publisher"})
    driver.become(actor(EVE))
    assert driver.refused(signing(EVE.listing(6, [EVE.id]), 5, anew=True))[0] == "forbidden"
    driver.become(actor(BOB))
    assert driver.refused(signing(bobs, 5))[0] == "forbidden"
    driver.ok(signing(bobs, 5, anew=True))
    assert chain_of(driver.machine) == [bobs]


def test_a_closed_namespace_hides_its_list(driver):
    driver.ok(signing(ANN.listing(5, [ANN.id])))
    driver.ok({"op": "close_namespace", "namespace": "models"})
    stranger = Actor(*actor(Signer(9)))
    assert driver.machine.query(ReadPublishers("models"), actor=stranger) == {"lists": []}


@pytest.mark.parametrize("seed", range(5))
def test_every_list_leads_to_the_newest_one(driver, seed):
    draw, owners, signed = random.Random(seed), [ANN], []
    for time_ms in range(1, 30):
        who = draw.choice(owners)
        if draw.random() < 0.3:
            owners = draw.sample(SIGNERS, draw.randint(1, 3))
        signed.append(who.listing(time_ms, [one.id for one in owners]))
        driver.become(actor(who))
        driver.ok(signing(signed[-1], time_ms - 1))
    chain = chain_of(driver.machine)
    assert len(chain) < len(signed)
    loader = TrackerMachine.loader()
    loader.feed(b"".join(driver.machine.snapshot()))
    assert chain_of(loader.finish()) == chain
    assert {*end_of(chain, CLUSTERS).vouchers} == {*end_of(signed, CLUSTERS).vouchers}
    for seen in signed:
        pinned = to_pin(end_of([seen], CLUSTERS), chain, CLUSTERS, (), lambda signer: False)
        assert pinned.newest == signed[-1]


def test_a_chain_is_bounded(driver):
    keys = [content(str(n)).hex() for n in range(LISTED_MAX - 2)]
    for time_ms in range(1, 9):
        listed = ANN.listing(time_ms, [ANN.id, SIGNERS[1 + time_ms % 2].id], keys)
        driver.ok(signing(listed, time_ms - 1))
    chain = chain_of(driver.machine)
    assert chain[-1] == listed
    assert sum(len(one.packed()) for one in chain) <= CHAIN_BYTES_MAX


def test_a_full_list_forgets_the_oldest_removal():
    keys = [content(str(n)).hex() for n in range(LISTED_MAX)]
    full = replace(ANN.listing(1, [ANN.id]), former={key: n for n, key in enumerate(keys[:-1])})
    after = changed(full, ListChange(publishers=[BOB.id]), 999, CLUSTER)
    assert full.former.keys() - after.former.keys() == {keys[1]}  # the first one is void
    with pytest.raises(LimitReached):
        changed(full, ListChange(publishers=keys), 999, CLUSTER)


def test_a_list_signed_after_a_restore_admits_the_old_signatures():
    new = Signer(1, b"restored cluster")
    old, clusters = ANN.listing(1, [ANN.id], [BOB.id]), [new.cluster.hex()]
    keys = changed(old, ListChange(), 2, new.cluster)
    again = replace(keys, signature=new.listing(2, [ANN.id]).signature)
    pinned = end_of([old, again], clusters)
    assert pinned.newest == again
    assert pinned.verdict(f"{BOB.id}@{CLUSTER.hex()}", 1)
    assert pinned.verdict(f"{BOB.id}@{'0' * 32}", 1) is None
    elsewhere = Signer(1, b"another cluster!").listing(3, [ANN.id], [EVE.id])
    assert pinned.after([elsewhere], clusters) == pinned


@pytest.mark.parametrize("keys", [b"", b"\x90", b"\x94\x90\x90\x90\x90", b"\x94\x01\x02\x03\x04"])
def test_malformed_keys_are_refused(keys):
    with pytest.raises(BadRequest, match="list of publishers"):
        SignPublishers("models", ANN.listing(1, [ANN.id]).signature.packed(), keys)
