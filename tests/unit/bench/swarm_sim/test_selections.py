"""What a swarm relies on when it chooses peers."""

from __future__ import annotations

import random

from peer.transfer.swarm.peer_selection import Candidate, UcbSelection


def some(count: int, **what: object) -> list[Candidate]:
    return [Candidate(f"p{number:02}", **what) for number in range(count)]  # type: ignore[arg-type]


def test_a_choice_keeps_its_promises() -> None:
    """Broken if a choice takes more places than there are, one twice, or who is connected."""
    selection = UcbSelection(random.Random(1))
    candidates = [*some(10), Candidate("held", connected=True), Candidate("q", rate_bytes_s=5.0)]
    for places in range(14):
        chosen = selection.choose(candidates, places)
        assert len(chosen) == len(set(chosen)) == min(places, 11)
        assert "held" not in chosen
    assert selection.choose([], 3) == []
    assert selection.release([], candidates) is None
