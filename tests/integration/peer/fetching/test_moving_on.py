"""If a test here fails, an edit of a shared file fails its fetches, or gives them wrong bytes."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext

import pytest
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from peer_world import QUICK, Gate, small_pieces
from waiting import LIMIT_S, wait_until

from peer import Cancelled, NoSource, Peer
from peer.assembly.fetching_peer import parts_of
from peer.fetching import left_partials, moving_on
from peer.fetching.resolver import Resolver
from peer.files.destination import part_path
from peer.files.partials.partial import if_abandoned
from peer.reading.streaming import stream
from peer.reading.window import WindowFile
from peer.transfer.download.request import DownloadOptions, FetchRequest
from tracker_raft.errors import NotTrusted

PIECE = 512 * 1024
OLD = random.Random(1).randbytes(4 * PIECE)
NEW = OLD + b"more"
OTHER = random.Random(2).randbytes(PIECE + 1)


class World:
    def __init__(self, top, ends):
        self.top, self.ends, self.trackers = top, ends, MachineClient()
        self.pool = ends.enter_context(ThreadPoolExecutor())
        self.ann, self.bob = self.peer(peer_id="ann"), self.peer()
        self.copy, self.count = top / "inbox" / "copy", 0

    def peer(self, agent=False, **options):
        peer = Peer(client=self.trackers, limits=QUICK, agent=agent, **options)
        return self.ends.enter_context(peer)

    def share(self, data, **options):
        self.count += 1
        (path := self.top / f"v{self.count}").write_bytes(data)
        return self.ann.share(path, "doc", replace=True, **options)

    def begin(self, monkeypatch, name="doc", **options):
        """Start a fetch, and return it with the gate that holds it after its first piece."""
        gate, begun = Gate(runs=1).hold_all(monkeypatch, "ann"), threading.Event()
        options["progress"] = lambda now: now.bytes_done and begun.set()
        job = self.pool.submit(self.bob.fetch, name, self.copy, **options)
        assert begun.wait(LIMIT_S)
        return job, gate

    def inbox(self):
        return sorted(one.name for one in self.copy.parent.iterdir())


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(moving_on, "LOOK_S", 0.01)
    monkeypatch.setattr(moving_on, "ASK_S", LIMIT_S)
    with small_pieces(), ExitStack() as ends:
        yield World(tmp_path, ends)


@pytest.fixture
def looks(monkeypatch):
    """The outcome of each look for a successor."""
    outcomes, look = [], moving_on._Succession._successor

    def noted(*arguments, **named):
        outcomes.append(look(*arguments, **named))
        return outcomes[-1]

    monkeypatch.setattr(moving_on._Succession, "_successor", noted)
    return outcomes


@pytest.mark.full
@pytest.mark.parametrize(("name", "data"), [("doc", NEW), ("doc@stable", OTHER)], ids=["", "tag"])
def test_a_fetch_under_way_outlasts_the_gap_and_mixes_nothing(
    world, monkeypatch, looks, name, data
):
    first = world.share(OLD, tag="stable")
    job, gate = world.begin(monkeypatch, name)
    first.close()
    gate.open()
    wait_until(lambda: len(looks) > 3, "the fetch has looked for a successor")
    second = world.share(data, tag="stable")
    fetched = job.result(LIMIT_S)
    assert (fetched.version, fetched.content) == (2, second.content)
    assert world.copy.read_bytes() == data and world.inbox() == ["copy"]
    travelled = sum(count for _, count in fetched.bytes_by_peer)
    assert fetched.bytes_resumed == 0 and (travelled == len(data)) == (data is NEW)


@pytest.mark.full
def test_a_fetch_resumes_if_its_own_version_is_served_again(world, monkeypatch):
    monkeypatch.setattr("peer.fetching.moving_on.LOOK_S", LIMIT_S)
    first = world.share(OLD)
    job, gate = world.begin(monkeypatch, on_start=(downloads := []).append)
    first.close()
    gate.open()
    wait_until(lambda: "not served" in str(downloads[0].snapshot()), "the sharer has refused")
    world.share(OLD)
    assert job.result(LIMIT_S).version == 1 and world.copy.read_bytes() == OLD


@pytest.mark.full
@pytest.mark.parametrize("call", ["fetch", "by agent", "path", "open", "list_files"])
def test_a_call_that_begins_in_the_gap_gets_the_next_version(world, looks, call):
    world.share(OLD).close()
    bob = world.bob
    if call in ("by agent", "path"):
        socket = world.ends.enter_context(socket_directory()) / "s"
        world.ends.enter_context(running_agent(world.top / "store", world.trackers, socket))
        bob = world.peer(agent=str(socket))

    def size():
        if call == "open":
            with bob.open("doc") as file:
                return len(file.read())
        if call == "list_files":
            return bob.list_files("doc").size
        path = bob.path("doc") if call == "path" else bob.fetch("doc", world.copy).path
        return path.stat().st_size

    job = world.pool.submit(size)
    wait_until(lambda: looks, "the call has looked for a successor")
    world.share(b"corrected")
    assert job.result(LIMIT_S) == len(b"corrected")


@pytest.mark.full
def test_a_fetch_keeps_a_version_that_is_still_served(world, monkeypatch, looks):
    monkeypatch.setattr(moving_on, "PATIENCE_MAX_S", LIMIT_S)
    world.share(OLD)
    job, gate = world.begin(monkeypatch)
    world.share(OTHER)
    before = len(looks)
    wait_until(lambda: len(looks) > before + 1, "the fetch has seen the newer version")
    gate.open()
    assert job.result(LIMIT_S).version == 1 and world.copy.read_bytes() == OLD


@pytest.mark.full
def test_the_signature_of_the_successor_is_checked(world, monkeypatch, looks):
    def check(_, record, *arguments, **named):
        if record.version > 1:
            raise NotTrusted("a stranger has signed it")

    monkeypatch.setattr(Resolver, "_check", check)
    world.share(OLD).close()
    job = world.pool.submit(world.bob.fetch, "doc", world.copy)
    wait_until(lambda: looks, "the fetch has looked for a successor")
    world.share(OTHER)
    assert isinstance(job.exception(LIMIT_S), NotTrusted) and world.inbox() == []


@pytest.mark.full
def test_a_fixed_version_never_moves_and_its_error_names_the_newer_one(world):
    (first := world.share(OLD)).close()
    world.share(OTHER)
    for reference in ("doc@v1", first.record, first.content):
        with pytest.raises(NoSource, match="newer version: doc@v2"):
            world.bob.fetch(reference, world.copy, stall_timeout_s=0.01)
    assert world.inbox() == []


@pytest.mark.parametrize(
    ("silent_s", "is_listed", "is_connected", "expected"),
    [
        (0.5, False, False, False),
        (1, False, False, True),
        (1, False, None, True),
        (9, False, True, False),
        (9, True, None, False),
        (2, True, False, False),
        (3, True, False, True),
        (9, True, True, False),
        (10, True, True, True),
    ],
)
def test_a_listed_source_gets_more_time(silent_s, is_listed, is_connected, expected):
    assert moving_on.is_lost(silent_s, is_listed=is_listed, is_connected=is_connected) is expected


@pytest.mark.parametrize(
    ("held", "silent_s", "has_received", "stuck_at"),
    [
        (lambda number: number, 2, True, None),  # a first copy
        (lambda number: number if number > 5 else 10**6, 2, True, None),  # after a large deletion
        (lambda number: 5, 10, False, 3),  # nothing arrives for the time-out
        (lambda number: 5, 1, True, 11),  # edits undo what arrives
        (lambda number: 5 + number % 2, 1, True, 20),
    ],
)
def test_a_fetch_moves_on_for_as_long_as_it_gains(held, silent_s, has_received, stuck_at):
    headway, stuck = moving_on.Headway(0.0), []
    for number in range(1, 1000):
        headway = headway.after(held(number), silent_s, 3.0 * number, has_received=has_received)
        stuck += [number] * headway.is_stuck(30, 3.0 * number)
    assert next(iter(stuck), None) == stuck_at


@pytest.mark.full
def test_the_partial_of_a_cancelled_version_goes_once_the_next_has_arrived(world, monkeypatch):
    world.share(OLD)
    job, gate = world.begin(monkeypatch, cancel=(stop := threading.Event()))
    stop.set()
    assert isinstance(job.exception(LIMIT_S), Cancelled) and len(world.inbox()) == 1
    gate.open()
    world.share(b"cut")
    world.bob.fetch("doc", world.copy)
    assert world.inbox() == ["copy"]


def test_a_partial_that_may_be_wanted_stays(world, caplog):
    world.copy.parent.mkdir()
    contents = [world.share(text).content for text in (b"1", b"2", b"3")]
    held, _, later, unknown = (part_path(world.copy, one) for one in (*contents, bytes(32)))
    for one in (held, later, unknown):
        one.touch(0o600)
    with if_abandoned(held):  # its lock is that of a running fetch
        world.bob.fetch("doc@v2", world.copy)
    assert held.exists() and later.exists() and unknown.exists()
    assert [str(one) in caplog.text for one in (held, later, unknown)] == [False, True, True]


def test_a_crowded_folder_is_not_read_and_loses_its_old_partials(world, monkeypatch):
    monkeypatch.setattr(left_partials, "CROWDED_BYTES", -1)
    monkeypatch.setattr(left_partials, "partials_of_others", lambda *_: pytest.fail("it was read"))
    world.copy.parent.mkdir()
    old = part_path(world.copy, world.share(b"1").content)
    old.touch(0o600)
    world.share(b"2")
    world.bob.fetch("doc", world.copy)
    assert not old.exists()


@pytest.mark.full
@pytest.mark.parametrize("edited", ["other", "film"])
def test_a_stream_goes_on_in_the_next_version_only_with_the_same_file(world, monkeypatch, edited):
    (folder := world.top / "folder").mkdir()
    for name in ("film", "other"):
        (folder / name).write_bytes(OLD)
    world.ann.share(folder)
    written, read = [], WindowFile._read

    def until_the_edit(file, view):
        if len(written) == 1 and world.trackers.lookup("folder").version == 1:
            (folder / edited).write_bytes(NEW)
            world.ann.share(folder, replace=True)
            raise NoSource("the version was withdrawn")
        return read(file, view[:1000])

    monkeypatch.setattr(WindowFile, "_read", until_the_edit)
    request = FetchRequest("folder", DownloadOptions(include=("/film",)), moves_on=True)
    with pytest.raises(NoSource, match="withdrawn") if edited == "film" else nullcontext():
        stream(
            parts_of(world.bob).fetcher,
            parts_of(world.bob).fetcher.sources.local,
            request,
            lambda view: written.append(bytes(view)),
        )
    assert b"".join(written) == (OLD[:1000] if edited == "film" else OLD)
