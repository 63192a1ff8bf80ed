"""How peers that fetch the same find each other through whom they ask, without the trackers.

If a test here fails, the first seconds of a swarm are a star: all bytes come from one seeder.
"""

from __future__ import annotations

import random
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from copy import replace
from pathlib import Path

import pytest
from asker import Asker, refusal
from hypothesis import given
from hypothesis import strategies as st
from peer_world import LOOPBACK, PIECE, QUICK, Gate, World, quota, world_in
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer.content.ranges import Ranges
from peer.files.open_files import OpenFiles
from peer.files.source.scan import scan
from peer.files.source.shared_files import SharedFiles
from peer.limits import PeerLimits
from peer.transfer.download.downloader import Download
from peer.transfer.download.partial_service import PartialService
from peer.transfer.protocol import messages
from peer.transfer.protocol.messages import EXCHANGED_MAX, GetManifest, Have
from peer.transfer.swarm.known_peers import EXCHANGED_PEERS_MAX, KNOWN_PEERS_MAX, KnownPeers
from peer.transfer.upload.announcements import Announcements
from peer.transfer.upload.seeder import Seeder
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.protocol.records import PeerRecord

ASKS_ONCE = replace(QUICK, ask_interval_s=3600.0)


@pytest.fixture(autouse=True)
def trackers_are_asked_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Unless a test gives a short ``ask_interval_s``."""
    tune(monkeypatch, ask_interval_min_s=3600.0)


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


class FakeListener:
    def __init__(self, peer: str) -> None:
        self.peer = peer

    def announce(self) -> bool:
        return True

    def abort(self) -> None: ...


def record(name: str) -> PeerRecord:
    return PeerRecord(name, "h:1", False)


@pytest.fixture
def content(tmp_path: Path) -> Iterator[SharedFiles]:
    (tmp_path / "some").write_bytes(bytes(8 * PIECE))
    files = OpenFiles(1)
    yield SharedFiles(scan(tmp_path / "some", piece_bytes=PIECE), files)
    files.close()


class Stranger:
    """A peer that fetches and serves, and of which no tracker knows."""

    def __init__(self, world: World, name: str, content: bytes, limits: PeerLimits) -> None:
        self.seeder = Seeder(name, {}, LOOPBACK, limits=limits)
        self.download: Download = world.download(
            content,
            name,
            own_peer=name,
            limits=limits,
            service=PartialService(content, self.seeder, seed=True),
            address=str(self.seeder.address),
        )
        self._thread = threading.Thread(target=self.download.run)

    def knows(self) -> set[str]:
        return {one["peer"] for one in self.download.snapshot()["peers"]}

    def got_from(self, peer: str) -> int:
        return sum(one["bytes"] for one in self.download.snapshot()["peers"] if one["peer"] == peer)

    def __enter__(self) -> Stranger:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._thread.join(LIMIT_S)
        self.seeder.close()
        assert not self._thread.is_alive()


def test_two_that_ask_the_same_seeder_trade(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if what the trackers have not told yet is not known, though the seeder could tell."""
    tune(monkeypatch, requests_in_flight_max=2)  # 8 pieces of each wait at the gate
    path = world.random_file(64)
    content = world.seed(path, "seeder")
    meeting = Gate().hold(world.seeders["seeder"])
    # Pieces that both ask of the seeder at the same moment cannot be traded, so "b" comes second.
    second = Gate(holds=lambda upload: upload.peer == "b").hold(world.seeders["seeder"])
    trading = Gate(holds=quota(24 * PIECE)).hold(world.seeders["seeder"])
    with ExitStack() as stack:
        one, two = (stack.enter_context(Stranger(world, name, content, ASKS_ONCE)) for name in "ab")
        wait_until(lambda: "b" in one.knows() and "a" in two.knows(), "they have met")
        meeting.open()
        wait_until(lambda: two.got_from("a") >= 16 * PIECE, "the first gave to the second")
        second.open()
        wait_until(lambda: one.got_from("b"), "the second gave to the first")
        trading.open()
    for name in "ab":
        assert (world.directory / name).read_bytes() == path.read_bytes()


