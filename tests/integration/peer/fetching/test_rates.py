"""If a test here fails, a fetch reports a rate that the network has not carried."""

import random

import pytest
from fake_client import FakeClient

from peer import Peer
from peer.files.destination import part_path
from peer.fleet.agent_socket import events
from peer.progress import AgentProgress, Fetched, RateMeter, Spent

PIECE = 512 * 1024
A, B, C = (random.Random(seed).randbytes(PIECE) for seed in range(3))


@pytest.fixture
def counts(monkeypatch):
    """Make each rate the count of bytes from which it is computed."""
    monkeypatch.setattr(RateMeter, "update", lambda _, now_s, count: count)


@pytest.mark.parametrize("here", ["resumed", "replaced", "equal", "zeros"])
def test_the_rate_counts_only_bytes_that_travel(tmp_path, counts, here):
    trackers, source, copy, moments = FakeClient(), tmp_path / "source", tmp_path / "copy", []
    source.write_bytes({"equal": C + C, "zeros": bytes(PIECE) + C}.get(here, A + C))
    with Peer(client=trackers) as ann, Peer(client=trackers, agent=False) as bob:
        part = part_path(copy, ann.share(source).content)
        if here in ("resumed", "replaced"):
            (old := part if here == "resumed" else copy).touch(0o600)
            old.write_bytes(A + B)
        bob.fetch("source", copy, update=True, progress=moments.append)
    last = [one for one in moments if one.phase == "fetching"][-1]
    assert (last.bytes_done, last.rate_bytes_s) == (2 * PIECE, PIECE)


def test_programs_get_the_rate_on_the_network_from_an_agent():
    told = events.of_progress(AgentProgress(1, 2, 1, 900.0, travel_bytes_s=9.0))
    assert events.progress_in(told).rate_bytes_s == 9.0 and "travel_bytes_s" not in told


def test_a_result_includes_the_transfers_that_were_given_up(tmp_path):
    spent = Spent()
    spent.add(20.0, {"ann": 50})
    spent.add(3.0, {"ann": 10, "bob": 10})
    last = Fetched(tmp_path, bytes(32), 100, 1.0, 1, (), (("ann", 5),), bytes_resumed=95)
    whole = spent.added_to(last)
    assert (whole.seconds, whole.peers, whole.bytes_resumed) == (24.0, 2, 25)
    assert dict(whole.bytes_by_peer) == {"ann": 65, "bob": 10}
