"""Peers that fetch and serve at once, over real sockets. If a test here fails, a swarm does not
trade, a limit is none, or a peer that misbehaves costs more than moments."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from copy import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from asker import Asker, refusal
from bad_peers import manifest_alone, scanned_id
from fake_tracker import FakeTracker, dead_address, silent
from fixed_uplink import fix_uplink
from hypothesis import given
from hypothesis import strategies as st
from patient import patient_client
from peer_world import LOOPBACK, PIECE, QUICK, Gate, World, quota, world_in
from tuning import tune
from waiting import LIMIT_S, wait_until

from peer.content.manifest import content_id
from peer.content.pieces import Run, Span
from peer.content.ranges import Ranges
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.source.scan import scan
from peer.limits import DEFAULT_TUNING, PEER_PROTOCOL_VERSION
from peer.support import throttle
from peer.transfer.announce.lease import PeerLease
from peer.transfer.download import partial_service
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import NoSource
from peer.transfer.download.partial_service import PartialService
from peer.transfer.protocol import messages
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.connection import Lost
from peer.transfer.protocol.messages import Answered, Cancel, GetPieces, Have, Hello, Pass
from peer.transfer.swarm.scheduler import PieceScheduler
from peer.transfer.upload import connection as upload
from peer.transfer.upload import seeder as seeder_module
from peer.transfer.upload.bans import BAN_S, BREACHES_MAX, SOURCES_MAX, WINDOW_S, Bans
from peer.transfer.upload.seeder import Seeder
from peer.transfer.upload.slots import Slots
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import BadRequest, Busy, NotFound
from tracker_raft.protocol import wire

HOPELESS = replace(QUICK, stall_timeout_s=1000.0)
"""Only the loss of every known peer ends a fetch; one that waits longer runs into the time limit of
the test."""


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


class Trader:
    """A peer that serves while it fetches."""

    def __init__(self, world: World, name: str, content: bytes, *, seed: bool = False) -> None:
        self.seeder = Seeder(name, {}, LOOPBACK, limits=QUICK)
        self.lease = PeerLease(world.trackers, name, str(self.seeder.address))
        self.download: Download = world.download(
            content,
            name,
            own_peer=name,
            service=PartialService(content, self.seeder, self.lease, seed=seed),
        )

    def __enter__(self) -> Trader:
        return self

    def __exit__(self, *_: object) -> None:
        self.lease.close()
        self.seeder.close()


def test_a_peer_serves_while_it_fetches(world: World) -> None:
    """Broken if a newcomer waits for the seeder although another peer has the pieces."""
    path = world.random_file(40)
    content = world.seed(path, "slow")
    gate = Gate(runs=1).hold(world.seeders["slow"])
    with Trader(world, "first", content) as first:
        thread = threading.Thread(target=first.download.run)
        thread.start()
        wait_until(lambda: "first" in world.trackers.swarms[content], "it is known as partial")
        assert not world.trackers.swarms[content]["first"].complete
        announcements = first.seeder.announcements
        wait_until(lambda: bool(announcements.here(content, None)), "it has a piece")
        with Asker(first.seeder.address) as asker:
            answer = asker.ask(Have(content, follow=True))
            here = Ranges.from_bitmap(asker.payload(answer["bytes"]), 40)
            assert 0 < here.count < 40
            gate.allow(1)
            news = messages.parse_new_pieces(asker.link.receive_frame(65536), content)
            assert news is not None
            told = Ranges(*((run.first, run.end) for run in news))
            assert told.count
            assert not told.overlap(here), "it tells what was said before"
            run = news[0]
            size = asker.ask(GetPieces(content, run.first, 1))["bytes"]
            start = run.first * PIECE
            assert asker.payload(size) == path.read_bytes()[start : start + size]
            world.seed(path, "fast")
            with pytest.raises(Lost, match="closed"):
                while True:
                    asker.link.receive_frame(65536)
        thread.join(LIMIT_S)
        assert not thread.is_alive()
        assert "first" not in world.trackers.swarms[content], "it left when it was done"


def test_with_seed_it_stays_and_is_complete(world: World) -> None:
    """Broken if get --seed is a seeder that nobody knows, or that serves nothing."""
    path = world.random_file(20)
    content = world.seed(path, "seeder")
    with Trader(world, "first", content, seed=True) as first:
        first.download.run()
        assert world.trackers.swarms[content]["first"].complete
        with Asker(first.seeder.address) as asker:
            assert asker.ask(Have(content, follow=True))["complete"] is True
            assert asker.ask(GetPieces(content, 3, 1))["bytes"] == PIECE


@pytest.mark.parametrize("seed", [False, True])
def test_a_late_announcement_does_not_undo_the_end(
    world: World, monkeypatch: pytest.MonkeyPatch, seed: bool
) -> None:
    """Broken: the trackers list a peer as partial that is complete, or that serves nothing."""
    monkeypatch.setattr(partial_service, "ANNOUNCING_S", LIMIT_S)
    content = world.seed(world.random_file(4))
    join, begun, overtaken = world.trackers.join, threading.Event(), threading.Event()
    Gate(holds=lambda upload: not begun.is_set()).hold(world.seeders["seeder"])
    late: list[threading.Thread] = []

    def join_late(*arguments, complete, **options):
        if not complete:
            late.append(threading.current_thread())
            begun.set()
            overtaken.wait(0.4)  # longer than the download waits for its other calls
        return join(*arguments, complete=complete, **options)

    monkeypatch.setattr(world.trackers, "join", join_late)
    with Trader(world, "first", content, seed=seed) as first:
        first.download.run()
        overtaken.set()
        late[0].join()
        first.download._service.announce()  # as a thread that has not begun before the end
        listed = world.trackers.swarms[content].get("first")
        assert (listed and listed.complete) is (True if seed else None)


@pytest.mark.parametrize("trackers", ["paused", "away"])
@pytest.mark.parametrize("end", ["done", "cancelled"])
def test_an_announcement_that_waits_for_trackers_delays_no_end(
    world: World, monkeypatch: pytest.MonkeyPatch, trackers: str, end: str
) -> None:
    """Broken: the end waits for it, here until the time limit of the test."""
    monkeypatch.setattr(partial_service, "ANNOUNCING_S", 1000.0)
    content, begun = world.seed(world.random_file(8)), threading.Event()
    gate = Gate(runs=1).hold(world.seeders["seeder"])

    def join(*arguments, **options):
        begun.set()
        return SwarmClient(client).join(*arguments, **options, deadline_s=1000.0)

    monkeypatch.setattr(world.trackers, "join", join)
    with (
        FakeTracker(always=silent) as mute,
        patient_client([mute.address if trackers == "paused" else dead_address()]) as client,
        Trader(world, "first", content) as first,
        ThreadPoolExecutor(1) as pool,
    ):
        running = pool.submit(first.download.run)
        wait_until(lambda: mute.requests if trackers == "paused" else begun.is_set(), "it waits")
        if end == "done":
            gate.open()
        else:
            wait_until(lambda: first.seeder.announcements.here(content, None), "it has a piece")
            world.partials_left = 1
            first.download.cancel()
        assert (running.exception() is None) is (end == "done")


def test_a_peer_that_lacks_few_of_many_pieces_lists_runs_to_those_who_ask(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if each peer of an update gets a bit for every piece from each other one."""
    (top := world.directory / "top").mkdir()
    for number in range(300):
        (top / f"{number:03}").write_text(str(number))
    content = world.seed(top)
    whole = world.seeders["seeder"].announcements.find(content)
    monkeypatch.setattr(type(whole), "complete", False)
    with closing(Seeder("partial", {}, LOOPBACK, limits=QUICK)) as seeder:
        for here, is_listed in (
            (Ranges((0, 7), (8, 300)), True),
            (Ranges(*((piece, piece + 1) for piece in range(0, 300, 2))), False),
        ):
            seeder.add(whole, here, None)
            with Asker(seeder.address) as asker:
                bitmap = asker.payload(asker.ask(Have(content))["bytes"])
                assert Ranges.from_bitmap(bitmap, 300) == here
                answer = messages.parse_have(asker.ask(Have(content, runs=True)), 300)
            assert (answer.has, answer.bitmap_bytes) == ((here, 0) if is_listed else (None, 38))
    with pytest.raises(BadRequest, match="count"):
        messages.parse_have({"complete": False, "bytes": 0, "has": [[299, 2]]}, 300)


