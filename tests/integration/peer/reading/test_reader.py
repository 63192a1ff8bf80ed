"""The reader itself: what a file costs, and where it comes from."""

import random
import sys
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from peer_limits import be_patient
from peer_world import QUICK, small_pieces
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.gateways.reader import AgentReader
from peer.reading import on_demand
from peer.reading.reader import Reader
from peer.transfer.download.downloader import Download
from tracker_raft.errors import Damaged, Forbidden, NotFound

DATA = random.Random(7).randbytes(1_000_000)


def read_all(reader, content, path, **options):
    with reader.open(content, path, **options) as file:
        data = b""
        while part := file.read(len(data), 100_000):
            data += part
        return data


@pytest.fixture
def world(tmp_path, monkeypatch):
    """A peer that shares the directory "d", a program, and an agent with an empty store."""
    be_patient(monkeypatch.setattr)
    for name in ("d", "tmp"):
        (tmp_path / name).mkdir()
    (tmp_path / "d/a").write_bytes(DATA)
    (tmp_path / "d/b").write_bytes(DATA[::-1])
    (tmp_path / "d/link").symlink_to("a")
    trackers, downloads, run = MachineClient(), [], Download.run
    monkeypatch.setattr(Download, "run", lambda one: downloads.append(one) or run(one))
    with small_pieces(), ExitStack() as ends:
        socket = ends.enter_context(socket_directory()) / "s"
        monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "tmp"))
        giver, program = (
            ends.enter_context(Peer(client=trackers, limits=QUICK, agent=False)) for _ in "ab"
        )
        agent = ends.enter_context(running_agent(tmp_path / "store", trackers, socket))
        scope = ends.enter_context(parts_of(agent.peer).scope.child())
        yield SimpleNamespace(
            content=giver.share(tmp_path / "d", "d").record.content,
            giver=giver,
            trackers=trackers,
            downloads=downloads,
            agent=agent,
            program=Reader(
                parts_of(program).fetcher, parts_of(program).local, parts_of(program).scope
            ),
            in_agent=AgentReader(
                parts_of(agent.peer).fetcher,
                parts_of(agent.peer).local,
                scope,
                agent.store,
                agent.agent.agent.core.fetches,
                lambda names: None,
            ),
        )


def steps_of(work):
    """The lines of Python that this thread runs."""
    steps, before = 0, sys.gettrace()

    def count(frame, event, argument):
        nonlocal steps
        steps += 1
        return count

    sys.settrace(count)
    try:
        work()
    finally:
        sys.settrace(before)
    return steps


@pytest.mark.extended
@pytest.mark.parametrize("stored", [False, True], ids=["from peers", "from the store"])
def test_a_small_file_costs_the_same_in_a_set_of_100_and_of_100_000(world, tmp_path, stored):
    def cost(count):
        top = tmp_path / f"set{count}"
        top.mkdir()
        for number in range(50):
            (top / f"x{number}").write_text(f"{count} {number}")
        for number in range(count - 50):
            if number % 10_000 == 0:
                (empty := top / f"{number}").touch()
            else:
                (top / f"{number}").hardlink_to(empty)
        content = world.giver.share(top, top.name).record.content
        reader = world.in_agent if stored else world.program
        read_all(reader, content, "x0", keep=stored)
        if stored:
            wait_until(lambda: not world.agent.agent.agent.core.fetches.running(), "it is stored")
        started = len(world.downloads)

        def read(number):
            assert read_all(reader, content, f"x{number}") == f"{count} {number}".encode()

        steps = min(steps_of(lambda n=number: read(n)) for number in range(1, 50))
        assert len(world.downloads) == started
        return steps

    assert cost(100_000) < 2 * cost(100)


def test_the_files_of_a_content_share_one_download(world):
    assert read_all(world.program, world.content, "a") == DATA
    assert read_all(world.program, world.content, "link") == DATA
    with pytest.raises(NotFound, match="no file 'c'"):
        world.program.open(world.content, "c")
    assert read_all(world.program, world.content, "b", eager=True) == DATA[::-1]
    assert len(world.downloads) == 1


def test_reading_file_by_file_does_not_fill_the_disk(world, tmp_path, monkeypatch):
    monkeypatch.setattr(on_demand, "KEPT_BYTES_MAX", len(DATA) // 2)
    with world.program.open(world.content, "a", linger=False):
        assert read_all(world.program, world.content, "a", linger=False) == DATA
        wait_until(lambda: world.downloads[0].swarm.bytes_verified >= len(DATA), "it is counted")
        second = world.program.open(world.content, "b", linger=False)
        assert len(list((tmp_path / "tmp").iterdir())) == 2
    with second:
        assert second.read(0, 10) == DATA[::-1][:10]
        assert [one.name for one in (tmp_path / "tmp").rglob("[ab]")] == ["b"]


def test_a_closed_file_is_not_fetched_further(world):
    with world.program.open(world.content, "a"):
        (download,) = world.downloads
        with download.changed:  # no connection can request anything meanwhile
            world.program.open(world.content, "b", eager=True).close()
        assert read_all(world.program, world.content, "a") == DATA
    wait_until(lambda: download.swarm.bytes_verified >= len(DATA), "it is counted")
    assert download.swarm.bytes_verified == len(DATA)
    assert read_all(world.program, world.content, "b") == DATA[::-1]


def test_keep_stores_the_whole_content_and_fetches_each_byte_once(world, monkeypatch):
    monkeypatch.setattr("peer.reading.file.GRACE_S", 0.0)
    with world.in_agent.open(world.content, "a", keep=True, name="d") as file:
        assert file.read(0, 10) == DATA[:10]
    wait_until(lambda: world.agent.store.contents(), "it is stored")
    assert read_all(world.in_agent, world.content, "b") == DATA[::-1]
    wait_until(lambda: world.giver.bytes_served >= 2 * len(DATA), "the bytes are counted")
    assert world.giver.bytes_served == 2 * len(DATA)


def test_a_directory_that_is_larger_than_the_store_is_read_all_the_same(world):
    world.agent.store.limit_bytes = len(DATA)
    assert read_all(world.in_agent, world.content, "a", keep=True) == DATA
    started = len(world.downloads)
    assert read_all(world.in_agent, world.content, "b", keep=True) == DATA[::-1]
    assert (len(world.downloads), world.agent.store.contents()) == (started, [])


def stored(world):
    read_all(world.in_agent, world.content, "b", keep=True)
    wait_until(lambda: not world.agent.agent.agent.core.fetches.running(), "it is stored")


def test_the_end_of_a_download_on_demand_leaves_the_stored_copy_announced(world):
    with world.in_agent.open(world.content, "a", linger=False) as file:
        file.read(0, 10)
        wait_until(lambda: len(world.trackers.peers(world.content).peers) == 2, "it is announced")
        stored(world)
    world.giver.close()
    assert read_all(world.program, world.content, "a") == DATA


@pytest.mark.parametrize("has_peer", [True, False])
def test_damage_is_repaired_or_named(world, has_peer):
    stored(world)
    place = world.in_agent.stored(world.content, "a")[0].path
    with world.in_agent.open(world.content, "a") as file:
        Path(place).chmod(0o600)
        with Path(place).open("r+b") as written:
            written.write(b"wrong")
        if has_peer:
            assert file.read(0, 10) == DATA[:10]
        else:
            world.trackers.refused["lookup"] = Forbidden("no more")
            with pytest.raises(Damaged, match="a is damaged in the store, and was not fetched"):
                file.read(0, 10)
