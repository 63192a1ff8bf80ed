"""If a test here fails, equal pieces travel twice or never, or the last sync has all the work."""

from __future__ import annotations

import random
from contextlib import closing

import pytest
from fake_client import FakeClient
from store_driver import PIECE, fill, make_tree, store_for
from waiting import wait_until

from peer import Peer
from peer.content.ranges import Ranges
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.partials import writeback
from peer.files.partials.equal_pieces import EqualPieces
from peer.files.partials.piece_files import PieceFiles
from peer.files.source.scan import scan
from peer.tasks import Scope
from peer.transfer.download.partial_service import PartialService

DATA = random.Random(1).randbytes(1_500_000)


@pytest.fixture
def source(tmp_path):
    (top := tmp_path / "source").mkdir()
    for name in "abc":
        (top / name).write_bytes(DATA)
    return top


@pytest.fixture
def peer(source):
    trackers = FakeClient()
    with Peer(client=trackers) as seeder, Peer(client=trackers, agent=False) as peer:
        seeder.share(source, "tree")
        yield peer


@pytest.mark.parametrize(("include", "names"), [((), "abc"), (("b", "c"), "bc")])
def test_equal_files_travel_once(peer, tmp_path, include, names):
    fetched = peer.fetch("tree", tmp_path / "copy", include=include)
    found = {one.name: one.read_bytes() for one in fetched.path.iterdir()}
    assert found == dict.fromkeys(names, DATA)
    assert (fetched.bytes_resumed, fetched.bytes_repeated) == (0, (len(names) - 1) * len(DATA))


def test_a_reader_gets_a_later_copy(peer):
    with peer.open("tree", "c") as file:
        assert file.read() == DATA


def test_a_piece_that_cannot_be_copied_is_fetched(peer, tmp_path, monkeypatch):
    monkeypatch.setattr(PieceFiles, "read", lambda *_: None)
    fetched = peer.fetch("tree", tmp_path / "copy")
    assert [one.read_bytes() for one in fetched.path.iterdir()] == [DATA] * 3


@pytest.mark.full
def test_a_peer_that_has_only_the_later_copy_is_enough(source, tmp_path):
    trackers, held = FakeClient(), []

    def fetch_from_it(store, *args):
        """The partial of a fetch of ``c`` is the only source."""
        if not held:
            held.append(store)
            seeder.close()
            with Peer(client=trackers, agent=False) as other:
                other.fetch("tree", tmp_path / "copy")
        finish(store, *args)

    def announce_at_once(service, *args):
        """A short fetch may end before its own thread has announced it."""
        add(service, *args)
        if not held:
            service.announce()

    finish, add = IncomingFiles.finish, PartialService.add
    with (
        Peer(client=trackers) as seeder,
        Peer(client=trackers, agent=False) as first,
        pytest.MonkeyPatch.context() as patch,
    ):
        seeder.share(source, "tree")
        patch.setattr(IncomingFiles, "finish", fetch_from_it)
        patch.setattr(PartialService, "add", announce_at_once)
        first.fetch("tree", tmp_path / "part", include=["c"])
    assert [one.read_bytes() for one in (tmp_path / "copy").iterdir()] == [DATA] * 3


def test_any_piece_of_a_group_stands_for_the_others(source):
    manifest = scan(source, piece_bytes=2**20).manifest
    equal = EqualPieces(manifest, range(3), Ranges((4, 5)))
    assert list(equal.copies) == [(0, 1), (2, 4), (5, 6)]
    assert equal.take(4, 5) == [(4, [0, 2])]
    assert equal.give_up(0, 6) == [(3, 4), (5, 6)]
    assert equal.take(0, 6) == [(1, [3, 5])]
    assert equal.take(0, 6) == equal.give_up(0, 6) == []


def test_writeback_starts_for_each_piece_of_a_large_file(tmp_path, monkeypatch):
    scanned, started = make_tree(tmp_path / "tree"), []
    monkeypatch.setattr(writeback, "STEP_BYTES", 3 * PIECE)
    monkeypatch.setattr(writeback, "start_writeback", lambda _, *place: started.append(place))
    with closing(store_for(scanned, tmp_path / "copy")) as store, Scope() as scope:
        fill(store, scanned)
        scope.spawn("writeback", lambda: writeback.write_back(store, scope.cancel))
        wait_until(lambda: len(started) == 2, "the writeback")
    assert started == [(0, 3 * PIECE), (3 * PIECE, PIECE)]