def test_pieces_that_come_during_the_bitmap_are_announced(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a peer never learns of them, as of those that a download resumes from."""
    content = world.seed(world.random_file(8))
    whole = world.seeders["seeder"].announcements.find(content)
    reply, announce = upload.UploadConnection._reply, upload.UploadConnection.announce
    skipped = threading.Event()

    def replied(self, number, result, payload=b""):
        reply(self, number, result, payload)
        if result.get("complete") is False:
            seeder.add(whole, Ranges((2, 5)))
            assert skipped.wait(LIMIT_S)

    def announced(self):
        is_sent = announce(self)
        skipped.set()
        return is_sent

    monkeypatch.setattr(upload.UploadConnection, "_reply", replied)
    monkeypatch.setattr(upload.UploadConnection, "announce", announced)
    with closing(Seeder("a", {}, LOOPBACK, limits=QUICK)) as seeder:
        seeder.expect(content, lambda record, is_local: None)
        with Asker(seeder.address) as asker:
            assert asker.ask(Have(content, follow=True))["bytes"] == 0
            news = messages.parse_new_pieces(asker.link.receive_frame(65536), content)
    assert list(news) == [Run(2, 3)]


def test_two_damaged_partials_heal_each_other(world: World) -> None:
    """Broken if a download does not serve or announce the pieces that it resumes from."""
    path = world.random_file(16)
    manifest = scan(path, piece_bytes=PIECE).manifest
    encoded, data = manifest.encode(), memoryview(path.read_bytes())
    content = content_id(encoded)
    with ExitStack() as ends, ThreadPoolExecutor() as pool:
        fetching = []
        for name, damaged in (("a", 3), ("b", 11)):
            with closing(IncomingFiles(manifest, content, world.directory / name)) as store:
                for span in manifest.pieces.spans(0, 16):
                    if span.piece != damaged:
                        store.put([span], data[span.offset :][: span.length])
            download = ends.enter_context(Trader(world, name, content, seed=True)).download
            download.describe(bytearray(encoded))
            fetching.append(pool.submit(download.run))
        for one, other in zip(fetching, "ba", strict=True):
            assert one.result().bytes_by_peer == ((other, PIECE),)
            assert one.result().path.read_bytes() == data


def test_partial_peers_complete_each_other(world: World) -> None:
    """Broken if pieces go round only by way of a complete peer."""
    path = world.random_file(64)
    content = world.seed(path, "seeder")
    traders = [Trader(world, name, content, seed=True) for name in ("one", "two", "three")]
    has_a_part = quota(20 * PIECE)

    def holds(asker: upload.UploadConnection) -> bool:
        """Each gets a part from the seeder, and one of them what nobody has then."""
        lacking = Ranges((0, 64))
        for trader in traders:
            if trader.download.store is not None:
                lacking = lacking.minus(trader.download.store.verified)
        return has_a_part(asker) and (asker.peer != "one" or not lacking)

    Gate(holds=holds).hold(world.seeders["seeder"])
    threads = [threading.Thread(target=trader.download.run) for trader in traders]
    with ExitStack() as stack:
        for trader in traders:
            stack.enter_context(trader)
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert all(trader.download.snapshot()["bytes_done"] == 64 * PIECE for trader in traders)
    sent = world.seeders["seeder"].bytes_sent
    assert sent < 2.5 * 64 * PIECE, f"{sent / 64 / PIECE:.1f} copies"


def test_what_is_read_is_fetched_first(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if a reader of an open content waits for pieces nobody reads."""
    path = world.random_file(200)
    content = world.seed(path)
    download = world.download(content)
    download.prefer(150, 10)
    seen: list[bool] = []
    announcements = world.seeders["seeder"].announcements
    sent = announcements.sent

    def hold_the_others(content: bytes, run: Run, **side) -> None:
        """What is requested behind one of them on its connection does not come either."""
        if not 150 <= run.first < 160:
            wait_until(lambda: seen, "the preferred pieces have come")
        sent(content, run, **side)

    monkeypatch.setattr(announcements, "sent", hold_the_others)

    def look(_: object) -> None:
        if download.store is None:  # nothing is missing before the manifest
            return
        missing = Ranges(*download.snapshot()["missing"])
        if not seen and not missing.overlap(Ranges((150, 160))):
            seen.append(missing.count > 100)

    download._progress = look
    download.run()
    assert seen == [True]


# -- bad peers ------------------------------------------------------------------------------------


def test_a_peer_that_lies_about_what_it_has_is_given_up_with_a_reason(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if nobody can read why a peer was left alone."""
    tune(monkeypatch, grace_s=0.0)
    path = world.random_file(20)
    content = scanned_id(path)

    def lie(number: int, _: object) -> bytes:
        return messages.encode_error(number, NotFound("not here"))

    world.listen("a", content, manifest_alone(path, lie))
    with pytest.raises(NoSource, match=r"a at .* announced pieces \d+(-\d+)? and answered not_f"):
        world.fetch(content, limits=HOPELESS)
    world.seed(path, "z")
    assert world.fetch(content).path.read_bytes() == path.read_bytes()


@pytest.mark.parametrize(
    "news",
    [
        {"news": [[0, 10**9]], "content": b"c"},
        {"news": [[0, 20], [0, 1]], "content": b"c"},
        {"news": [[19, 2]], "content": b"c"},
        {"news": [], "content": b"c"},
        {"news": [[1]], "content": b"c"},
        {"news": [[0, 1]], "content": b"other"},
    ],
    ids=["absurd", "twice", "beyond", "empty", "shape", "other content"],
)
def test_a_flood_of_news_bans(
    world: World, news: dict[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a peer can keep another one busy with what it says it has."""
    tune(monkeypatch, grace_s=0.0)
    path = world.random_file(20)
    content = scanned_id(path)
    if news["content"] == b"c":
        news = {**news, "content": content}
    world.listen("a", content, manifest_alone(path, behind=wire.encode(news, 65536)))
    with pytest.raises(NoSource, match=r"a at .* (announced|sent an announcement|count is)"):
        world.fetch(content, limits=HOPELESS)


def test_a_paused_peer_costs_moments(world: World) -> None:
    """Broken if what a silent peer was asked for waits for its deadline: that is behind the time
    limit of the test."""
    path = world.random_file(60)
    content = world.seed(path, "z")
    world.listen("a", content, manifest_alone(path))
    patient = replace(QUICK, progress_timeout_s=1000.0, stall_timeout_s=2000.0)
    fetched = world.fetch(content, limits=patient)
    assert fetched.path.read_bytes() == path.read_bytes()


def flood(world: World, content: bytes, peer: str = "asker") -> None:
    """Break the protocol under a name."""
    with Asker(world.seeders["seeder"].address, peer=peer) as asker:
        frames = [messages.encode_request(n, GetPieces(content, 0, 1)) for n in range(1, 50)]
        asker.link.send(b"".join(frames))
        with pytest.raises(Answered, match="over 8 requests sent ahead"):
            asker.reply(0)


def test_nothing_is_held_against_a_name(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if whoever says a name can have its owner turned away, on this machine for ever."""
    tune(monkeypatch, requests_queued_max=8)
    path = world.random_file(20)
    content = world.seed(path)
    for _ in range(BREACHES_MAX + 1):
        flood(world, content, "fetcher")
    fetched = world.fetch(content, own_peer="fetcher")
    assert fetched.path.read_bytes() == path.read_bytes()


def test_an_address_that_goes_on_breaking_the_protocol_is_not_served_for_a_while(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if one host keeps threads of another busy with nonsense for ever."""
    assert seeder_module.is_local("127.0.0.1")
    monkeypatch.setattr(seeder_module, "is_local", lambda source: False)
    tune(monkeypatch, requests_queued_max=8)
    path = world.random_file(20)
    content = world.seed(path)
    for number in range(BREACHES_MAX):
        flood(world, content, f"asker{number}")
    with pytest.raises(Answered, match=r"127\.0\.0\.1 is banned for a while: over 8 requests"):
        Asker(world.seeders["seeder"].address, peer="anybody")


def test_bans_end_and_are_bounded() -> None:
    """Broken if all behind one router are turned away for good, or addresses fill the memory."""
    bans = Bans()
    for _ in range(BREACHES_MAX - 1):
        assert not bans.breach("a", "floods", 10.0)
    assert bans.reason("a", 10.0) == ""
    assert bans.breach("a", "floods", 11.0)
    assert bans.reason("a", 11.0 + BAN_S - 1) == "floods"
    assert bans.reason("a", 11.0 + BAN_S) == ""
    assert bans.reason("b", 11.0) == ""
    for _ in range(BREACHES_MAX - 1):
        bans.breach("slow", "floods", 10.0)
    assert not bans.breach("slow", "floods", 10.0 + WINDOW_S + 1), "that was long ago"
    for number in range(SOURCES_MAX + 10):
        bans.breach(str(number), "floods", 20.0)
    assert len(bans) == SOURCES_MAX


def test_trackers_may_be_away_while_it_runs(world: World) -> None:
    """Broken if a running download needs its trackers."""
    path = world.random_file(30)
    content = world.seed(path)
    Gate(runs=1, holds=lambda upload: not world.trackers.away).hold(world.seeders["seeder"])
    download = world.download(content)
    download._progress = lambda moment: setattr(world.trackers, "away", moment.bytes_done > 0)
    assert download.run().path.read_bytes() == path.read_bytes()
    assert world.trackers.away
    world.trackers.away = False


# -- limits ---------------------------------------------------------------------------------------


def test_no_slot_is_busy_with_a_time_and_the_connection_goes_on(world: World) -> None:
    """Broken if a full peer hangs up, or serves more than it may."""
    path = world.random_file(20)
    content = world.seed(path, limits=replace(QUICK, upload_slots_max=1))
    address = world.seeders["seeder"].address
    take, now_s = Slots.take, time.monotonic()
    with Asker(address) as one, Asker(address) as two, pytest.MonkeyPatch.context() as patch:
        # No time passes, so the slot does not become idle.
        patch.setattr(Slots, "take", lambda self, who, _, share: take(self, who, now_s, share))
        one.payload(one.ask(GetPieces(content, 0, 1))["bytes"])
        error = refusal(two, GetPieces(content, 0, 1))
        assert isinstance(error, Busy)
        assert error.retry_after_s and error.retry_after_s <= DEFAULT_TUNING.slot_idle_s
        assert two.ask(Have(content))["complete"] is True
    assert world.fetch(content).path.read_bytes() == path.read_bytes()


@pytest.mark.parametrize("side", ["up", "down"])
def test_rate_limits_hold(world: World, side: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if --up or --down is not kept. The clock is that of the limits: it moves by what they
    wait, and by nothing else."""
    now_s, wait = 0.0, throttle.Throttle.wait

    def pass_by(seconds: float) -> None:
        nonlocal now_s
        now_s += seconds

    monkeypatch.setattr(throttle, "time", SimpleNamespace(monotonic=lambda: now_s))
    monkeypatch.setattr(throttle.Throttle, "wait", lambda self, size, _: wait(self, size, pass_by))
    path = world.random_file(30)
    limited = replace(QUICK, **{f"{side}_bytes_s": 40 * PIECE})
    content = world.seed(path, limits=limited if side == "up" else QUICK)
    fetched = world.fetch(content, limits=limited if side == "down" else QUICK)
    assert fetched.path.read_bytes() == path.read_bytes()
    assert 0.5 < now_s < 0.8, "30 pieces at 40 a second, a few of them at once"


def seed_for_one(world: World, monkeypatch: pytest.MonkeyPatch) -> bytes:
    """A content of 128 pieces, at a seeder that sends to one peer at a time."""
    fix_uplink(monkeypatch, runs=1, late_s=1000.0)
    path = world.directory / "large"
    with path.open("wb") as file:
        file.truncate(64 * 1024 * 1024)
    return world.seed(path, piece_bytes=512 * 1024)


def test_a_request_that_would_wait_is_given_back(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a crowd waits for one peer with pieces that others have, or a turn is lost."""
    content = seed_for_one(world, monkeypatch)
    address = world.seeders["seeder"].address
    with Asker(address) as one, Asker(address) as two, Asker(address) as three:
        size = one.ask(GetPieces(content, 0, 32))["bytes"]  # more than any socket holds
        for asker in (two, three):
            assert asker.ask(GetPieces(content, 0, 1, queue=True)) == {"bytes": 0, "queued": True}
        one.payload(size)
        turn = messages.parse_turn(two.link.receive_frame(65536), content)
        assert turn is not None and turn.start is not None
        two.link.send(messages.encode_request(0, Pass()))
        assert messages.parse_turn(three.link.receive_frame(65536), content) is not None
        assert three.ask(GetPieces(content, 7, 1, queue=True))["bytes"] == 512 * 1024
        three.payload(512 * 1024)
        three.ask(Have(content))  # answered once its turn has ended
        assert two.ask(GetPieces(content, 7, 1, queue=True))["bytes"] == 512 * 1024


def test_a_peer_in_the_queue_learns_of_new_pieces_with_its_turn(world, monkeypatch):
    """Broken if each piece wakes every waiting peer, or if those never learn of it."""
    content = seed_for_one(world, monkeypatch)
    whole = world.seeders["seeder"].announcements.find(content)
    with closing(Seeder("a", {}, LOOPBACK, limits=QUICK)) as seeder:
        monkeypatch.setattr(type(whole), "complete", False)
        seeder.add(whole, Ranges((0, 32)))
        with Asker(seeder.address) as one, Asker(seeder.address) as two:
            two.payload(two.ask(Have(content, follow=True)).get("bytes", 0))
            size = one.ask(GetPieces(content, 0, 32))["bytes"]
            assert two.ask(GetPieces(content, 0, 1, queue=True))["queued"]
            with Asker(seeder.address) as idle:
                idle.payload(idle.ask(Have(content, follow=True)).get("bytes", 0))
                for piece in range(40, 50):
                    seeder.gained(content, piece, 1)
                    idle.link.receive_frame(65536)
            one.payload(size)
            frames = []
            while "turn" not in (frame := two.link.receive_frame(65536)):
                frames.append(messages.parse_new_pieces(frame, content))
    assert [n for news in frames for run in news for n in range(run.first, run.end)] == [
        *range(40, 50)
    ]
    assert len(frames) < 10


def test_a_request_that_cannot_be_given_back_is_answered_in_time(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if the fetches from a slow seeder fail, because they get no byte in its queue."""
    fix_uplink(monkeypatch, runs=1, late_s=3600.0)
    path = world.random_file(2)
    content = world.seed(path, limits=replace(QUICK, progress_timeout_s=0.02))
    seeder = world.seeders["seeder"]
    with Asker(seeder.address, peer="other"):
        (sending,) = seeder._sessions
        assert seeder.may_send(sending, size=1)
        with Asker(seeder.address) as asker:
            size = asker.ask(GetPieces(content, 0, 1))["bytes"]
            assert asker.payload(size) == path.read_bytes()[:PIECE]


def test_each_run_for_a_crowd_proposes_a_piece_that_was_not_sent(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    fix_uplink(monkeypatch, runs=4, late_s=1000.0)
    content = world.seed(world.random_file(12))
    address = world.seeders["seeder"].address
    with Asker(address) as one, Asker(address) as two:
        starts = {asker: asker.ask(Have(content))["start"] for asker in (one, two)}
        sent: list[int] = []
        for asker in (one, two) * 6:
            if starts[asker] in (None, *sent):  # a first piece was not reserved for its newcomer
                starts[asker] = min({*range(12)} - {*sent})
            sent.append(starts[asker])
            result = asker.ask(GetPieces(content, sent[-1], 1, queue=True))
            asker.payload(result["bytes"])
            starts[asker] = result.get("start")
            assert starts[asker] not in sent
            assert (starts[asker] is None) == (len(sent) == 12)


def test_requests_behind_one_that_would_wait_are_given_back_too(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if a seeder sends what was requested before its proposal instead of first copies, or
    gives back a request for another content, whose turn would never come."""
    content = seed_for_one(world, monkeypatch)
    address = world.seeders["seeder"].address
    with Asker(address) as one, Asker(address) as two:
        size = one.ask(GetPieces(content, 0, 32))["bytes"]  # more than any socket holds
        requests = [GetPieces(content, 32 + n, 1, queue=True) for n in range(3)]
        requests.append(GetPieces(b"other" + bytes(27), 0, 1, queue=True))
        frames = [messages.encode_request(n, request) for n, request in enumerate(requests, 1)]
        two.link.send(b"".join(frames))
        assert [two.reply(number) for number in (1, 2, 3)] == [{"bytes": 0, "queued": True}] * 3
        one.payload(size)
        assert messages.parse_turn(two.link.receive_frame(65536), content) is not None
        with pytest.raises(Answered, match="not served"):
            two.reply(4)


@pytest.mark.full
def test_a_crowd_takes_turns(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken if a download does not understand that it has to wait, or misses its turn."""
    fix_uplink(monkeypatch, runs=1, late_s=0.2)
    monkeypatch.setattr(Channel, "stays_here", False)
    waits: list[str] = []
    queued = PieceScheduler.queued

    def note(self: PieceScheduler, peer: str, run: Run) -> None:
        waits.append(peer)
        queued(self, peer, run)

    monkeypatch.setattr(PieceScheduler, "queued", note)
    path = world.random_file(256)
    content = world.seed(path, "seeder")
    # The first turn neither ends nor runs out before somebody had to wait.
    monkeypatch.setattr(PieceScheduler, "in_crowd", True)
    seeder, now_s = world.seeders["seeder"], time.monotonic()
    ask, shared = seeder._send_queue.ask, seeder.announcements.find(content)
    read = shared.read

    def read_late(span: Span, view: memoryview) -> None:
        wait_until(lambda: waits, "a request was given back")
        read(span, view)

    monkeypatch.setattr(shared, "read", read_late)
    monkeypatch.setattr(
        seeder._send_queue,
        "ask",
        lambda who, at_s, *whose, **named: ask(who, at_s if waits else now_s, *whose, **named),
    )
    traders = [Trader(world, f"trader{number}", content) for number in range(6)]
    threads = [threading.Thread(target=trader.download.run) for trader in traders]
    with ExitStack() as stack:
        for trader in traders:
            stack.enter_context(trader)
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert all(trader.download.snapshot()["bytes_done"] == 256 * PIECE for trader in traders)
    assert waits


def test_a_turn_is_not_waited_for_after_its_connection_has_ended(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a download gives back its second connection while that waits in the queue of a
    seeder, and requests nothing over the first one."""
    fix_uplink(monkeypatch, runs=1, late_s=3600.0)
    tune(monkeypatch, idle_close_s=3600.0)
    monkeypatch.setattr(Channel, "stays_here", False)
    monkeypatch.setattr(PieceScheduler, "in_crowd", True)
    content = world.seed(world.random_file(1))
    seeder, download = world.seeders["seeder"], world.download(content)
    connections = download._connections._threads

    def is_queued_beside_another() -> bool:
        with download.changed:
            return sorted(one._queued for one in connections if one.greeted) == [False, True]

    with Asker(seeder.address), ThreadPoolExecutor(1) as pool:
        (sending,) = seeder._sessions
        assert seeder.may_send(sending, size=1)
        fetching = pool.submit(download.run)
        try:
            wait_until(is_queued_beside_another, "one of two connections waits for its turn")
            with download.changed:
                (queued,) = (one for one in connections if one._queued)
                queued.retire()
            wait_until(lambda: queued not in connections, "it has ended")
            seeder.end_turn(sending)
            assert fetching.result(LIMIT_S).bytes == PIECE
        finally:
            download.cancel()


def test_cancelled_requests_are_answered_with_no_bytes(world: World) -> None:
    """Broken if a peer sends what nobody waits for any more, or loses count of its answers."""
    path = world.directory / "large"
    with path.open("wb") as file:
        file.truncate(64 * 1024 * 1024)
    content = world.seed(path, piece_bytes=512 * 1024)
    with Asker(world.seeders["seeder"].address) as asker:
        frames = [messages.encode_request(n, GetPieces(content, 0, 32)) for n in range(1, 5)]
        asker.link.send(b"".join(frames) + messages.encode_request(0, Cancel((2, 4, 99))))
        sizes = []
        for number in range(1, 5):
            sizes.append(asker.reply(number)["bytes"])
            asker.payload(sizes[-1])
        assert sizes == [16 * 1024 * 1024, 0, 16 * 1024 * 1024, 0]
        asker.number = 10
        assert asker.ask(Have(content))["complete"] is True


def test_a_cancelled_id_is_forgotten_whatever_it_asked(world: World) -> None:
    """Broken if a peer fills the memory with ids, by cancelling requests that are not for
    pieces."""
    content = world.seed(world.random_file(4))
    with Asker(world.seeders["seeder"].address) as asker:
        frames = [messages.encode_request(n, Have(content)) for n in (7, 8)]
        asker.link.send(b"".join(frames) + messages.encode_request(0, Cancel((7, 8))))
        assert [asker.reply(n)["complete"] for n in (7, 8)] == [True, True]
        asker.link.send(messages.encode_request(8, GetPieces(content, 0, 1)))
        assert asker.reply(8)["bytes"] == PIECE


def test_newcomers_are_told_to_start_apart(world: World) -> None:
    """Broken if all newcomers fetch the same pieces first."""
    content = world.seed(world.random_file(100))
    starts = []
    for _ in range(5):
        with Asker(world.seeders["seeder"].address) as asker:
            starts.append(asker.ask(Have(content, follow=True))["start"])
    gaps = [abs(a - b) for a in starts for b in starts if a is not b]
    assert min(gaps) >= 10


runs = st.lists(st.builds(Run, st.integers(0, 2**20), st.integers(1, 2**10)), min_size=1)


@given(runs.filter(lambda some: len(some) <= 1000))
def test_news_is_read_as_it_was_told(news: list[Run]) -> None:
    """Broken if a peer is banned for honest news."""
    frame = messages.encode_new_pieces(bytes(32), news)
    assert messages.parse_new_pieces(wire.decode_body(memoryview(frame)[4:]), bytes(32)) == news
    with pytest.raises(BadRequest):
        messages.parse_new_pieces(wire.decode_body(memoryview(frame)[4:]), b"other")


def test_a_hello_says_what_is_understood(world: World) -> None:
    """Broken if a peer of the first version is sent what it cannot read."""
    world.seed(world.random_file(1))
    with Asker(world.seeders["seeder"].address) as asker:
        again = asker.ask(Hello(PEER_PROTOCOL_VERSION, "asker"))
        assert set(again["features"]) == {
            "news",
            "cancel",
            "turns",
            "delta",
            "xor",
            "release",
            "difference",
            "long",
        }
