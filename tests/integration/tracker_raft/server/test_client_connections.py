"""Clients of a tracker over real sockets: what is answered, refused, and left waiting."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from copy import replace
from types import SimpleNamespace
from typing import Any

import pytest
from replica_driver import LIMITS

from tracker_raft.client.transport.connection import HELLO
from tracker_raft.config import MIB, PROTOCOL_VERSION
from tracker_raft.protocol import wire
from tracker_raft.protocol.files import Publish
from tracker_raft.server import time_slices
from tracker_raft.server.buffers import Buffers
from tracker_raft.server.connection import ClientConnection, ReplyCallback
from tracker_raft.server.time_slices import RoundBudget
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.output.rare_log import RareLog

REQUESTS = 500


NOWHERE = (0, 0)


WAIT_S = 60.0


REFUSAL = wire.msgpack.packb({"error": "busy", "message": "later", "retry_after_ms": 250})[1:]


class Host:
    """A tracker that answers each request with what was asked for, when it is told to."""

    def __init__(self, **limits: int) -> None:
        self.loop: asyncio.AbstractEventLoop = asyncio.get_running_loop()
        self.limits = replace(LIMITS, **limits)
        self.rounds = RoundBudget(self.loop)
        self.buffers = Buffers(self.loop, self.limits)
        self.connections: set[ClientConnection] = set()
        self.boundary = Boundary()
        self.seldom = RareLog(self.loop.time)
        self.busy = False
        self.index = 0
        self.held: list[tuple[wire.Message, ReplyCallback]] | None = None
        self.most_held = 0

    def greet(self, connection: ClientConnection) -> None: ...

    def founding(self, known: int) -> None:
        return None

    def hello(self) -> dict[str, Any]:
        return {}

    def is_stranger(self, connection: ClientConnection) -> bool:
        return False

    def members_index(self) -> int:
        return self.index

    def trackers(self) -> list[str]:
        return ["127.0.0.1:1"]

    def refusal(self) -> bytes | None:
        return REFUSAL if self.busy else None

    def lost(self, connection: ClientConnection) -> None:
        self.connections.discard(connection)

    def request(
        self,
        message: wire.Message,
        read_s: float,
        answer: ReplyCallback,
        connection: ClientConnection,
    ) -> None:
        assert connection in self.connections
        assert read_s <= self.loop.time()
        if self.held is None:
            answer({"ok": {"name": message["name"]}}, NOWHERE)
        else:
            self.held.append((message, answer))
            self.most_held = max(self.most_held, len(self.held))


class Client:
    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer

    def send(self, *messages: dict[str, Any]) -> None:
        self.writer.write(b"".join(wire.encode(message, MIB) for message in messages))

    async def reply(self) -> wire.Message:
        length = wire.frame_length(await self.reader.readexactly(4), MIB)
        return wire.decode_body(await self.reader.readexactly(length))

    async def replies(self, count: int) -> dict[int, wire.Message]:
        return {reply["id"]: reply for reply in [await self.reply() for _ in range(count)]}


def lookups(who: str) -> list[dict[str, Any]]:
    return [
        {"id": number, "op": "lookup", "name": f"{who}/{number}"}
        for number in range(1, REQUESTS + 1)
    ]


def with_clients(count: int, host_limits: dict[str, int], story: Story) -> None:
    async def run() -> None:
        host = Host(**host_limits)
        server = await host.loop.create_server(lambda: ClientConnection(host), "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        clients = [Client(*await asyncio.open_connection("127.0.0.1", port)) for _ in range(count)]
        for client in clients:
            client.send({"id": 0, "op": "hello", "protocol": PROTOCOL_VERSION})
            await client.reply()
        await story(host, clients)
        for client in clients:
            client.writer.close()
            await client.writer.wait_closed()
        server.close()
        await server.wait_closed()

    asyncio.run(asyncio.wait_for(run(), WAIT_S))


Story = Callable[[Host, list[Client]], Awaitable[None]]


def test_a_connection_begins_with_what_its_address_has_used() -> None:
    """Broken: the test before is of a connection that there is not."""

    async def story(host: Host, clients: list[Client]) -> None:
        (first,) = host.connections
        first.share.now_s = 7.0
        place = clients[0].writer.get_extra_info("peername")
        _, writer = await asyncio.open_connection(*place)
        while len(host.connections) < 2:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)
        (second,) = host.connections - {first}
        assert second.used_s == 7.0
        writer.close()

    with_clients(1, {}, story)


def test_a_reply_that_came_packed_is_the_frame_that_its_map_would_be() -> None:
    """Broken: what a client reads depends on which tracker it asks."""
    ok = {"file": {"name": "ä", "content": bytes(32), "versions": (1, 2)}, "created": True}
    requests = [{"id": number, "op": "lookup", "name": "a"} for number in (1, 2**32, 2**62)]

    async def bodies(host: Host, client: Client, reply: Any) -> list[bytes]:
        host.held = []
        client.send(*requests)
        while len(host.held) < len(requests):  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0)
        for _, answer in host.held:
            answer(reply, (7, 300))
        read = client.reader.readexactly
        return [await read(wire.frame_length(await read(4), MIB)) for _ in requests]

    async def story(host: Host, clients: list[Client]) -> None:
        (client,) = clients
        packed = await bodies(host, client, wire.pack(ok))
        assert packed == await bodies(host, client, {"ok": ok})
        assert wire.decode_body(packed[2]) == {"id": 2**62, "ok": ok, "at": (7, 300)}
        host.index = 12  # the members changed
        first, second, _ = await bodies(host, client, wire.pack(ok))
        assert wire.decode_body(first)["trackers"] == (12, ("127.0.0.1:1",))
        assert "trackers" not in wire.decode_body(second)

    with_clients(1, {}, story)


def test_a_packed_reply_over_the_limit_is_told_so() -> None:
    """Broken: one long reply ends the connection, and with it all that is under way there."""

    async def story(host: Host, clients: list[Client]) -> None:
        (client,) = clients
        host.held = []
        client.send({"id": 2**40, "op": "lookup", "name": "a"})
        while not host.held:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0)
        host.held[0][1](wire.pack({"x": bytes(5000)}), (7, 1))
        reply = await client.reply()
        assert (reply["id"], reply["error"]) == (2**40, "too_large")

    with_clients(1, {"client_frame_bytes_max": 4096}, story)


@pytest.mark.parametrize("round_s", [0.0001, 10.0])
def test_each_request_is_answered_however_short_a_round_is(
    round_s: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: what a round has no time for is lost, or overwritten by what another client sent."""
    monkeypatch.setattr(time_slices, "ROUND_S", round_s)

    async def story(host: Host, clients: list[Client]) -> None:
        for number, client in enumerate(clients):
            client.send(*lookups(f"c{number}"))
        for number, client in enumerate(clients):
            replies = await client.replies(REQUESTS)
            assert [replies[n]["ok"]["name"] for n in range(1, REQUESTS + 1)] == [
                f"c{number}/{n}" for n in range(1, REQUESTS + 1)
            ]

    with_clients(8, {}, story)


