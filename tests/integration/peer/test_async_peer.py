"""AsyncPeer with a real cluster: its calls work, and cancelling a task stops their work."""

import asyncio
import inspect
import os
import threading
from contextlib import asynccontextmanager, nullcontext

import pytest
from async_world import (
    DATA,
    async_client,
    async_peer,
    calls_of,
    cancelled_when,
    in_loop,
    until,
)
from fleet.agent_world import running_agent, socket_directory
from peer_world import Gate, small_pieces
from waiting import LIMIT_S

from peer import Cancelled, Peer
from peer.async_peer import AsyncPeer
from peer.fetching import running_calls
from peer.files.source import scan
from peer.fleet.fetching.agent_file import AgentFile
from peer.transfer.download.arriving import ArrivingFile
from tracker_raft import Cluster, NotFound, testing
from tracker_raft.client.transport.requester import Requester
from tracker_raft.fleet.client.staging_client import StagingClient
from tracker_raft.support import awaiting

pytestmark = pytest.mark.full


@pytest.fixture
def cluster():
    with small_pieces(), Cluster.up(1, deadline_s=LIMIT_S) as made:
        yield made


@pytest.fixture
def model(tmp_path):
    (tmp_path / "model").write_bytes(DATA)
    return tmp_path / "model"


@asynccontextmanager
async def reader_of(cluster, model, *, by_agent=False):
    """Yield a peer that can read ``model`` under the name ``m``, which another peer shares."""
    async with async_client(cluster) as client, async_peer(client, peer_id="seeder") as seeder:
        await seeder.share(model, "m")
        with socket_directory() as directory:
            agent = running_agent(model.parent / "store", client.blocking, directory / "s")
            with agent if by_agent else nullcontext():
                async with async_peer(client, agent=by_agent and str(directory / "s")) as one:
                    yield one


def test_its_calls_have_the_arguments_of_the_blocking_ones():
    assert inspect.signature(AsyncPeer) == inspect.signature(Peer)
    calls = {name for name, one in vars(AsyncPeer).items() if inspect.isfunction(one)}
    assert {"share", "share_each", "fetch", "path", "open", "resolve"} < calls
    for name in (one for one in calls if not one.startswith("_")):
        ours, theirs = getattr(AsyncPeer, name), getattr(Peer, name)
        assert inspect.signature(ours).parameters == inspect.signature(theirs).parameters
        assert f"Peer.{name}`" in ours.__doc__


@in_loop
async def test_one_peer_shares_and_another_reads(cluster, tmp_path):
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/a").write_bytes(b"first\nsecond\n")
    async with AsyncPeer(cluster.endpoints) as one, AsyncPeer(cluster.endpoints) as other:
        async with one.share(tmp_path / "tree", "t") as shared:
            assert (await other.resolve("t")).record == shared.record
            assert [file.path for file in (await other.list_files("t")).files] == ["a"]
            async with other.open("t", "a") as file:
                assert file.record == shared.record
                assert (await file.readline(), await file.tell()) == (b"first\n", 6)
                assert (await file.seek(-3, os.SEEK_END), await file.read()) == (10, b"nd\n")
            assert file.blocking.closed
            copied, _ = await asyncio.gather(
                one.wait_for_copies(shared.content, 1),
                other.fetch("t", tmp_path / "copy", seed=True),
            )
            assert copied
            assert (tmp_path / "copy/a").read_bytes() == b"first\nsecond\n"
        assert [peer.peer for peer in await one.client.peers("t", level="linearizable")] == [
            other.id
        ]
        (each,) = await one.share_each(tmp_path / "tree", "each/")
        assert each.name == "each/a"
        await each.aclose()


@pytest.mark.parametrize("by_agent", [False, True])
@in_loop
async def test_a_cancelled_fetch_stops_and_resumes_later(cluster, model, monkeypatch, by_agent):
    gate, moments = Gate(runs=2).hold_all(monkeypatch, "seeder"), []
    copy = model.with_name("copy")
    async with reader_of(cluster, model, by_agent=by_agent) as one:
        await cancelled_when(
            lambda: gate.waiting and moments and moments[-1].bytes_done,
            one.fetch("m", copy, progress=moments.append),
        )
        assert not copy.exists()
        gate.open()
        fetched = await one.fetch("m", copy)
        assert copy.read_bytes() == DATA
        assert by_agent or 0 < fetched.bytes_resumed < len(DATA)


@in_loop
async def test_a_cancelled_path_ends_its_wait_for_the_agent(cluster, model, monkeypatch):
    gate = Gate().hold_all(monkeypatch, "seeder")
    async with reader_of(cluster, model, by_agent=True) as one:
        await cancelled_when(lambda: gate.waiting, one.path("m"))
        gate.open()
        assert (await one.path("m")).read_bytes() == DATA


@in_loop
async def test_the_cancel_argument_still_works_and_a_task_does_not_set_it(
    cluster, model, monkeypatch
):
    gate, event = Gate().hold_all(monkeypatch, "seeder"), threading.Event()
    copy = model.with_name("copy")
    async with reader_of(cluster, model) as one:
        await cancelled_when(lambda: gate.waiting, one.fetch("m", copy, cancel=event))
        assert not event.is_set()
        with pytest.raises(Cancelled):
            await one.fetch("m", copy, cancel=event, progress=lambda _: event.set())


