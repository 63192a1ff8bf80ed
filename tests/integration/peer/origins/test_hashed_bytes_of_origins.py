"""A byte from an origin is hashed once for its piece, and once more if its file has a hash."""

import hashlib
import random
import sys
from pathlib import Path

import pytest
from gateways.mirror_world import mirror_world
from origins.origin_world import NAME, quick_world

from peer.assembly.fetching_peer import parts_of
from peer.files import holes
from peer.fleet.agent.bound import BoundNames
from peer.fleet.agent.origin_peer import OriginPeer
from peer.fleet.store.disk import Disk
from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from tracker_raft.config import MIB

DATA = random.Random(3).randbytes(5 * MIB + 17)
DIGEST = hashlib.sha256(DATA).hexdigest()


class CountedHash:
    def __init__(self, state, counts):
        self._state, self._counts = state, counts
        self.digest, self.hexdigest = state.digest, state.hexdigest

    def update(self, data):
        self._counts.append(len(data))
        self._state.update(data)

    def copy(self):
        return CountedHash(self._state.copy(), self._counts)


@pytest.fixture
def passes(monkeypatch):
    """Returns how often the peers have hashed the file so far. Manifests add less than 1 %."""
    counts, real = [], hashlib.sha256

    def sha256(data=b""):
        caller = sys._getframe(1).f_globals["__name__"]
        if not caller.startswith("peer.") or caller == holes.__name__:  # zeros, once per process
            return real(data)
        counts.append(len(data))
        return CountedHash(real(data), counts)

    monkeypatch.setattr(hashlib, "sha256", sha256)
    return lambda: pytest.approx(sum(counts) / len(DATA), abs=0.01)


@pytest.fixture
def bound(tmp_path, monkeypatch):
    with quick_world(tmp_path, DATA, monkeypatch) as world:
        yield world


@pytest.fixture
def mirror(tmp_path, monkeypatch):
    with mirror_world(tmp_path, monkeypatch) as world:
        world.hub.push("org/model", {"weights": DATA})
        yield world


def read_into(store, peer):
    """The bytes of the stored file."""
    with Scope() as scope:
        read = BoundNames(store, OriginPeer(parts_of(peer)), scope).join(NAME).done.result(60)
    return Path(store.find(read.fetched.content).sources[0].path).read_bytes()


@pytest.mark.parametrize(("given", "expected"), [({}, 1), ({"sha256": DIGEST}, 2)])
def test_a_bound_name(bound, passes, given, expected):
    bound.client.bind_origin(NAME, bound.server.url, **given)
    assert bound.fetch(bound.peer()).path.read_bytes() == DATA
    assert passes() == expected


@pytest.mark.parametrize(("given", "expected"), [({}, 1), ({"sha256": DIGEST}, 2)])
def test_a_bound_name_into_the_store(bound, passes, given, expected):
    bound.client.bind_origin(NAME, bound.server.url, **given)
    assert read_into(ContentStore(bound.directory / "store"), bound.peer()) == DATA
    assert passes() == expected


def test_a_store_without_hard_links_takes_a_bound_name(bound, passes):
    class WithoutLinks(Disk):
        def link(self, source, target):
            raise PermissionError("Operation not permitted")

    bound.client.bind_origin(NAME, bound.server.url)
    store = ContentStore(bound.directory / "store", disk=WithoutLinks())
    assert read_into(store, bound.peer()) == DATA
    assert passes() == 1


@pytest.mark.parametrize("down", [False, True], ids=["together", "alone"])
def test_a_file_of_the_hub_enters_with_two_hashes_and_leaves_with_one(mirror, passes, down):
    host = mirror.host()
    mirror.trackers.away = down
    stored = host.ask("/api/models/org/model/p2p-stored/main/weights")
    assert (stored.status, passes()) == (200, 2)
    assert host.read("weights") == DATA
    assert passes() == 3
