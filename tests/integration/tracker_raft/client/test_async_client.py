"""AsyncTrackerClient with a real cluster."""

import asyncio
import inspect
import subprocess
import sys

import pytest
from async_world import async_client, calls_of, cancelled_when, in_loop, until
from waiting import LIMIT_S, wait_until

from tracker_raft import (
    AsyncTrackerClient,
    BadArgument,
    Cluster,
    LocalError,
    NotFound,
    TrackerClient,
    testing,
)
from tracker_raft.client.transport.requester import Requester
from tracker_raft.support import async_wrappers


@pytest.fixture
def cluster():
    with Cluster.up(1, deadline_s=LIMIT_S) as made:
        yield made


CALLS = {
    *("lookup", "versions", "files", "list", "remove", "tag", "untag", "watch", "peers"),
    *("place", "unplace", "placements", "agents", "rollout", "wait_for_rollout", "retry_rollout"),
    *("skip_host", "undo_rollout", "releases", "keep", "copies", "status"),
}


def public(cls):
    return {name for name in dir(cls) if not name.startswith("_")}


def test_it_has_the_everyday_calls_of_the_blocking_client():
    calls = CALLS
    assert public(AsyncTrackerClient) == calls | {"aclose", "around"}
    assert inspect.signature(AsyncTrackerClient) == inspect.signature(TrackerClient)
    for name in calls:
        ours, theirs = getattr(AsyncTrackerClient, name), getattr(TrackerClient, name)
        assert inspect.signature(ours).parameters == inspect.signature(theirs).parameters
        assert f"TrackerClient.{name}`" in ours.__doc__
        is_listing = inspect.signature(theirs).return_annotation.startswith("Iterator")
        assert inspect.iscoroutinefunction(ours) != is_listing or name == "watch", name


def test_a_blocking_program_does_not_import_asyncio():
    program = "import sys, peer; peer.Peer, peer.follow; sys.exit('asyncio' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], timeout=LIMIT_S).returncode == 0


@pytest.mark.full
@in_loop
async def test_calls_and_listings_give_what_the_blocking_ones_give(cluster, monkeypatch):
    monkeypatch.setattr("tracker_raft.client.calls.names.FILES_PAGE", 2)
    monkeypatch.setattr(async_wrappers, "BATCH", 3)
    names = [f"m/{number}" for number in range(7)]
    async with async_client(cluster) as client:
        for name in names:
            client.blocking.publish(name, **testing.placeholder("x"))
        await client.tag("m/0@v1", "stable")
        assert await client.lookup("m/0@stable") == client.blocking.lookup("m/0@stable")
        assert [file.name async for file in client.files("m/")] == names
        with pytest.raises(NotFound):
            await client.lookup("m/none")
        with pytest.raises(BadArgument, match="deadline_s"):
            await client.lookup("m/0", deadline_s=[])
    with pytest.raises(LocalError, match="closed"):
        await client.status()


@pytest.mark.full
@in_loop
async def test_a_watch_outlasts_cancelled_steps_and_loses_no_change(cluster, monkeypatch):
    polls = calls_of(monkeypatch, Requester, "wait")
    async with async_client(cluster) as client, client.watch("m/") as changes:
        await cancelled_when(lambda: polls, anext(changes))
        for name in ("m/a", "m/b"):
            client.blocking.publish(name, **testing.placeholder("x"))
        assert [(await anext(changes)).file.name for _ in range(2)] == ["m/a", "m/b"]

        client.blocking.publish("m/c", **testing.placeholder("x"))
        step = asyncio.create_task(anext(changes))
        await asyncio.sleep(0)
        wait_until(lambda: changes._told, "the step has received the change")
        step.cancel()  # the loop stood still, so the task has not received it
        await asyncio.wait([step])
        change = await anext(changes)
        assert change.file.name == "m/c"

        polls.clear()
        rest = asyncio.create_task(anext(changes, "ended"))
        await until(lambda: polls)
        await changes.aclose()
        assert await rest == "ended"


@pytest.mark.full
@in_loop
async def test_a_watch_needs_no_with_statement(cluster):
    async with async_client(cluster) as client:
        client.blocking.publish("m/a", **testing.placeholder("x"))
        async for change in client.watch("m/", from_index=1):
            assert change.file.name == "m/a"
            break
        changes = await asyncio.create_task(client.watch("m/"))
        await changes.aclose()
        assert [change async for change in changes] == []


@pytest.mark.full
@in_loop
async def test_cancelling_ends_each_call_that_waits_for_a_silent_tracker(cluster, monkeypatch):
    async with async_client(cluster) as client:
        cluster.pause("leader")
        sent = calls_of(monkeypatch, Requester, "_exchange")
        arguments = {"tag": ("m@v1", "t"), "keep": ("m", 2), "skip_host": ("m", "h")}
        arguments |= {"status": (), "agents": (), "untag": ("m@t",)}
        for name in sorted(CALLS):
            call = getattr(client, name)(*arguments.get(name, ["m"]))
            sent.clear()
            await cancelled_when(lambda: sent, anext(call) if inspect.isasyncgen(call) else call)