@pytest.mark.parametrize("by_agent", [False, True])
@in_loop
async def test_a_cancelled_read_loses_no_byte(cluster, model, monkeypatch, by_agent, caplog):
    gate = Gate(runs=1).hold_all(monkeypatch, "seeder")
    reads = calls_of(
        monkeypatch, *((AgentFile, "_receive") if by_agent else (ArrivingFile, "wait_for"))
    )
    async with reader_of(cluster, model, by_agent=by_agent) as one, one.open("m") as file:
        for size in (len(DATA), -1):
            reads.clear()
            await cancelled_when(lambda: gate.waiting and reads, file.read(size))
            assert await file.tell() == 0
        gate.open()
        assert await file.read(10) + await file.read() == DATA
    assert "without the agent" not in caplog.text


@pytest.mark.parametrize("by_agent", [False, True])
@pytest.mark.parametrize("call", ["open", "list_files", "fetch"])
@in_loop
async def test_cancelling_ends_the_wait_for_a_peer(cluster, model, monkeypatch, call, by_agent):
    monkeypatch.chdir(model.parent)
    async with reader_of(cluster, model, by_agent=by_agent) as one:
        one.client.blocking.publish("unserved", **testing.placeholder("x"))
        content = (await one.resolve("unserved")).content
        asked = calls_of(monkeypatch, one.client.blocking, "peers")
        await cancelled_when(
            lambda: any(content in arguments for arguments in asked),
            getattr(one, call)("unserved", stall_timeout_s="1h"),
        )


@pytest.mark.parametrize("call", ["share", "share_each"])
@in_loop
async def test_a_cancelled_share_stops_hashing(cluster, tmp_path, monkeypatch, call):
    files = 16 * (os.cpu_count() or 1)
    (tmp_path / "tree").mkdir()
    for number in range(files):
        (tmp_path / f"tree/{number}").write_bytes(b"%d" % number)
    monkeypatch.setattr(scan, "SLICE_FILES", 1)
    hashed, resume = [], threading.Event()

    def progress(done, total):
        hashed.append(done)
        resume.wait(LIMIT_S)

    async with async_client(cluster) as client, async_peer(client) as one:
        task = asyncio.create_task(getattr(one, call)(tmp_path / "tree", "t", progress=progress))
        await until(lambda: hashed)
        task.cancel()
        await asyncio.sleep(0)  # the task sets its token
        resume.set()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert len(hashed) <= files / 2
        assert not await client.list()


@in_loop
async def test_cancelling_ends_the_pause_of_a_wait_for_copies(cluster, model, monkeypatch):
    async with async_client(cluster) as client, async_peer(client) as one:
        shared = await one.share(model, "m")
        pauses = calls_of(monkeypatch, asyncio, "timeout")
        await cancelled_when(
            lambda: any(running_calls.PAUSE_S in arguments for arguments in pauses),
            one.wait_for_copies(shared.content, 1, poll_s="1h"),
        )


@in_loop
async def test_cancelling_ends_each_call_that_waits_for_a_silent_tracker(
    cluster, model, monkeypatch
):
    monkeypatch.chdir(model.parent)
    async with async_client(cluster) as client, async_peer(client) as one:
        cluster.pause("leader")
        sent = calls_of(monkeypatch, Requester, "_exchange")
        for name in ("resolve", "list_files", "open", "path", "fetch"):
            sent.clear()
            await cancelled_when(lambda: sent, getattr(one, name)("m"))
        sent.clear()
        await cancelled_when(lambda: sent, one.share(model, "m"))
        cluster.resume("leader")
        with pytest.raises(NotFound):
            await one.resolve("m")


@in_loop
async def test_a_cancelled_push_publishes_nothing(cluster, model, monkeypatch):
    gate = Gate().hold_all(monkeypatch, "pusher")
    async with async_client(cluster) as client, async_peer(client, peer_id="pusher") as one:
        aborts = calls_of(monkeypatch, StagingClient, "abort_stage")
        with (
            socket_directory() as directory,
            running_agent(model.parent / "store", client.blocking, directory / "s"),
        ):
            await cancelled_when(lambda: gate.waiting, one.push(model, "m", tag="t", copies=1))
            assert aborts
            assert not await client.list()
            gate.open()
            pushed = await one.push(model, "m", tag="t", copies=1)
            assert (await client.lookup("m@t")).content == pushed.record.content


@in_loop
async def test_a_cancelled_step_of_follow_loses_no_version(cluster, model, monkeypatch):
    gate, copy = Gate().hold_all(monkeypatch, "seeder"), model.with_name("copy")
    async with reader_of(cluster, model) as one, one.follow("m", copy) as versions:
        await cancelled_when(lambda: gate.waiting, anext(versions))
        gate.open()
        assert (await anext(versions)).path.read_bytes() == DATA


@pytest.mark.parametrize("call", ["open", "fetch", "list_files"])
def test_calls_that_wait_for_lost_versions_hold_up_no_other(cluster, model, monkeypatch, call):
    monkeypatch.setattr(awaiting, "LANE_CALLS_MAX", 2)

    async def main():
        async with reader_of(cluster, model) as one:

            def use(name):
                place = [model.with_name(f"copy-{name}")] * (call == "fetch")
                return getattr(one, call)(name, *place, stall_timeout_s="1h")

            for name in "abcde":
                one.blocking.client.publish(name, **testing.placeholder(name))
            lost = [asyncio.ensure_future(use(name)) for name in "abcde"]
            await asyncio.sleep(0)  # they are first in line
            found = await asyncio.wait_for(use("m"), LIMIT_S)
            if call == "open":
                await found.aclose()
            assert not any(task.done() for task in lost)
            for task in lost:
                task.cancel()
            await asyncio.wait(lost)

    asyncio.run(main())
    assert not awaiting._lanes
