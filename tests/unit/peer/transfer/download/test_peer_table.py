"""Which peers a download connects to, and when it invites one."""

import random

import pytest

from peer.content.pieces import PieceMap
from peer.content.ranges import Ranges
from peer.limits import PeerLimits
from peer.transfer.download.peer_table import Outlook, PeerTable
from peer.transfer.download.pool import PeerPool, Target
from peer.transfer.swarm.budget import ANSWER_S, CONNECT_S, HANDSHAKES_MIN
from peer.transfer.swarm.kept_peers import FEW_PEERS
from peer.transfer.swarm.lending import Loan, LoanState
from peer.transfer.swarm.peer_selection import UcbSelection, layered
from peer.transfer.swarm.scheduler import PieceScheduler
from tracker_raft.protocol.records import PeerRecord


class Dialled:
    """A connection that was dialled at time 0."""

    was_invited = greeted = is_retired = False

    def __init__(self, state=LoanState.DIALLING, **facts):
        self.loan = Loan("download", "target", state, **facts)


class Table(PeerTable):
    """It knows the complete peers ``seeder0`` to ``seeder2``, and twenty that are fetching."""

    def __init__(self, zone=""):
        chance, own = random.Random(1), PeerRecord("me", "10.0.0.1:1", False, zone)
        self.swarm, self.pool = PieceScheduler(chance), PeerPool(PeerLimits())
        super().__init__(own, self.swarm, layered(UcbSelection(chance)), 16, chance, self.pool)
        self.add(PeerRecord(f"seeder{n}", f"10.0.1.{n}:1", True) for n in range(3))
        self.add(PeerRecord(f"other{n}", f"10.0.2.{n}:1", False) for n in range(20))

    def greet(self, peer, has=None):
        self[peer].connections.add(connection := Dialled(LoanState.LENT))
        connection.greeted = True
        self.swarm.connected(peer, has, is_far=self.is_far(self[peer]))

    def chosen(self, wanted, now_s=0.0):
        if self.has_zone_to_watch:
            self.watch_zone(0, now_s)
        return [one.peer for one in self.choose(self.usable(now_s)[0], wanted, now_s)]


@pytest.fixture
def table():
    return Table()


def test_a_download_begins_with_one_complete_peer_and_then_fills_its_need(table):
    (first,) = table.chosen(4)
    assert first.startswith("seeder")
    table.greet(first)
    assert (table.chosen(1), len(table.chosen(4))) == ([], 3)
    assert not table.lacks_peers


def test_a_peer_with_an_idle_connection_comes_first(table):
    idle = {Target("me", one, table[one].record.address) for one in ("seeder2", "other7")}
    table.pool.idle_targets = lambda: idle
    assert table.chosen(1) == ["seeder2"]
    table.greet("seeder2")
    assert table.chosen(2) == ["other7"]


def test_peers_that_have_nothing_keep_out_no_complete_one(table):
    table.greet("other0", Ranges())
    assert table.outlook(0.0) is Outlook.NOTHING
    assert [one[:6] for one in table.chosen(1)] == ["seeder"]


def test_a_slow_handshake_causes_no_dial_and_no_invitation_on_a_slow_host(table):
    """Broken: on busy hosts each slow handshake causes more handshakes, and the swarm crawls."""
    table["seeder0"].connections.add(Dialled(is_accepted=True))
    assert table.chosen(1, 2 * CONNECT_S) == []
    assert table.chosen(1, ANSWER_S) != [] and table.unreached(ANSWER_S) == []
    table.pool.budget.delayed(ANSWER_S, ANSWER_S)
    assert table.chosen(1, 2 * ANSWER_S) == []
    assert table.outlook(2 * ANSWER_S) is Outlook.SOURCE