def test_what_a_closed_connection_had_sent_is_forgotten_at_once() -> None:
    """Broken: half requests of closed connections fill the memory until Python next collects
    garbage, and no limit counts them."""

    async def story(host: Host, clients: list[Client]) -> None:
        (client,), (connection,) = clients, host.connections
        client.writer.write(wire.HEADER.pack(MIB) + bytes(MIB // 2))
        while connection._decoder.waiting < MIB // 2:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)
        client.writer.close()
        while host.connections:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)
        assert connection._decoder.waiting == 0

    with_clients(1, {}, story)


def test_long_requests_are_received_a_few_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: clients that send long requests together hold the loop, and everybody waits; or some
    of these requests never arrive."""
    monkeypatch.setattr(time_slices, "RECEIVING_MAX", 2)
    resumed: list[int] = []
    receive = RoundBudget._receive

    def counted(rounds: RoundBudget) -> None:
        before = len(rounds._receiving)
        receive(rounds)
        resumed.append(before - len(rounds._receiving))

    monkeypatch.setattr(RoundBudget, "_receive", counted)

    async def story(host: Host, clients: list[Client]) -> None:
        for client in clients:
            client.send({"id": 1, "op": "lookup", "name": "a", "more": bytes(MIB // 2)})
        for client in clients:
            assert (await client.replies(1))[1]["ok"]["name"] == "a"
        assert max(resumed) == 2 and sum(resumed) >= 8

    with_clients(8, {}, story)


def test_a_connection_has_so_many_unanswered_requests_and_no_more() -> None:
    """Broken: one client's pipeline fills the tracker's memory, or stands still for ever."""

    async def story(host: Host, clients: list[Client]) -> None:
        host.held = []
        (client,) = clients
        client.send(*lookups("a"))
        got = 0
        while got < REQUESTS:
            while len(host.held) < min(16, REQUESTS - got):  # noqa: ASYNC110 nobody tells
                await asyncio.sleep(0)
            for message, answer in [host.held.pop() for _ in range(len(host.held))]:
                answer({"ok": {"name": message["name"]}}, NOWHERE)
                got += 1
        assert len(await client.replies(REQUESTS)) == REQUESTS
        assert host.most_held == 16

    with_clients(1, {"requests_in_flight_max": 16}, story)


def test_an_overloaded_tracker_refuses_writes_and_answers_the_rest() -> None:
    """Broken: a refusal cannot be read, or reads are refused because the log is busy."""

    async def story(host: Host, clients: list[Client]) -> None:
        host.busy = True
        (client,) = clients
        publish = Publish("a", bytes(32), 1, 1, 1 << 16).to_wire()
        big = 2**40
        client.send(
            {"id": 3, **publish, "session": 1, "seq": 1, "low": 1},
            {"id": big, "op": "close_session"},
            {"id": 4, "op": "lookup", "name": "a"},
            {"id": 5, "op": ["publish"], "name": "a"},
        )
        replies = await client.replies(4)
        busy = {"error": "busy", "message": "later", "retry_after_ms": 250}
        assert replies[3] == {"id": 3, **busy} and replies[big] == {"id": big, **busy}
        assert "ok" in replies[4] and "ok" in replies[5]

    with_clients(1, {}, story)


def test_long_replies_wait_for_their_reader_and_not_in_memory() -> None:
    """Broken: who asks for a hundred parts of a snapshot in one packet is cut off for not reading
    what nobody could have read, and the tracker holds them all at once."""

    async def story(host: Host, clients: list[Client]) -> None:
        (client,) = clients
        most = 0

        def request(
            message: wire.Message, read_s: float, answer: ReplyCallback, one: ClientConnection
        ) -> None:
            nonlocal most
            answer({"ok": {"data": bytes(200_000)}}, NOWHERE)
            most = max(most, one.unsent_bytes())

        host.request = request  # type: ignore[method-assign]
        client.send(*({"id": number, "op": "part"} for number in range(1, 101)))
        assert len(await client.replies(100)) == 100
        assert most < 500_000

    with_clients(1, {}, story)


def test_a_write_before_the_hello_is_not_told_busy() -> None:
    """Broken: whoever speaks no version of the protocol is told to come back later."""

    async def story(host: Host, clients: list[Client]) -> None:
        host.busy = True
        (client,) = clients
        client.send({"id": -1, "op": "open_session"})
        assert (await client.reply())["error"] == "bad_request"
        assert await client.reader.read() == b""

    with_clients(1, {}, story)


@pytest.mark.parametrize("features", [["members"], [], ["other"]])
def test_members_are_told_unasked_to_who_takes_it_and_to_nobody_else(features: list[str]) -> None:
    """Broken: who only waits does not learn of new trackers; or a client of an older release takes
    for a reply what it did not ask for."""

    async def story(host: Host, _: list[Client]) -> None:
        server = await host.loop.create_server(lambda: ClientConnection(host), "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        client = Client(*await asyncio.open_connection("127.0.0.1", port))
        hello = {
            "id": 0,
            "op": "hello",
            "protocol": PROTOCOL_VERSION,
            "features": [*features, "wide_tags"],
        }
        client.send(hello)
        await client.reply()
        host.index = 7
        for _ in range(2):  # once
            for connection in list(host.connections):
                connection.notify_members()
        client.send({"id": 1, "op": "lookup", "name": "a"})
        told = await client.reply()
        if features == ["members"]:
            assert told == {"trackers": (7, ("127.0.0.1:1",))}
            told = await client.reply()
            assert "trackers" not in told
        else:
            assert told["trackers"] == (7, ("127.0.0.1:1",))
        assert told["id"] == 1
        client.writer.close()
        server.close()

    with_clients(1, {}, story)


@pytest.mark.parametrize("together", [0, 3])
def test_one_ping_overtakes_the_requests_that_wait_for_their_turn(monkeypatch, together):
    monkeypatch.setattr("tracker_raft.server.connection.PING_EVERY_S", WAIT_S)

    async def story():
        host, taken, pauses = Host(), [], []
        arrived, counted = {}, {}

        def request(message, read_s, *_):
            taken.append(message["id"])
            counted[message["id"]] = read_s

        host.request = request
        connection = ClientConnection(host)
        connection.share, connection.greeted = host.rounds.share_of("a"), True
        connection._transport = SimpleNamespace(
            is_closing=bool, pause_reading=lambda: pauses.append(len(taken)), resume_reading=int
        )
        host.rounds.note_long()
        if together:
            host.rounds._left_over = time_slices.MANY_WAITING
        data = b""
        for number, op in enumerate(["lookup", "ping", "ping", *["lookup"] * 9], 1):
            data += wire.encode({"id": number, "op": op}, MIB)
            if number > together:
                connection.get_buffer(-1)[: len(data)] = data
                connection.buffer_updated(len(data))
                data = b""
                arrived |= dict.fromkeys(range(len(arrived) + 1, number + 1), connection.read_s)
            if pauses:
                break
        assert (taken, pauses, number) == ([2], [1], 10)
        while len(taken) < number:  # noqa: ASYNC110 no event exists
            await asyncio.sleep(0)
        assert taken == [2, 1, *range(3, 11)]
        assert counted == arrived  # later data does not prolong a deadline

    asyncio.run(asyncio.wait_for(story(), WAIT_S))


def test_a_hello_does_not_wait_behind_a_crowd_if_a_request_comes_with_it():
    """Broken: a busy tracker pays for a handshake, and closes the connection for a late hello."""

    async def story():
        host = Host()
        connection = ClientConnection(host)
        connection.share = host.rounds.share_of("a")
        connection._transport = SimpleNamespace(is_closing=bool, write=len, pause_reading=int)
        host.rounds.note_long()
        host.rounds._left_over = time_slices.MANY_WAITING
        data = b"".join(wire.encode(one, MIB) for one in (HELLO, lookups("a")[0]))
        connection.get_buffer(-1)[: len(data)] = data
        connection.buffer_updated(len(data))
        assert connection.greeted
        assert len(connection._whole) == 1
        connection._transport = None

    asyncio.run(story())
