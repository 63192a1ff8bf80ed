"""Logs with turns at cluster versions 5 and 6, as releases 0.4.0 (commit 00919029) and 0.5.0
(commit 0d155c02) applied them.

The hashes are this file's output, run as a script on the code of such a commit with
``tests/drivers`` on the path and the version as its argument. A change to the draws of
``rollout_logs`` at these versions needs such a run again.
"""

import sys

import pytest
from fleet.rollout_logs import RolloutLog

GOLDEN_6 = {
    0: "4a53728222211840658fb9460d04861f",
    1: "7b4d7c490212a309f28114ff0e410416",
    2: "0427ce44993ba21e120d66c5bb927ccd",
}
GOLDEN = {
    0: "d3a2337449aa00b87a52e95482db7e51",
    1: "e09537d653a6d627d504e6360181623e",
    2: "6e76aea95632de16f88a7a194f96d9d9",
}


def replay(seed, version=5):
    """A hash of all replies, reads and state hashes, and of some snapshots."""
    log = RolloutLog(seed, version)
    for _ in range(10):
        for _ in range(40):
            log.step()
        log.trace.update(b"".join(log.machine.snapshot()))
    return log.trace.hexdigest()[:32]


@pytest.mark.full
@pytest.mark.parametrize("seed", GOLDEN)
def test_a_log_with_turns_gives_what_it_gave(seed):
    assert replay(seed) == GOLDEN[seed]


@pytest.mark.full
@pytest.mark.parametrize("seed", GOLDEN_6)
def test_a_log_with_rollouts_gives_what_it_gave(seed):
    assert replay(seed, 6) == GOLDEN_6[seed]


def one_place_more(real, line, pace, limit, rank):
    return real(line, pace, limit + 1, rank)


def ignores_failures(real, line, *given):
    failures, line.failures = line.failures, ()
    try:
        return real(line, *given)
    finally:
        line.failures = failures


def drops_all_rows(real, table, peer):
    for row in table._rows_of(peer):
        table._replace(row, None)


MUTANTS = {
    "one-place-more": ("Line", "has_place", one_place_more),
    "failure-halts-nothing": ("Line", "has_place", ignores_failures),
    "new-version-frees-places": ("TurnRow", "cleared", lambda *_: None),
    "halt-ends-with-the-lease": ("TurnTable", "agent_gone", drops_all_rows),
    "turn-outlasts-the-lease": ("TurnTable", "agent_gone", lambda *_: None),
}


@pytest.mark.full
@pytest.mark.parametrize("mutant", MUTANTS)
def test_a_change_to_the_rules_of_version_5_is_caught(mutant, monkeypatch):
    """No agent works with those rules any more, so only these logs guard them."""
    from tracker_raft.fleet.machine.legacy.rollouts5 import rows, turns  # not in an old commit

    owner, name, wrong = MUTANTS[mutant]
    owner = getattr(turns if owner == "TurnTable" else rows, owner)
    real = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *given: wrong(real, *given))
    with pytest.raises(AssertionError):
        assert all(replay(seed) == GOLDEN[seed] for seed in GOLDEN)


if __name__ == "__main__":
    for seed in range(3):
        print(f'    {seed}: "{replay(seed, int(sys.argv[1]))}",')
