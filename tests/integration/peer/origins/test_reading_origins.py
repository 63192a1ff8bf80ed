"""Peers read a name's origin together: each byte once, whatever server, peer or file does."""

from __future__ import annotations

import hashlib
import random
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from machine_client import MachineClient
from origins.origin_server import Handler, OriginServer
from origins.origin_world import NAME, World, quick_world
from waiting import wait_until

from peer import Cancelled, Download, Peer
from peer.assembly.fetching_peer import parts_of
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.partials.piece_files import PieceFiles
from peer.files.source.scan import scan
from peer.fleet.agent.bound import AT_ONCE_MAX, BoundNames
from peer.fleet.agent.origin_peer import OriginPeer
from peer.fleet.store.store import ContentStore
from peer.origins import draft, fetching, opening, work
from peer.origins.files import Origin, OriginChanged, OriginError, OriginFile
from peer.tasks import Scope
from tracker_raft.config import MIB
from tracker_raft.errors import Forbidden, NotFound
from tracker_raft.origins.protocol.operations import ReadOrigin
from tracker_raft.origins.reading_client import OriginClient, PartClaim
from tracker_raft.protocol.fields import ContentId

DATA = random.Random(7).randbytes(5 * MIB + 123)


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    with quick_world(tmp_path, DATA, monkeypatch) as world:
        yield world


@pytest.mark.full
def test_many_peers_read_each_byte_once_and_publish(world: World) -> None:
    """Broken: twenty machines load a model twenty times through one uplink."""
    world.client.bind_origin(NAME, world.server.url, sha256=hashlib.sha256(DATA).hexdigest())
    fetched = world.fetch_all([world.peer() for _ in range(4)])
    assert world.server.sent == len(DATA)
    assert sum(one.bytes_read for one in fetched) == len(DATA)
    assert all((world.directory / str(n)).read_bytes() == DATA for n in range(4))
    record = world.client.lookup(NAME)
    assert record.content == ContentId(scan_id(world.directory / "0"))
    assert {one.content for one in fetched} == {record.content}
    with Peer(client=world.client) as late:
        late.fetch(NAME, world.directory / "late")
    assert world.server.sent == len(DATA)


def scan_id(path: Path) -> bytes:
    return hashlib.sha256(scan(path).manifest.encode()).digest()


def test_only_those_who_read_open_the_origin(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: many peers ask for each part, and those that do not get it use the processor for
    connections that they do not need."""
    opened, faster, claim = list[str](), iter(range(20)), OriginClient(world.client).claim_part

    def claim_part(*asked: str, draft: bytes = b"", lost: int = 0) -> PartClaim | None:
        if draft and next(faster, None) is not None:
            return None  # somebody else was faster
        return claim(*asked, draft=draft, lost=lost)

    def open_origin(url: str, allowed: Sequence[str]) -> Origin:
        opened.append(url)
        return opening.open_origin(url, allowed)

    monkeypatch.setattr(OriginClient, "claim_part", staticmethod(claim_part))
    monkeypatch.setattr(fetching, "open_origin", open_origin)
    world.client.bind_origin(NAME, world.server.url, readers=1)
    world.fetch(world.peer())
    assert next(faster, None) is None
    assert len(opened) <= 5


def test_the_origin_is_not_listed_while_the_partial_is_prepared(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a fetch that hashes a large partial lists the origin five times a second."""
    prepare, requests = IncomingFiles.__init__, list[int]()

    def looks() -> int:
        return sum(isinstance(one, ReadOrigin) for one in [*world.client.operations])

    def slowly(store: PieceFiles, *arguments: Any, **options: Any) -> None:
        before = looks()
        wait_until(lambda: looks() >= before + 3, "it has asked the trackers some times")
        requests.append(len(world.server.requests))
        prepare(store, *arguments, **options)

    monkeypatch.setattr(IncomingFiles, "__init__", slowly)
    world.client.bind_origin(NAME, world.server.url)
    world.fetch(world.peer())
    assert requests == [1]


@pytest.mark.full
def test_a_server_without_ranges_is_read_once_as_well(world: World) -> None:
    """Broken: each part is read from the start of the file."""

    def buffer_little(handler: Handler, number: int) -> bool:
        """What a closed connection leaves in the kernel's buffer counts as sent."""
        handler.connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 128 * 1024)
        return False

    world.server.ranges, world.server.answer_first = False, buffer_little
    world.client.bind_origin(NAME, world.server.url)
    fetched = world.fetch_all([world.peer() for _ in range(3)])
    assert (world.directory / "2").read_bytes() == DATA
    assert sorted(bool(one.bytes_read) for one in fetched) == [False, False, True]
    described = len(world.server.requests) - 1  # each of them may have sent some bytes
    assert world.server.sent <= len(DATA) + described * 4 * MIB


