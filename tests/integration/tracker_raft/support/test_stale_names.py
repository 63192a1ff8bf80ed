"""Real sockets, and addresses that swallow packets as the old address of a replaced pod does."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from copy import replace
from pathlib import Path
from unittest.mock import patch

import pytest
from fake_tracker import FakeTracker
from links_driver import Stranger, configs, hello, running, stranger, without_pings
from quick_client import client, publish
from replica_driver import story, until

from tracker_raft.config import Address, ClientConfig, Member, NodeConfig
from tracker_raft.support.net import dialling, sockets


@contextmanager
def black_hole() -> Iterator[Address]:
    """A port whose queue of connections is full, so that the kernel drops each further SYN."""
    with (
        socket.create_server(("127.0.0.1", 0), backlog=0) as server,
        socket.create_connection(server.getsockname()),
    ):
        yield Address(*server.getsockname())


@contextmanager
def stale(name: str, address: Address) -> Iterator[None]:
    """The resolver leads ``name`` to ``address``, and all other names of trackers to loopback."""
    resolve = socket.getaddrinfo

    def look_up(host, port, *more, **named):
        return resolve("127.0.0.1", address.port if host == name else port, *more, **named)

    with patch.object(socket, "getaddrinfo", look_up):
        yield


def named(directory: Path) -> list[NodeConfig]:
    both = configs(directory, "n1", "n2")
    members = tuple(
        Member(one.node, Address(f"{one.node}.test", one.raft.port)) for one in both[0].members
    )
    return [replace(config, members=members) for config in both]


@pytest.mark.parametrize("replaced", ["n1", "n2"])
def test_a_replaced_member_links_although_its_name_is_stale(tmp_path: Path, replaced: str) -> None:
    """Broken: the other member keeps a dead link, or waits for a dial that never ends."""

    async def run(_: Path) -> None:
        new, other = sorted(named(tmp_path), key=lambda config: config.node != replaced)
        with black_hole() as dead, stale(f"{replaced}.test", dead):
            async with running(other) as (links, owner), stranger(other) as old:
                old.say(hello(replaced, raft=f"{replaced}.test:1"))
                await until(lambda: links.connected)
                async with running(new, "second") as (new_links, _):
                    await until(lambda: new_links.connected and len(owner.told) == 3)
                    assert owner.told[1:] == [("down", replaced), ("up", replaced, True)]

    without_pings(story(run))(tmp_path)


@pytest.mark.parametrize("first", ["n1", "n2"])
@pytest.mark.parametrize("own", ["n1", "n2"])
def test_both_ends_keep_the_connection_of_the_greater_id(tmp_path: Path, own, first) -> None:
    """Broken: of two connections that cross, each end closes the one that the other keeps."""

    async def run(_: Path) -> None:
        config, other = sorted(configs(tmp_path, "n1", "n2"), key=lambda one: one.node != own)
        dials: asyncio.Queue[Stranger] = asyncio.Queue()

        async def accept(reader, writer) -> None:
            caller = Stranger(reader, writer)
            if (await caller.hear())["probe"]:
                writer.transport.abort()
            else:
                dials.put_nowait(caller)

        server = await asyncio.start_server(accept, "127.0.0.1", other.raft_bind.port)
        async with server, running(config) as (links, owner), stranger(config) as incoming:
            by_dialler = {own: await dials.get(), other.node: incoming}
            try:
                by_dialler[first].say(hello(other.node))
                await until(lambda: links.connected)
                by_dialler["n1" if first == "n2" else "n2"].say(hello(other.node))
                if own == "n2" and first == "n1":
                    assert (await incoming.hear())["type"] == "hello"
                assert await by_dialler["n1"].hung_up()
                by_dialler["n2"].say({"type": "x"})
                await until(lambda: owner.told[-1][0] == "message")
                changes = ["up"] if first == "n2" else ["up", "down", "up"]
                assert [event[0] for event in owner.told] == [*changes, "message"]
            finally:
                by_dialler[own].writer.transport.abort()

    without_pings(story(run))(tmp_path)


@story
async def test_a_probe_from_a_new_address_ends_a_dial_that_hangs(tmp_path: Path) -> None:
    """Broken: a moved member of an older release, which only probes, waits for that dial."""
    one, two = configs(tmp_path, "n1", "n2")
    with black_hole() as dead, patch("tracker_raft.raft.transport.precedence.HEAD_START_S", 3600):
        misled = replace(two, members=(Member("n1", dead), two.members[1]))
        async with running(misled) as (links, _), running(one):
            await until(lambda: links.connected)


def test_a_writer_gives_a_dead_address_under_half_a_second() -> None:
    """Broken: each stale name costs a writer the whole time for a connection."""
    connect, given = dialling.connect_first, []
    with ExitStack() as stack:
        dead = [stack.enter_context(black_hole()) for _ in range(2)]
        live = stack.enter_context(FakeTracker())

        def timed(targets, limit_s, *more):
            if targets[0][1][1] == live.address.port:
                return connect(targets, 60.0, *more)
            given.append(limit_s)
            return connect(targets, 0.01, *more)

        stack.enter_context(patch.object(dialling, "connect_first", timed))
        stack.enter_context(patch("tracker_raft.client.transport.timeouts.ACCEPT_AGE_SHARE", 0.0))
        config = ClientConfig(deadline_s=60.0)
        tracker = stack.enter_context(client(*dead, live, config=config))
        publish(tracker)
        assert given and max(given) < 0.5


def test_a_silent_name_server_does_not_keep_the_event_loop_from_ending() -> None:
    """Broken: a tracker that gets SIGTERM waits for the name server until it is killed."""
    asked, answers = threading.Event(), threading.Event()

    def look_up(*_, **__):
        asked.set()
        answers.wait()
        raise socket.gaierror("no answer")

    async def dial() -> None:
        address = Address("silent.test", 1)
        dial = asyncio.create_task(sockets.connect(asyncio.BufferedProtocol, address))
        await until(asked.is_set)
        dial.cancel()

    with patch.object(socket, "getaddrinfo", look_up):
        try:
            asyncio.run(dial())
            (waiting,) = [one for one in threading.enumerate() if one.name == "look-up"]
            assert waiting.daemon
        finally:
            answers.set()
    waiting.join()
