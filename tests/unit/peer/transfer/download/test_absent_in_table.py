"""What one download tells its host about silent peers, and what the next one makes of it."""

import random
from types import SimpleNamespace

import pytest

from peer.content.ranges import Ranges
from peer.limits import PeerLimits
from peer.transfer.download import pool as pool_module
from peer.transfer.download.peer_table import DIALLED_MAX, Outlook, PeerTable
from peer.transfer.download.pool import PeerPool, Target
from peer.transfer.swarm.budget import ANSWER_S, CONNECT_S
from peer.transfer.swarm.lending import Loan, LoanState
from peer.transfer.swarm.peer_selection import UcbSelection, layered
from peer.transfer.swarm.scheduler import PieceScheduler
from tracker_raft.protocol.records import PeerRecord

LATER_S = 100.0
DEAD = [PeerRecord(f"dead{n}", f"10.0.1.{n}:1", True) for n in range(30)]
LIVE = PeerRecord("live", "10.0.2.1:1", True)
FETCHING = [PeerRecord(f"other{n}", f"10.0.3.{n}:1", False) for n in range(20)]


class Attempt:
    was_invited = greeted = is_retired = False

    def __init__(self, loan):
        self.loan = loan


class Table(PeerTable):
    def __init__(self, pool, records, zone="", seed=1):
        chance, own = random.Random(seed), PeerRecord("me", "10.0.0.1:1", False, zone)
        self.swarm = PieceScheduler(chance)
        super().__init__(own, self.swarm, layered(UcbSelection(chance)), 16, chance, pool)
        self.add(records)
        self.listed, self.order.has_tried = len(records), True

    def dial(self, record, now_s, state=LoanState.DIALLING, **facts):
        attempt = Attempt(Loan("download", "target", state, now_s, **facts))
        self[record.peer].connections.add(attempt)
        self[record.peer].dialled_s = now_s
        return attempt

    def greet(self, record):
        self.dial(record, LATER_S, LoanState.LENT).greeted = True
        self.heard(self[record.peer])
        self.swarm.connected(record.peer, Ranges())

    def chosen(self, now_s=LATER_S):
        self.note_absences(now_s)
        if self.has_zone_to_watch:
            self.watch_zone(0, now_s)
        return [one.record for one in self.choose(self.usable(now_s)[0], 1, now_s)]


@pytest.fixture
def pool(monkeypatch):
    monkeypatch.setattr(pool_module, "time", SimpleNamespace(monotonic=lambda: LATER_S))
    return PeerPool(PeerLimits())


def wait_in_vain(pool, records):
    """One download waits for six seconds."""
    first = Table(pool, records)
    for record in records:
        first.dial(record, 0.0)
    for now_s in range(7):
        first.note_absences(now_s)
    return first


@pytest.mark.parametrize("seed", range(5))
def test_the_next_download_begins_with_the_one_live_peer(pool, seed):
    wait_in_vain(pool, DEAD)
    pool.idle_targets = lambda: {Target("me", DEAD[0].peer, DEAD[0].address)}
    assert Table(pool, [*DEAD, LIVE], seed=seed).chosen() == [LIVE]


def test_absent_peers_are_dialled_and_invited_at_once_if_no_other_is_complete(pool):
    wait_in_vain(pool, DEAD)
    table = Table(pool, [*DEAD, *FETCHING])
    first, *others = table.chosen()
    assert first in FETCHING and others == DEAD
    table.dial(DEAD[3], LATER_S)
    assert table.unreached(LATER_S) == ["dead3"]
    assert table.outlook(LATER_S) is Outlook.SOURCE, "the memory alone ends no hope"


def test_peers_that_have_nothing_keep_out_no_absent_one(pool):
    wait_in_vain(pool, DEAD[:1])
    table = Table(pool, [DEAD[0], *FETCHING])
    for record in FETCHING[:16]:
        table.greet(record)
    assert table.chosen() == DEAD[:1]


def test_the_dials_of_absent_peers_are_limited(pool):
    many = [PeerRecord(f"dead{n}", f"10.0.1.{n}:1", True) for n in range(200)]
    wait_in_vain(pool, many)
    assert len(Table(pool, many).chosen()) in (DIALLED_MAX, DIALLED_MAX + 1)


def test_the_wait_is_skipped_once_a_new_dial_is_overdue(pool):
    assert wait_in_vain(pool, DEAD[:2]).waited_s(6) == 6
    table = Table(pool, [*DEAD[:2], FETCHING[0]])
    table.note_absences(LATER_S)
    assert table.waited_s(LATER_S) == 0, "another peer may have the pieces"
    table.greet(FETCHING[0])
    for record in DEAD[:2]:
        assert table.waited_s(LATER_S + CONNECT_S) is None
        table.dial(record, LATER_S)
    assert table.waited_s(LATER_S) is None
    assert table.waited_s(LATER_S + CONNECT_S) == 6
    table.listed = 60
    assert table.waited_s(LATER_S + CONNECT_S) == 0, "the trackers have not named all"


def test_a_frozen_peer_is_absent_but_not_a_slow_one_or_one_that_waits_for_the_pool(pool):
    table = Table(pool, DEAD[:2])
    table.dial(DEAD[0], 0.0, is_accepted=True)
    table.dial(DEAD[1], 0.0, LoanState.WAITING, is_held_back=True)
    table.note_absences(ANSWER_S / 2)
    assert pool.absent(DEAD, ANSWER_S) == {}
    table.note_absences(ANSWER_S)
    assert pool.absent(DEAD, ANSWER_S) == {"dead0": ANSWER_S}


def test_an_answer_to_one_download_outweighs_the_older_dial_of_another(pool):
    first = wait_in_vain(pool, DEAD[:1])
    Table(pool, DEAD[:1]).greet(DEAD[0])
    first.note_absences(LATER_S + 1)
    assert pool.absent(DEAD, LATER_S + 1) == {}


def test_silence_proves_nothing_while_the_trackers_are_silent_too(pool):
    first = wait_in_vain(pool, DEAD)
    first.hears_trackers = False
    first.note_absences(LATER_S)
    first.hears_trackers = True
    first.note_absences(LATER_S + 1)
    assert pool.absent(DEAD, LATER_S + 1) == {}


def test_a_new_peer_at_the_address_of_an_absent_one_comes_first(pool):
    wait_in_vain(pool, DEAD[:1])
    heir = PeerRecord("heir", DEAD[0].address, True)
    assert Table(pool, [DEAD[0], heir]).chosen() == [heir]


def test_a_download_does_not_wait_for_an_absent_peer_of_its_zone(pool):
    near = PeerRecord("near", "10.0.4.1:1", True, "a")
    assert Table(pool, [near, LIVE], "a").chosen() == [near]
    wait_in_vain(pool, [near])
    assert Table(pool, [near, LIVE], "a").chosen() == [LIVE, near]
