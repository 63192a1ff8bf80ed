"""The rules of :mod:`peer.transfer.swarm.lending`."""

import random

import pytest

from peer.transfer.swarm.budget import CONNECT_S, HANDSHAKES_MAX, Budget
from peer.transfer.swarm.lending import DIALS_MAX, IDLE_S, TURN_S, Lender, Loan, LoanState
from peer.transfer.swarm.parallel_connections import PEER_CONNECTIONS_MAX

WAITING, DIALLING, LENT, ENDED = LoanState


class Table(Lender):
    def __init__(self, *limits):
        self.budget, self.closed = Budget(), []
        super().__init__(self.budget, *limits)

    def want(self, borrower, target, now_s=0.0):
        self.ask(loan := Loan(borrower, target))
        self.closed += self.decide(now_s).close
        return loan

    def hold(self, borrower, target):
        loan = self.want(borrower, target)
        assert loan.state is DIALLING
        self.lent(loan, object(), 0.0)
        return loan

    def park(self, target):
        loan = self.hold("earlier", target)
        connection = loan.connection
        self.end(loan, 0.0, keeps=True)
        return connection


def dialling(loans):
    return sum(one.state is DIALLING for one in loans)


def test_reuse_first():
    table = Table()
    idle = table.park("x")
    assert table.want("a", "y").state is DIALLING
    assert table.want("a", "x").connection is idle
    assert table.want("b", "x").state is DIALLING, "no download waits behind another"


def test_one_dial_finds_out():
    table, error = Table(), OSError("refused")
    first, *others = (table.want(borrower, "x") for borrower in range(40))
    assert all(one.behind is first and not one.is_held_back for one in others)
    assert all(one.is_overdue(table.budget, CONNECT_S) for one in others)
    table.failed("x", error, until_s=1.0)
    table.end(first, 0.0)
    assert all(one.error is error for one in (table.want("late", "x", 0.5), *others))
    assert table.want("later", "x", 1.0).state is DIALLING


def test_few_handshakes():
    table = Table()
    loans = [table.want(number, number) for number in range(40)]
    assert dialling(loans) == HANDSHAKES_MAX
    assert loans[-1].is_held_back and not loans[-1].is_overdue(table.budget, 3600.0)


def test_the_dead_hold_no_place():
    table, counts = Table(), []
    loans = [table.want("a", number) for number in range(300)]
    for step in range(1, 9):
        table.decide(step * CONNECT_S)
        counts.append(dialling(loans))
    assert counts[:3] == [24, 56, 120] and counts[-1] == DIALS_MAX


def test_the_dials_of_absent_peers_hold_no_place():
    table = Table()
    for number in range(40):
        table.ask(Loan("a", number, is_absent=True))
    table.decide(0.0)
    assert table.want("b", "live").state is DIALLING


def test_bounded():
    table = Table(3)
    oldest, newer = table.park("x"), table.park("y")
    table.hold("a", 1)
    table.hold("a", 2)
    assert table.closed == [oldest]
    assert table.decide(IDLE_S).close == [newer]
    table.hold("a", 3)
    assert table.want("a", 4).state is WAITING
    table = Table()
    for borrower in range(PEER_CONNECTIONS_MAX):
        table.hold(borrower, "x")
    assert table.want("another", "x").state is WAITING


def test_the_poorest_goes_first():
    table = Table(2)
    table.hold("large", 1)
    ending = table.hold("other", 2)
    more, first = table.want("large", 3), table.want("small", 4)
    table.end(ending, 0.0)
    table.decide(0.0)
    assert (first.state, more.state) == (DIALLING, WAITING)


def test_no_download_keeps_the_pool():
    table = Table(3)
    held = [table.hold("large", target) for target in range(3)]
    table.want("small", "x")
    table.decide(TURN_S / 2)
    assert [one.recalled_s for one in held] == [0.0, None, None]
    assert table.decide(TURN_S).wake == [held[1]], "the first one may be stuck"
    table = Table(1)
    only = table.hold("a", 1)
    table.want("b", 2)
    assert only.recalled_s is None and table.decide(TURN_S).wake == [only]


@pytest.mark.parametrize("seed", range(5))
def test_endless_downloads_all_get_a_connection_and_none_is_lost(seed):
    chance, table, opened, served = random.Random(seed), Table(6, 3), set(), set()
    loans = [table.want(chance.randrange(20), chance.randrange(9)) for _ in range(40)]
    for now_s in (step / 10 for step in range(300)):
        for number, loan in enumerate(loans):
            if loan.state is DIALLING:
                table.lent(loan, object(), now_s)
                opened.add(loan.connection)
            elif loan.recalled_s is not None:
                table.end(loan, now_s, keeps=True)
                loans[number] = table.want(loan.borrower, loan.target, now_s)
        table.closed += table.decide(now_s).close
        served.update(one.borrower for one in loans if one.state is LENT)
        assert len(opened) - len(table.closed) <= 6
    assert served == {one.borrower for one in loans}
    known = [*table.closed, *table.take_idle(), *(o.connection for o in loans if o.connection)]
    assert len(known) == len(opened) and set(known) == opened


def test_small_ones_have_their_own_places():
    lender = Lender(Budget())
    for number in range(PEER_CONNECTIONS_MAX):
        lender.lent(Loan(number, "seeder"), object(), 0.0)
    lender.ask(large := Loan("large", "seeder"))
    lender.ask(small := Loan("small", "seeder", is_small=True))
    lender.decide(0.0)
    assert (large.state, small.state) == (LoanState.WAITING, LoanState.DIALLING)
