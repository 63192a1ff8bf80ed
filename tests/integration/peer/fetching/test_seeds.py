"""If a test here fails, closing a seeding fetch ends too much or too little."""

import asyncio
import dataclasses
import json
import pickle

import pytest
from fake_client import FakeClient

from peer import Peer
from peer.assembly.fetching_peer import parts_of


@pytest.fixture
def trackers():
    return FakeClient()


@pytest.fixture
def bob(trackers, tmp_path):
    (tmp_path / "source").write_bytes(b"text")
    with Peer(client=trackers) as ann, Peer(client=trackers, agent=False) as peer:
        ann.share(tmp_path / "source", "doc")
        yield peer


def test_closing_a_result_stops_serving_just_its_files(bob, trackers, tmp_path):
    first, again, other = (bob.fetch("doc", tmp_path / name, seed=True) for name in "aab")
    swarm = trackers.swarms[first.content]
    first.close()
    first.close()
    assert [one.is_serving for one in (first, again, other)] == [False, True, True]
    asyncio.run(again.aclose())
    with other:
        assert not again.is_serving and other.is_serving and bob.id in swarm
    assert not other.is_serving and bob.id not in swarm
    assert other.path.read_bytes() == b"text"
    later = bob.fetch("doc", first.path, seed=True)
    first.close()
    assert later.is_serving and not first.is_serving
    bob.close()
    assert not later.is_serving


def test_a_repeated_fetch_adds_no_hold(bob, tmp_path):
    for _ in range(3):
        content = bob.fetch("doc", tmp_path / "a", seed=True).content
    assert len(parts_of(bob).fetcher.sources.service._holds[content]) == 1


def test_a_seeding_result_is_still_a_plain_value(bob, tmp_path):
    with bob.fetch("doc", tmp_path / "a") as plain:
        assert not plain.is_serving
    seeding = bob.fetch("doc", tmp_path / "b", seed=True)
    copy = pickle.loads(pickle.dumps(seeding))  # noqa: S301 our own bytes
    assert copy == seeding and hash(copy) == hash(seeding) and not copy.is_serving
    copy.close()
    assert seeding.is_serving
    assert json.loads(json.dumps(seeding.to_dict())).keys() == dataclasses.asdict(plain).keys()