def test_an_unreachable_peer_is_invited_soon_and_others_are_tried(table):
    table["seeder0"].connections.add(Dialled())
    assert table.unreached(CONNECT_S / 2) == []
    assert table.unreached(CONNECT_S) == ["seeder0"]
    assert table.outlook(CONNECT_S) is Outlook.NOTHING
    assert len(table.chosen(1, CONNECT_S)) == 4


def test_waiting_for_the_pool_is_not_held_against_the_peer(table):
    table["seeder0"].connections.add(Dialled(LoanState.WAITING, is_held_back=True))
    assert table.outlook(3600.0) is Outlook.BUSY
    assert table.chosen(1, 3600.0) == table.unreached(3600.0) == []
    table["seeder0"].answered, table["seeder0"].failures = True, 1  # as after an answer "busy"
    assert table.outlook(3600.0) is Outlook.BUSY


@pytest.mark.parametrize("give_up", [PieceScheduler.ban, PieceScheduler.refused])
def test_a_download_does_not_wait_for_a_busy_peer_that_it_has_given_up(table, give_up):
    table.leave_busy(table["seeder0"], 0.0)
    assert table.outlook(0.0) is Outlook.BUSY
    give_up(table.swarm, "seeder0", "has failed")
    assert table.outlook(0.0) is Outlook.NOTHING


def test_a_connected_peer_is_a_source_unless_it_is_busy(table):
    table.greet("seeder0")
    table.swarm.busy("seeder0", until_s=1.0)
    assert (table.outlook(0.0), table.outlook(1.0)) == (Outlook.BUSY, Outlook.SOURCE)


@pytest.mark.parametrize(("answered", "is_held_back"), [(False, True), (True, False)])
def test_a_retry_counts_only_if_the_pool_delays_a_peer_that_answered(table, answered, is_held_back):
    table["seeder0"].answered, table["seeder0"].failures = answered, 1
    table["seeder0"].connections.add(Dialled(LoanState.WAITING, is_held_back=is_held_back))
    assert table.outlook(0.0) is Outlook.NOTHING


def lag(table, seconds):
    for _ in range(30):
        table.swarm.lagged(seconds)


def ask(table, *peers):
    """Let these peers have requests for a second."""
    table.swarm.described(PieceMap([2**30], 2**19))
    for peer in peers:
        table.swarm.connected(peer)
        table.swarm.next(peer, 0.0)
    table.chosen(16, -1.0)
    table.chosen(16, 0.0)


def test_a_host_with_late_timers_keeps_the_peers_that_deliver(table):
    for peer in (peers := [f"other{number}" for number in range(14)]):
        table.greet(peer)
    lag(table, 1.0)
    assert table.surplus(0.0) == [], "nothing is known of them yet"
    ask(table, *peers)
    assert table.surplus(0.0) == [] and len(table.chosen(16)) == 2


def test_a_host_keeps_few_peers_and_a_complete_one_while_it_is_short_of_cpu_time(table):
    table.greet("seeder0")
    for number in range(11):
        table.greet(f"other{number}", Ranges())
    ask(table, "seeder0")
    lag(table, 1.0)
    assert [one.peer[:5] for one in table.surplus(0.0)] == ["other"] * (12 - FEW_PEERS)
    assert table.chosen(16) == [] and table.has_all_places
    lag(table, 0.0)
    assert table.surplus(0.0) == [] and len(table.chosen(16)) == 4


def test_the_fastest_peers_and_invited_ones_stay(table):
    for number in range(16):
        table.greet(f"other{number}", Ranges())
        table[f"other{number}"].rate_bytes_s = number
    next(iter(table["other0"].connections)).was_invited = True
    ask(table, "other15")
    lag(table, 1.0)
    dropped = {one.peer for one in table.surplus(0.0)}
    assert len(dropped) == 15 - FEW_PEERS and dropped.isdisjoint({"other0", "other14", "other15"})