def test_a_broken_connection_goes_on_at_the_byte(world: World) -> None:
    """Broken: a bad line makes the origin send the same bytes again and again."""
    world.server.cut_after = 640 * 1024
    world.client.bind_origin(NAME, world.server.url)
    world.fetch(world.peer())
    assert world.server.sent == len(DATA)
    assert (world.directory / "copy").read_bytes() == DATA


def busy(handler: Handler, number: int) -> bool:
    """Too many requests, then a maintenance, then it works."""
    if number not in (2, 3):
        return False
    status = 429 if number == 2 else 503
    handler.reply(status, {"Retry-After": "0", "Content-Length": "0"})
    return True


def moved(handler: Handler, number: int) -> bool:
    if handler.path != "/file.bin":
        return False
    handler.reply(302, {"Location": "/elsewhere", "Content-Length": "0"})
    return True


@pytest.mark.parametrize("answer", [busy, moved])
def test_a_server_that_is_busy_or_has_moved_is_read(
    world: World, answer: Callable[[Handler, int], bool]
) -> None:
    """Broken: a server that limits its clients cannot be an origin, nor one with a CDN."""
    world.server.answer_first = answer
    world.client.bind_origin(NAME, world.server.url)
    world.fetch(world.peer())
    assert (world.directory / "copy").read_bytes() == DATA


@pytest.mark.full
def test_a_file_that_changes_midway_is_read_anew(world: World) -> None:
    """Broken: half of the old version and half of the new one are published."""
    new = bytes(reversed(DATA))

    def change(_: Handler, number: int) -> bool:
        if number >= 4:
            world.server.data = new
        return False

    world.server.answer_first = change
    world.client.bind_origin(NAME, world.server.url)
    world.fetch_all([world.peer(), world.peer()])
    assert (world.directory / "0").read_bytes() == (world.directory / "1").read_bytes() == new


