"""Reads verify what they give, repair what is damaged, and say when they need the trackers."""

import asyncio
import os
import random
import shutil

import pytest
from waiting import LIMIT_S, wait_until

from peer import AsyncStore, NoSource, Peer
from peer.fleet.embedded import parcels
from tracker_raft import NotFound, Unavailable
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.identity.tickets import TICKET_BYTES

pytestmark = pytest.mark.full
PIECE = 512 * 1024
DATA = random.Random(0).randbytes(3 * PIECE + 5)


def rot(file, offset):
    """Change a byte, and leave the file's times."""
    before = file.stat()
    file.chmod(0o644)
    with file.open("r+b") as opened:
        opened.seek(offset)
        opened.write(bytes([DATA[offset] ^ 1]))
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


def is_intact(world, one):
    try:
        return [file.read_bytes() for file in world.files(one)] == [DATA]
    except FileNotFoundError:
        return False


def test_a_read_takes_no_space_and_a_local_one_no_peer(world):
    stores = dict(zip("abc", world.open("abc"), strict=True))
    holders = world.holders(stores["a"].put("n", DATA))
    (other,) = {*"abc"} - {*holders}
    with stores[other].open("n") as file:
        assert file.seek(-7, os.SEEK_END) and file.read() == DATA[-7:]
        assert file.seek(PIECE - 1) and file.read(2) == DATA[PIECE - 1 : PIECE + 1]
        assert (file.record.versioned, world.files(other)) == ("n@v1", [])
    world.kill(holders[1])
    assert stores[other].read("n") == DATA
    world.close(other)
    assert stores[holders[0]].read("n") == DATA


@pytest.mark.parametrize(
    "harm", [lambda file: rot(file, PIECE), os.unlink, lambda f: os.truncate(f, 9)]
)
def test_a_read_takes_what_is_damaged_from_another_instance_and_repairs_it(world, harm):
    a, _ = world.open("ab")
    a.put("n", DATA)
    harm(*world.files("a"))
    assert a.read("n") == DATA
    wait_until(lambda: is_intact(world, "a"), "the copy is repaired")


def test_two_damaged_copies_heal_each_other(world):
    a, b = world.open("ab")
    a.put("n", DATA)
    rot(*world.files("a"), 0)
    rot(*world.files("b"), 2 * PIECE)
    assert a.read("n", deadline_s=LIMIT_S) == b.read("n", deadline_s=LIMIT_S) == DATA
    wait_until(lambda: is_intact(world, "a") and is_intact(world, "b"), "both are repaired")


def test_the_only_copy_gives_no_wrong_byte(world):
    (a,) = world.open("a", copies=1)
    a.put("n", DATA)
    rot(*world.files("a"), PIECE)
    with pytest.raises(NoSource, match="intact copy of n@v1"):
        a.read("n", deadline_s=1)


def test_only_offline_and_content_ids_do_without_the_trackers(world):
    a, b = world.open("ab")
    a.put("gone", b"x")
    a.remove("gone")
    record = a.put("n", b"one", tag="t")
    b.put("n", b"two")
    world.close("a")
    shutil.copytree(world.top / "a", world.top / "copy", copy_function=shutil.copyfile)
    shutil.rmtree(world.top / "a")
    (world.top / "copy").rename(world.top / "a")
    (a,) = world.open("a")
    world.trackers.stop("t")
    with pytest.raises(Unavailable):
        a.read("n", deadline_s=0.3)
    assert a.read(record.content) == a.read("n", offline=True) == b"one"
    assert a.read("n@t", offline=True) == a.read("n@v1", offline=True) == b"one"
    assert b.read("n", offline=True) == b"two"
    with pytest.raises(Unavailable, match="without offline=True"):
        a.read("gone", offline=True)


def test_a_read_that_waits_goes_on_with_the_next_version(world):
    (a,) = world.open("a", copies=1)
    a.put("n", b"lost")
    a.put("m", b"lost too")
    world.lose("a")
    (b,) = world.open("b", copies=1)

    async def main():
        store = AsyncStore.around(b)
        reads = [asyncio.create_task(store.read(one, deadline_s=LIMIT_S)) for one in "nm"]
        await asyncio.sleep(0)
        await store.put("n", b"new")
        await store.remove("m")
        return await asyncio.gather(*reads, return_exceptions=True)

    moved, removed = asyncio.run(main())
    assert moved == b"new" and isinstance(removed, NotFound)


def test_a_refused_ticket_is_replaced(world):
    """That happens to each ticket of a tracker that is replaced."""
    (a,) = world.open("a", copies=1)
    record = a.put("n", b"data")
    world.join("publisher")
    (b,) = world.open("b", copies=1)
    SwarmClient(b.client).tickets.keep(record.content, bytes(TICKET_BYTES))
    assert b.read("n", deadline_s=LIMIT_S) == b"data"
    with Peer(world.node, **world.options) as peer:
        SwarmClient(peer.client).tickets.keep(record.content, bytes(TICKET_BYTES))
        assert peer.wait_for_copies(record, 1, poll_s=0.05, deadline_s=LIMIT_S)


def test_an_open_file_whose_version_is_freed_reports_no_loss(world):
    (a,) = world.open("a", copies=1)
    a.put("n", DATA)
    (b,) = world.open("b", copies=1)
    with b.open("n") as file:
        a.remove("n")
        wait_until(lambda: not world.files("a"), "it is freed")
        with pytest.raises(NotFound, match="n@v1 was dropped or removed while it was open"):
            file.read()


def test_reads_of_a_lost_version_and_stalled_streams_hold_up_no_others(world):
    (a,) = world.open("a", copies=1)
    a.put("lost", b"lost")
    world.lose("a")
    (b,) = world.open("b", copies=1)

    async def stalled():
        yield b"x"
        await asyncio.Event().wait()

    async def main():
        store = AsyncStore.around(b)
        waiting = [asyncio.create_task(store.read("lost", deadline_s="1h")) for _ in range(40)]
        waiting += [asyncio.create_task(store.put("slow", stalled())) for _ in range(40)]
        await asyncio.sleep(0)
        async with asyncio.timeout(LIMIT_S):
            await store.put("n", b"fine")
            assert await store.read("n") == b"fine"
        assert not any(task.done() for task in waiting)
        for task in waiting:
            task.cancel()
        await asyncio.wait(waiting)
        assert all(task.cancelled() for task in waiting)

    asyncio.run(main())
    assert [one.name for one in world.client.files()] == ["lost", "n"]


def test_asynchronous_streams_are_stored_and_their_errors_pass(world):
    a, _ = world.open("ab")

    async def chunks(error=None):
        for at in range(0, len(DATA), 100_000):
            yield DATA[at : at + 100_000]
        if error:
            raise error

    async def main():
        store, reader = AsyncStore.around(a), asyncio.StreamReader()
        reader.feed_data(DATA + b"more")
        assert len(DATA) > parcels.MEMORY_BYTES
        first, second = await store.put("n", chunks()), await store.put("n", reader, size=len(DATA))
        assert first.content == second.content
        async with store.open("n") as file:
            assert await file.read() == DATA
        for error in (TimeoutError("of the stream"), OSError("of the stream")):
            with pytest.raises(type(error), match="of the stream"):
                await store.put("n", chunks(error))
        assert (await store.status()).versions == 2

    asyncio.run(main())
