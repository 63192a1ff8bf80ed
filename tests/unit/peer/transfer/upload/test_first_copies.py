"""What a seeder proposes. If a test here fails, a new swarm waits for
pieces that only the seeder has."""

from __future__ import annotations

import itertools

import pytest

from peer.transfer.upload.first_copies import FirstCopies, Proposals


def test_every_piece_is_proposed_before_any_is_sent_twice() -> None:
    """Broken if the seeder sends some pieces again and again, and others much later."""
    copies = FirstCopies(100)
    proposed = []
    for _ in range(100):
        proposed.append(copies.propose())
        copies.sent(proposed[-1], 1)
    assert sorted(proposed) == list(range(100))
    assert 0 <= copies.propose() < 100, "once all were sent, any of them"


def test_proposals_are_apart() -> None:
    """Broken if newcomers begin side by side, and soon ask for the same pieces."""
    copies = FirstCopies(1000)
    starts = sorted(copies.propose() for _ in range(8))
    assert min(b - a for a, b in itertools.pairwise(starts)) > 50


def test_seeders_begin_apart() -> None:
    """Broken if five seeders send the same first copies."""
    assert FirstCopies(1000).propose() != FirstCopies(1000, 0.3).propose()


def test_no_piece_is_proposed_twice_while_others_are_still_on_their_way():
    copies, held, sent = FirstCopies(100, 0.37, block=4), [], []
    while len(sent) < 100:
        if len(held) < 8 and (piece := copies.propose_next()) not in held:
            held.append(piece)
        else:
            sent.append(held.pop(0))
            copies.sent(sent[-1], 1)
    assert sorted(sent) == list(range(100))
    assert sent[:8] == list(range(36, 68, 4)), "a fast peer has a whole block for its run"
    assert copies.propose_next() is None


def test_a_proposal_that_was_not_followed_comes_again():
    copies = FirstCopies(3)
    assert copies.propose_next() == 0
    copies.sent(1, 2)
    assert copies.propose_next() == 0


@pytest.mark.parametrize("is_import", [True, False])
def test_a_fetching_peer_proposes_its_new_pieces_to_the_other_side(is_import):
    proposals = Proposals(100)
    proposals.gained(40, 2, is_import=is_import)
    copies = proposals.to(is_far=not is_import)
    assert copies.propose_next() == 40 and proposals.to(is_far=is_import) is None
    assert proposals.owed == (2 if is_import else None)
    copies.sent(40, 2)
    proposals.completed()
    assert proposals.to(is_far=not is_import).propose_next() is None
    assert proposals.to(is_far=is_import).unsent == 100, "for these it is a seeder like any other"