def test_a_file_that_always_changes_is_given_up(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a log file that grows is read for ever."""
    monkeypatch.setattr(work, "ALONE_S", 0.05)

    def change(_: Handler, number: int) -> bool:
        world.server.data = DATA + bytes(number)
        return False

    world.server.answer_first = change
    world.client.bind_origin(NAME, world.server.url)
    with pytest.raises(OriginChanged, match="changed"):
        world.fetch(world.peer())
    assert not (world.directory / "copy").exists()


def test_somebody_publishes_other_files_meanwhile(world: World) -> None:
    """Broken: the fetch waits for pieces that nobody has, instead of taking what is published."""
    shared, published = world.directory / "shared", threading.Event()
    shared.write_bytes(DATA[:-1])

    def answer_late(_: Handler, number: int) -> bool:
        return number > 2 and not published.wait(60)

    world.server.answer_first = answer_late
    world.client.bind_origin(NAME, world.server.url, readers=1)  # so it cannot read all by then
    reader, publisher = world.peer(), world.peer()
    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(world.fetch, reader)
        wait_until(lambda: len(world.server.requests) > 2, "it reads")
        publisher.share(shared, NAME)
        published.set()
        task.result()
    assert (world.directory / "copy").read_bytes() == DATA[:-1]


def test_the_search_for_a_published_manifest_ends_with_the_fetch(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a closed peer goes on asking the trackers for peers, until its stall time-out."""
    cancel, searches, search = threading.Event(), list[Download](), Download.list

    def publish(_: Handler, number: int) -> bool:
        if number == 2:  # nobody has this content
            numbers = {"size": 1, "manifest_bytes": 100, "piece_bytes": MIB}
            world.client.publish(NAME, content=bytes(32), **numbers)
        return False

    def cancelled_meanwhile(download: Download) -> object:
        searches.append(download)
        cancel.set()
        return search(download)

    monkeypatch.setattr(Download, "list", cancelled_meanwhile)
    world.server.answer_first = publish
    world.client.bind_origin(NAME, world.server.url)
    with pytest.raises(Cancelled):
        world.fetch(world.peer(), cancel=cancel)
    wait_until(lambda: searches[0].ended, "the search ends")
    assert isinstance(searches[0].error, Cancelled)


def test_a_file_with_another_hash_is_not_published(world: World) -> None:
    """Broken: a manipulated download reaches every machine."""
    world.client.bind_origin(NAME, world.server.url, sha256=bytes(32))
    with pytest.raises(OriginError, match=f"has SHA-256 {hashlib.sha256(DATA).hexdigest()}"):
        world.fetch(world.peer())
    assert not (world.directory / "copy").exists()
    with pytest.raises(NotFound):
        world.client.lookup(NAME)


def missing(handler: Handler, number: int) -> bool:
    handler.reply(404, {"Content-Length": "0"})
    return True


def endless(handler: Handler, number: int) -> bool:
    handler.reply(200, {"ETag": "x"})
    return True


@pytest.mark.parametrize(
    ("answer", "text"), [(missing, "answers 404"), (endless, "does not say how large it is")]
)
def test_what_cannot_be_read_fails_at_once_with_the_reason(
    world: World, answer: Callable[[Handler, int], bool], text: str
) -> None:
    """Broken: a typing error in the URL looks like a slow network."""
    world.server.answer_first = answer
    world.client.bind_origin(NAME, world.server.url)
    with pytest.raises(OriginError, match=text):
        world.fetch(world.peer())
    (shown,) = world.client.origins()
    assert text in shown.reason


def claimed_by_the_dead(client: MachineClient, server: OriginServer) -> PartClaim:
    """The first part, of two pieces."""
    dead = "dead"
    client.bind_origin(NAME, server.url)
    plan = draft.draft_of([OriginFile("", len(DATA), server.etag)])
    encoded = plan.encode()
    known = hashlib.sha256(encoded).digest()
    first = OriginClient(client).claim_part(NAME, dead)
    assert first is not None
    sizes = {"manifest_bytes": len(encoded), "size": plan.size, "pieces": plan.pieces.count}
    OriginClient(client).describe_origin(
        NAME, dead, first.fence, draft=known, **sizes, part_pieces=2
    )
    claim = OriginClient(client).claim_part(NAME, dead, draft=known)
    assert claim is not None and claim.part == 1
    return claim


def test_the_part_of_a_dead_peer_is_read_by_the_next(world: World) -> None:
    """Broken: one killed agent stops the rollout on all hosts."""
    claimed_by_the_dead(world.client, world.server)
    world.end_claims()
    world.fetch(world.peer())
    assert (world.directory / "copy").read_bytes() == DATA


@pytest.mark.full
def test_the_pieces_of_a_dead_peer_are_read_with_its_part(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: after a killed agent all hosts wait twice, for its part and then for its pieces."""
    monkeypatch.setattr(work, "LOST_S", 3600)
    monkeypatch.setattr(work, "LOST_ALONE_S", 0)
    claim = claimed_by_the_dead(world.client, world.server)
    piece = hashlib.sha256(DATA[: MIB // 2]).digest()
    OriginClient(world.client).report_part(NAME, "dead", claim, piece)

    def both_wait() -> bool:
        update = OriginClient(world.client).origin(NAME)
        return update.peers == 2 and update.origin.known == update.origin.pieces - 1

    with ThreadPoolExecutor(1) as pool:
        task = pool.submit(world.fetch_all, [world.peer(), world.peer()], deadline_s=60)
        wait_until(both_wait, "only its part is left, and no peer is alone")
        world.end_claims()
        task.result()
    assert (world.directory / "0").read_bytes() == (world.directory / "1").read_bytes() == DATA


def read_and_lost(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The trackers know all hashes, and the only peer with the pieces has gone."""
    world.client.bind_origin(NAME, world.server.url)
    with world.peer() as gone:
        world.fetch(gone, "gone", seed=False)
    world.end_claims()
    monkeypatch.setattr(work, "LOST_S", 0.05)
    monkeypatch.setattr(work, "LOST_ALONE_S", 0.05)


@pytest.mark.full
def test_pieces_that_left_with_their_only_peer_are_read_again(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: the trackers know the hashes, nobody has the bytes, and every fetch waits."""
    read_and_lost(world, monkeypatch)
    world.fetch_all([world.peer(), world.peer()])
    assert (world.directory / "1").read_bytes() == DATA
    assert world.server.sent >= 2 * len(DATA)


@pytest.mark.full
def test_a_fetch_that_ends_while_it_looks_at_the_origin_can_be_repeated(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: the partial stays locked, and the next fetch says that another one is running."""
    read_and_lost(world, monkeypatch)
    cancel, started = threading.Event(), list[Download]()

    def answer_late(_: Handler, number: int) -> bool:
        cancel.set()
        wait_until(lambda: started[0].stopped, "the fetch is over")
        return False

    world.server.answer_first = answer_late
    peer = world.peer()
    with pytest.raises(Cancelled):
        world.fetch(peer, cancel=cancel, on_start=started.append)
    world.server.answer_first = lambda _, number: False
    world.end_claims()  # it may have taken a part as it ended
    world.fetch(peer)
    assert (world.directory / "copy").read_bytes() == DATA


def test_peers_that_may_not_publish_pass_it_on(world: World) -> None:
    """Broken: a cluster of readers reads the origin once for each machine."""
    world.client.bind_origin(NAME, world.server.url)
    world.client.refused["publish"] = Forbidden("publish: needs role publisher")
    world.fetch(world.peer(), "0")
    world.fetch(world.peer(), "1")
    assert world.server.sent == len(DATA)
    del world.client.refused["publish"]
    world.fetch(world.peer(), "2")
    assert world.client.lookup(NAME).size == len(DATA)
    assert world.server.sent == len(DATA)


def test_a_directory_becomes_a_tree(world: World) -> None:
    """Broken: empty or executable files of a directory are lost."""
    source = world.directory / "source"
    (source / "sub" / "deep").mkdir(parents=True)
    for name, size in (("a.bin", 3 * MIB), ("sub/b", 10), ("sub/deep/c", 0), ("ä", 1)):
        (source / name).write_bytes(random.Random(name).randbytes(size))
    (source / "sub/b").chmod(0o755)
    url = f"file://{source}"
    world.client.bind_origin(NAME, url)
    world.fetch_all([world.peer(url), world.peer(url)])
    assert scan_id(world.directory / "1") == scan_id(source) == world.client.lookup(NAME).content


def test_an_agent_reads_into_its_store(world: World) -> None:
    """Broken: a name that is placed before anybody has fetched it reaches no host, or only those
    with room for two of it."""
    world.client.bind_origin(NAME, world.server.url)
    store = ContentStore(world.directory / "store", limit_bytes=len(DATA) * 3 // 2)
    reading = BoundNames(store, OriginPeer(parts_of(world.peer())), Scope())
    reading.assign([NAME])
    wait_until(lambda: list(world.client.files()), "it is published")
    reading.close()
    (source,) = (store.find(world.client.lookup(NAME).content) or pytest.fail("not there")).sources
    assert Path(source.path).read_bytes() == DATA
    assert store.unfinished() == []
    assert world.server.sent == len(DATA)
    with Peer(client=world.client) as late:
        late.fetch(NAME, world.directory / "late")


def test_the_progress_of_an_agent_shows_the_origin_and_the_rate(world, monkeypatch):
    go_on = threading.Event()

    def hold(handler, _):
        if handler.headers["Range"] != "bytes=0-0":
            go_on.wait()
        return False

    monkeypatch.setattr("peer.progress.RATE_WINDOW_S", 3600)
    world.server.answer_first = hold
    world.client.bind_origin(NAME, world.server.url)
    reading = BoundNames(
        ContentStore(world.directory / "store"), OriginPeer(parts_of(world.peer())), Scope()
    )
    read = reading.join(NAME)
    try:
        wait_until(lambda: read.progress().reads_origin, "the progress shows the origin")
        go_on.set()
        wait_until(read.done.done, "the file is read")
        assert read.progress().rate_bytes_s > 0
    finally:
        go_on.set()
        reading.close()


@pytest.mark.full
def test_an_agent_reads_two_names_of_one_file(world: World) -> None:
    """Broken: the second name ends the reservation of the first, and removes its files."""
    names, lines = {NAME, "models/b"}, list[str]()
    for name in names:
        world.client.bind_origin(name, world.server.url)
    store = ContentStore(world.directory / "store")
    reading = BoundNames(store, OriginPeer(parts_of(world.peer())), Scope(), lines.append)
    reading.assign(names)
    wait_until(lambda: len(lines) >= 2, "both were read, or failed")
    reading.close()
    assert {line.partition(": here after")[0] for line in lines} == names
    assert {one.name for one in world.client.files()} == names


def test_an_agent_ends_while_a_server_is_down(world: World) -> None:
    """Broken: stopping the agent takes minutes, until the last attempt has failed."""

    def busy(handler: Handler, _: int) -> bool:
        handler.reply(503, {"Retry-After": "100", "Content-Length": "0"})
        return True

    world.server.answer_first = busy
    world.client.bind_origin(NAME, world.server.url)
    reading = BoundNames(
        ContentStore(world.directory / "store"), OriginPeer(parts_of(world.peer())), Scope()
    )
    reading.assign([NAME])
    wait_until(lambda: world.server.requests, "it asks")
    closing = threading.Thread(target=reading.close, daemon=True)
    closing.start()
    wait_until(lambda: not closing.is_alive(), "it has ended")
    (shown,) = world.client.origins()
    assert shown.reason == ""


def test_an_agent_reads_a_few_names_at_a_time(tmp_path: Path) -> None:
    """Broken: somebody places a hundred names, and each host reads all of them at once."""

    class Slow:
        """A peer whose origins send nothing for now."""

        begun, go_on = list[str](), threading.Event()

        def read_origin(self, name: str, place: object, **options: Any) -> None:
            self.begun.append(name)
            assert self.go_on.wait(60)

    peer, names = Slow(), [f"models/{number}" for number in range(3 * AT_ONCE_MAX)]
    reading = BoundNames(ContentStore(tmp_path), peer, Scope())  # type: ignore[arg-type]
    reading.assign(names)
    wait_until(lambda: len(peer.begun) >= AT_ONCE_MAX, "some are being read")
    assert len(peer.begun) == AT_ONCE_MAX
    peer.go_on.set()
    wait_until(lambda: len(peer.begun) == len(names), "the others follow")
    reading.close()


def test_a_machine_reads_only_what_its_owner_allows(world: World) -> None:
    """Broken: whoever may publish gets the private files of every machine, and what only it
    reaches."""
    secret = world.directory / "secret"
    secret.write_text("key")
    for url in (f"file://{secret}", world.server.url):
        world.client.bind_origin(NAME, url)
        with pytest.raises(OriginError, match="not among the allowed origins") as refused:
            world.fetch(world.peer("https://example.org/"))
        assert "P2P_ORIGINS" in str(refused.value)
        world.client.unbind_origin(NAME)
    assert world.server.requests == []


def test_credentials_stay_with_the_host_that_they_are_for(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a redirect gets the password, or the trackers do."""
    netrc = world.directory / "netrc"
    netrc.write_text("machine 127.0.0.1 login me password secret\n")
    netrc.chmod(0o600)
    monkeypatch.setenv("NETRC", str(netrc))
    with OriginServer(DATA) as other:

        def moved_twice(handler: Handler, _: int) -> bool:
            to = {"/file.bin": "/here", "/here": other.url}[handler.path]
            handler.reply(302, {"Location": to, "Content-Length": "0"})
            return True

        world.server.answer_first = moved_twice
        world.client.bind_origin(NAME, world.server.url)
        world.fetch(world.peer())
    sent = {(one["path"], "Authorization" in one) for one in world.server.requests}
    assert sent == {("/file.bin", True), ("/here", True)}
    assert {"Authorization" in one for one in other.requests} == {False}