def test_the_second_connection_to_a_seeder_ends_in_a_crowd(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if those who came first hold two connections to a seeder that many want."""
    tune(monkeypatch, many_peers=2)
    content = world.seed(world.random_file(256), "seeder")
    seeder = world.seeders["seeder"]
    meeting = Gate().hold(seeder)
    # Each connection can finish the requests that it has, and no download ends.
    ending = Gate(holds=lambda upload: upload.bytes_sent >= 48 * PIECE).hold(seeder)

    def connections(peer: str) -> int:
        return sum(one.peer == peer and not one.released_s for one in list(seeder._sessions))

    with Stranger(world, "a", content, ASKS_ONCE) as first:
        wait_until(lambda: connections("a") == 2, "alone it has two connections")
        with Stranger(world, "b", content, ASKS_ONCE):
            wait_until(lambda: first.download.swarm.in_crowd, "they have met")
            meeting.open()
            wait_until(lambda: connections("a") == 1, "one connection was given back")
            ending.open()
    assert first.download.snapshot()["bytes_done"] == 256 * PIECE


def test_who_asks_before_the_manifest_is_here_is_told_of_all_that_comes(
    content: SharedFiles,
) -> None:
    """Broken if two newcomers give each other up because neither has anything yet."""
    announcements, met = Announcements({}), list[tuple[PeerRecord, bool]]()
    listener = FakeListener("b")
    with pytest.raises(NotFound):
        announcements.here(content.id, listener)
    announcements.expect(content.id, lambda *what: met.append(what))
    assert announcements.here(content.id, listener) == Ranges()
    assert announcements.exchange(content.id, listener, record("b")) == []
    assert met == [(record("b"), True)]
    with pytest.raises(NotFound):
        announcements.find(content.id)
    announcements.add(content, Ranges((3, 5)), None)
    assert announcements.listeners_behind() == [listener]
    assert [(run.first, run.count) for run in announcements.unsent_runs(content.id, listener)] == [
        (3, 2)
    ]
    assert announcements.remove(content.id) == [listener]
    with pytest.raises(NotFound):
        announcements.here(content.id, listener)


def test_others_are_those_that_are_still_there(content: SharedFiles) -> None:
    """Broken if newcomers are sent to peers that left, or to themselves."""
    announcements = Announcements({content.id: content})
    listeners = [FakeListener(f"p{number}") for number in range(EXCHANGED_MAX + 10)]
    for listener in listeners:
        named = announcements.exchange(content.id, listener, record(listener.peer))
        assert listener.peer not in {one.peer for one in named}
        assert len(named) <= EXCHANGED_MAX
    # Over a second connection it is still one peer, and itself.
    assert record("p41") not in announcements.exchange(
        content.id, FakeListener("p41"), record("p41")
    )
    for listener in listeners[1:]:
        announcements.forget(listener)
    named = announcements.exchange(content.id, FakeListener("new"), record("new"))
    assert [one.peer for one in named] == ["p0", "p41"]


def test_a_seeder_names_who_serves_and_nobody_else(world: World) -> None:
    """Broken if peers that cannot be reached are named, or an address that is none is passed on."""
    content = world.seed(world.random_file(4))
    address = world.seeders["seeder"].address
    with Asker(address) as asker:
        assert "others" not in asker.ask(Have(content))
        assert not asker.ask(Have(content, address="127.0.0.1:4711", zone="z"))["others"]
        assert asker.ask(GetManifest(content))["bytes"]
    with Asker(address) as asker:
        message = {"op": "have", "content": content, "address": "nowhere"}
        with pytest.raises(BadRequest, match="nowhere"):
            Have.from_wire(message)
        assert isinstance(refusal(asker, Have(bytes(32), address="a:1")), NotFound)


names = st.text("abc", min_size=1, max_size=9)


@pytest.mark.full
@given(st.lists(st.builds(record, names)))
def test_others_are_read_as_they_were_named(exchange: list[PeerRecord]) -> None:
    """Broken if a peer is banned for honest words, or believed whatever it says."""
    assert messages.parse_exchange(messages.encode_exchange(exchange)) == exchange[-EXCHANGED_MAX:]


@pytest.mark.parametrize(
    "words",
    [
        7,
        ["a"],
        [["a", "h:1"]],
        [["a", "h", ""]],
        [["", "h:1", ""]],
        [["a", 7, ""]],
        [["a", "h:1", 7]],
        [["a", "h:1", ""]] * (EXCHANGED_MAX + 1),
    ],
)
def test_words_that_name_nobody_break_the_protocol(words: object) -> None:
    """Broken if a peer can make others connect to what is no address, or remember thousands."""
    with pytest.raises(BadRequest):
        messages.parse_exchange(words)


def test_hearsay_is_bounded_and_never_beats_the_trackers() -> None:
    """Broken if one liar fills the memory of a download, or moves a peer that trackers know."""
    known_peers: KnownPeers[str] = KnownPeers("me", "", random.Random(1))
    known_peers.learn(PeerRecord("known", "127.0.0.1:1", True))
    known_peers.learn_from_peer(PeerRecord("known", "127.0.0.1:666", False))
    assert known_peers["known"].record.address == "127.0.0.1:1"
    for number in range(KNOWN_PEERS_MAX):
        known_peers.learn_from_peer(record(f"p{number}"))
    assert len(known_peers) == EXCHANGED_PEERS_MAX
    known_peers.learn(PeerRecord("late", "127.0.0.1:2", True))
    assert len(known_peers) == EXCHANGED_PEERS_MAX + 1