def test_all_peers_stay_if_no_complete_one_is_left(table):
    for number in range(11):
        table.greet(f"other{number}", Ranges())
        table[f"seeder{number % 3}"].failures = table[f"seeder{number % 3}"].answered = 1
    ask(table, "other0")
    table.swarm.lost("other0")
    lag(table, 1.0)
    assert table.surplus(0.0) == []


def test_silent_peers_do_not_multiply_the_dials_of_a_starved_host(table):
    for number in range(4):
        table[f"other{number}"].connections.add(Dialled(is_accepted=True))
    lag(table, 2.0)
    table.pool.budget.delayed(2.0, 60.0)
    assert len(table.chosen(16, 60.0)) == HANDSHAKES_MIN


def in_zone(*peers):
    """A table in a zone whose hosts fetch in this order. One that is called ``whole`` is done."""
    table = Table("a")
    table.add(PeerRecord(one, f"10.0.3.{n}:1", one == "whole", "a") for n, one in enumerate(peers))
    return table


def test_a_host_behind_others_dials_the_importer_and_no_far_peer():
    table = in_zone("first", "second", "me", "last")
    assert table.chosen(16) == ["first"] and not table.may_be_importer(0.0)
    table.greet("first", Ranges())
    assert sorted(table.chosen(16)) == ["last", "second"]
    assert table.waits_for_zone and table.outlook(0.0) is Outlook.SOURCE


def test_the_importer_dials_a_far_seeder_and_keeps_places_for_its_zone():
    table = in_zone("me", *(f"near{number}" for number in range(20)))
    far, near = table.chosen(16)
    assert far.startswith("seeder")
    table.greet(far)
    table.greet(near, Ranges())
    assert sum(peer.startswith("near") for peer in table.chosen(16)) == 1
    assert len(table.chosen(16)) == 14


@pytest.mark.parametrize("ahead", ["first", "whole"])
def test_a_host_imports_once_those_before_it_prove_out_of_reach(ahead):
    table = in_zone(ahead, "me")
    table[ahead].connections.add(Dialled())
    assert table.chosen(16, 0.1) == []
    assert table.chosen(16, 0.3)[0].startswith("seeder")


def test_one_broken_connection_or_a_full_importer_makes_no_second_importer():
    table = in_zone("first", "me")
    table["first"].answered, table["first"].failures = True, 1
    assert table.chosen(16) == ["first"]
    table["first"].failures, table["first"].is_busy = 5, True
    assert table.chosen(16) == ["first"]
    table["first"].is_busy = False
    assert table.chosen(16)[0].startswith("seeder")


def test_far_peers_go_when_the_zone_has_a_complete_peer():
    table = in_zone("me")
    table.greet(*table.chosen(16))
    assert table.surplus(0.0) == []
    table.add([PeerRecord("whole", "10.0.3.9:1", True, "a")])
    assert table.chosen(16) == ["whole"]
    assert [one.peer[:6] for one in table.surplus(0.0)] == ["seeder"]


@pytest.mark.parametrize("stale", ["first", "whole"])
def test_a_host_that_is_not_listed_joins_before_it_imports(stale):
    table = in_zone(stale)
    assert not table.may_be_importer(0.0)
    table[stale].failures = 1
    assert not any(peer.startswith("seeder") for peer in table.chosen(16)) and table.wants_place
    table.order.has_tried = True
    assert table.chosen(16)[0].startswith("seeder")


def test_a_host_that_waits_for_its_zone_invites_no_far_peer():
    table = in_zone("first", "me")
    table["seeder0"].failures = 1
    table.chosen(16)
    assert table.unreached(0.0) == []


def test_a_download_is_cut_off_while_no_peer_on_another_machine_was_reached(table):
    table.add([PeerRecord("here", "127.0.0.1:1", True)])
    table["here"].failures = 1
    assert not table.is_cut_off
    table["seeder0"].invitations = 1  # its dial has not timed out yet
    assert table.is_cut_off
    table.greet("seeder1")
    assert not table.is_cut_off
