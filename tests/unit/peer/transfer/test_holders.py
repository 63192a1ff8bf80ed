"""Which holders of a content count together."""

import random

import pytest

from peer.transfer.announce.holders import OUTLASTED_S, Holders

LEASE_MS = 60_000


def answering(holders, alive, now_s):
    for peer in holders.take_due(now_s):
        holders.dialled(peer, True if peer in alive else None, now_s, now_s)
    return holders.together()


def test_an_answer_before_the_last_listing_does_not_count():
    holders = Holders()
    holders.listed("a", 0)
    assert answering(holders, "a", 1) == 1
    holders.listed("ab", 2)
    assert answering(holders, "b", 3) == 1
    assert answering(holders, "ab", 4) == 2


def test_a_later_dead_holder_takes_nothing_away():
    holders = Holders()
    holders.listed("ab", 0)
    answering(holders, "ab", 1)
    holders.listed("abc", 2)
    assert answering(holders, "", 3) == 2
    holders.listed("bc", 4)
    assert holders.together() == 1


@pytest.mark.parametrize(
    ("unrenewed_s", "renewed_ms", "counts"),
    [(10, 20_000, 1), (10, 0, 0), (1, 20_000, 0), (10, 52_000, 0)],
    ids=["renewed", "not renewed", "perhaps sent before the listing", "extended by the leader"],
)
def test_only_its_own_later_renewal_proves_a_holder(unrenewed_s, renewed_ms, counts):
    holders = Holders()
    holders.listed("a", 0)
    holders.renewed({"a": (0, LEASE_MS)}, unrenewed_s)
    holders.renewed({"a": (renewed_ms, LEASE_MS)}, 55)
    assert holders.together() == counts


def test_a_lagging_tracker_makes_no_renewal():
    holders = Holders()
    holders.listed("a", 0)
    for now_s, renewed_ms in (10, 20_000), (11, 0), (12, 20_000):
        holders.renewed({"a": (renewed_ms, LEASE_MS)}, now_s)
    assert holders.together() == 0


def test_no_renewal_outweighs_a_denial():
    holders = Holders()
    holders.listed("a", 0)
    holders.dialled("a", False, 1, 1)
    holders.renewed({"a": (0, LEASE_MS)}, 10)
    holders.renewed({"a": (20_000, LEASE_MS)}, 20)
    assert holders.together() == 0 and answering(holders, "a", 30) == 1


def test_without_renewals_a_holder_must_outlast_its_lease_and_any_outage():
    holders = Holders()
    holders.listed("a", 0)
    holders.renewed(None, OUTLASTED_S - 1)
    holders.missed(OUTLASTED_S)
    holders.renewed(None, 2 * OUTLASTED_S - 1)
    assert holders.together() == 0
    holders.renewed(None, 2 * OUTLASTED_S + 1)
    assert holders.together() == 1


@pytest.mark.parametrize("seed", range(20))
def test_restarts_never_count_more_holders_than_machines(seed):
    dice, holders = random.Random(seed), Holders()
    runs = {machine: f"{machine}-0" for machine in range(3)}
    hidden = {dice.randrange(3)}
    renewed_s = dict.fromkeys(runs.values(), 0)
    for now_s in range(1, 400):
        if now_s < 300 and dice.random() < 0.1:
            machine = dice.randrange(3)
            runs[machine] = f"{machine}-{now_s}"
            renewed_s[runs[machine]] = now_s
        renewed_s |= {run: now_s for run in runs.values() if now_s - renewed_s[run] >= 20}
        leases = {run: (s * 1000, LEASE_MS) for run, s in renewed_s.items() if now_s - s < 60}
        holders.listed(leases, now_s)
        holders.renewed(leases, now_s)
        assert answering(holders, {runs[one] for one in runs.keys() - hidden}, now_s) <= 3
    assert holders.together() == 3
