"""A host that reads an origin for others lets them race it once it is late."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from origins.origin_world import NAME, quick_world
from waiting import LIMIT_S, wait_until

from peer.origins import claims, offers
from peer.origins.offers import Reading, to_offer

DATA = random.Random(1).randbytes(3_000_000)
QUICK = Reading(age_s=3, silent_s=0, got_bytes=3000, rest_bytes=5000, repeats=0)
SLOW, SILENT = QUICK._replace(got_bytes=30), QUICK._replace(silent_s=3)


@pytest.mark.parametrize(
    ("readings", "waited_s", "offered"),
    [
        ([QUICK, SLOW, SILENT], 3, [1]),
        ([QUICK, SILENT], 3, [1]),
        ([QUICK], 99, []),
        ([SLOW], 1, []),
        ([SLOW._replace(repeats=1)], 99, []),
        ([SLOW, SLOW._replace(is_offered=True)], 99, []),
        ([SLOW, SILENT._replace(is_pausing=True)], 99, []),
    ],
)
def test_one_late_reader_offers_its_part_unless_the_origin_has_asked_for_a_pause(
    readings, waited_s, offered
):
    assert to_offer(readings, waited_s, is_beaten=False) == offered


def test_a_host_that_a_spare_has_beaten_offers_all_its_parts():
    assert to_offer([QUICK, SLOW._replace(is_offered=True), QUICK], 0, is_beaten=True) == [0, 2]


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, DATA, monkeypatch) as made:
        made.client.bind_origin(NAME, made.server.url)
        monkeypatch.setattr(offers, "PATIENCE_S", 0.05)
        monkeypatch.setattr(claims, "OFFER_S", 0.2)
        yield made


def hold_readers(monkeypatch, of):
    """Block each reader of the peer ``of`` at its first bytes."""
    held, free, got = threading.Event(), threading.Event(), claims.ClaimHolder.got

    def blocked(holder, size):
        if holder._peer == of.id:
            held.set()
            free.wait(LIMIT_S)
        got(holder, size)

    monkeypatch.setattr(claims.ClaimHolder, "got", blocked)
    return held, free


@pytest.mark.full
def test_a_healthy_host_finishes_beside_a_reader_that_hangs(world, monkeypatch):
    monkeypatch.setattr(claims, "OFFER_S", LIMIT_S)
    sick, well = world.peer(), world.peer()
    held, free = hold_readers(monkeypatch, sick)
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(world.fetch, sick, "sick")
        try:
            assert held.wait(LIMIT_S)
            assert world.fetch(well, "well").bytes_read == len(DATA)
        finally:
            monkeypatch.setattr(claims, "OFFER_S", 0)
            free.set()
        assert first.result().path.read_bytes() == DATA


@pytest.mark.full
def test_an_offer_that_nobody_takes_costs_no_byte(world, monkeypatch):
    alone, offer, made = world.peer(), claims.ClaimHolder.offer, []
    _, free = hold_readers(monkeypatch, alone)
    monkeypatch.setattr(claims.ClaimHolder, "offer", lambda one: made.append(offer(one)))
    with ThreadPoolExecutor(1) as pool:
        fetch = pool.submit(world.fetch, alone)
        wait_until(lambda: made, "it has made an offer")
        free.set()
        assert fetch.result().path.read_bytes() == DATA
    assert world.server.sent == len(DATA)
