"""The connections between trackers: who may come in, and what becomes of those who may not."""

from __future__ import annotations

import asyncio
import logging
import socket
from contextlib import AsyncExitStack, closing, suppress
from copy import replace
from pathlib import Path
from unittest.mock import patch

import msgpack
import pytest
from links_driver import (
    LIMITS,
    Owner,
    configs,
    hello,
    links_of,
    running,
    stranger,
    without_pings,
)
from ports import free_port
from replica_driver import WAIT_S, story, until

from tracker_raft.config import MIB, Address, Member
from tracker_raft.errors import LocalError
from tracker_raft.protocol import wire
from tracker_raft.raft.interfaces import Reconnect
from tracker_raft.raft.membership.configuration import (
    ClusterMember,
    Configuration,
    bootstrap_configuration,
)
from tracker_raft.raft.membership.members import AllowedNodes, IndexedConfiguration
from tracker_raft.support.net.acceptor import TLS_REFUSAL

# -- members ---------------------------------------------------------------------------------------


@story
async def test_a_link_knows_its_backlog_and_ends_at_its_limit(tmp_path: Path) -> None:
    """Broken: a leader piles up entries for a follower that does not read, or holds them back for
    one that reads again."""
    limits = replace(LIMITS, link_buffer_bytes_max=4 * MIB)
    async with AsyncExitStack() as stack:
        both = [replace(config, limits=limits) for config in configs(tmp_path, *"ab")]
        (a, _), _ = [await stack.enter_async_context(running(config)) for config in both]
        await until(lambda: a.linked("b"))

        def send() -> None:
            a.send("b", {"type": "x", "data": bytes(MIB // 64)})
            a.flush()

        while not a.backlog("b"):  # the other end runs in this loop, so it reads nothing meanwhile
            send()
        assert a.backlog("b") < MIB // 32
        await until(lambda: not a.backlog("b"))
        backlogs = [0]
        while len(backlogs) < 10_000 and backlogs[-1] == max(backlogs):
            send()
            backlogs.append(a.backlog("b"))
        assert 3 * MIB < max(backlogs) <= 4 * MIB and backlogs[-1] == 0


@story
async def test_each_pair_has_one_link_and_messages_arrive_in_order(tmp_path: Path) -> None:
    """Broken: trackers do not find each other, or what one says arrives in another order."""
    async with AsyncExitStack() as stack:
        made = [await stack.enter_async_context(running(c)) for c in configs(tmp_path, *"abc")]
        await until(lambda: all(len(links.connected) == 2 for links, _ in made))
        (a, heard_a), (b, _), (_, heard_c) = made
        assert (a.connected, a.linked("b"), a.linked("a")) == (("b", "c"), True, False)
        for number in range(200):
            assert b.send("a", {"type": "x", "number": number})
        b.send("c", {"type": "x", "number": -1})
        b.flush()
        assert not b.send("nobody", {"type": "x"})
        await until(lambda: len(heard_a.told) == 202 and len(heard_c.told) == 3)
        assert b.send("a", {"type": "large", "data": bytes(MIB // 2)})
        b.flush()
        await until(lambda: len(heard_a.told) == 203)
        assert len(heard_a.told.pop()[2]["data"]) == MIB // 2
        numbers = [entry[2]["number"] for entry in heard_a.told if entry[0] == "message"]
        assert numbers == list(range(200))
        assert {a.identity(node).endpoint for node in "abc"} == {"127.0.0.1:1"}


@story
async def test_a_restarted_member_is_known_as_another_run(tmp_path: Path) -> None:
    """Broken: a leader that a supervisor restarted at once is still taken for the leader."""
    one, two = configs(tmp_path, "n1", "n2")
    async with running(one) as (links, owner):
        async with running(two, "first"):
            await until(lambda: links.connected)
        await until(lambda: not links.connected)
        async with running(two, "second"):
            await until(lambda: links.connected)
            assert owner.told == [("up", "n2", False), ("down", "n2"), ("up", "n2", True)]


@story
@without_pings
async def test_a_newer_link_takes_the_place_of_the_older(tmp_path: Path) -> None:
    """Broken: after a broken network a node holds on to a connection that is dead."""
    one, _ = configs(tmp_path, "n1", "n2")
    async with running(one) as (links, owner), stranger(one) as old, stranger(one) as new:
        old.say(hello())
        assert (await old.hear())["node"] == "n1"
        new.say(hello())
        assert (await new.hear())["node"] == "n1"
        assert await old.hung_up()
        assert owner.told == [("up", "n2", False), ("down", "n2"), ("up", "n2", False)]
        new.say({"type": "x"})
        await until(lambda: owner.told[-1] == ("message", "n2", {"type": "x"}))
        links.drop("n2", "of the test")
        assert await new.hung_up()
        await until(lambda: owner.told[-1] == ("down", "n2"))
        assert owner.told.count(("down", "n2")) == 2


@story
async def test_who_is_dialled_shows_up_wherever_the_other_may_be(tmp_path: Path) -> None:
    """Broken: of two that moved, the one that dials does not know where to, and the other one asks
    for it only at the place that its settings name."""
    one, two = configs(tmp_path, "n1", "n2")
    moved = [replace(node, raft=Address("127.0.0.1", free_port())) for node in one.members]
    one = replace(one, members=(moved[0], one.members[1]), raft_bind=moved[0].raft)
    two = replace(two, members=(two.members[0], moved[1]), raft_bind=moved[1].raft)
    async with running(one) as (links, _), running(two):
        known = bootstrap_configuration((node.node, str(node.raft)) for node in moved)
        links.allow(
            AllowedNodes(
                "n1",
                IndexedConfiguration(5, known),
                IndexedConfiguration(5, known),
                (),
                joining=False,
            )
        )
        await until(lambda: links.connected)


@story
async def test_only_a_node_that_is_linked_says_where_it_is(tmp_path: Path) -> None:
    """Broken: clients are sent where a member was once, though it is written down where it is."""
    one, two = configs(tmp_path, "n1", "n2")
    later = Configuration(
        tuple(
            ClusterMember(node, 1, f"birth of {node}", "127.0.0.1:7", "127.0.0.1:8", votes=True)
            for node in ("n1", "n2")
        )
    )
    async with running(one) as (links, _):
        async with running(two):
            await until(lambda: links.connected)
            links.allow(
                AllowedNodes(
                    "n1",
                    IndexedConfiguration(5, later),
                    IndexedConfiguration(5, later),
                    (),
                    joining=False,
                )
            )
            assert links.trackers == ["127.0.0.1:1", "127.0.0.1:1"], "as they say themselves"
        await until(lambda: not links.connected)
        assert links.trackers == ["127.0.0.1:1", "127.0.0.1:8"]


@story
@patch("tracker_raft.raft.transport.probes.PROBE_TIMEOUT_S", WAIT_S)
async def test_a_probe_tells_runs_apart(tmp_path: Path) -> None:
    """Broken: an election starts because a connection broke, or does not when a process died."""
    one, two = configs(tmp_path, "n1", "n2")
    found: list[Reconnect] = []
    async with running(one) as (links, _):
        async with running(two, "first"):
            await until(lambda: links.connected)
            links.reconnect("n2", found.append)
            await until(lambda: found)
        links.reconnect("n2", found.append)
        await until(lambda: len(found) == 2)
        async with running(two, "second"):
            links.reconnect("n2", found.append)
            await until(lambda: len(found) == 3)
    # A second run may have linked up before the probe was answered; then it is the known one.
    assert found[:2] == [Reconnect.SAME_RUN, Reconnect.REFUSED]
    assert found[2] in (Reconnect.OTHER_RUN, Reconnect.SAME_RUN)


# -- others ----------------------------------------------------------------------------------------

NOT_HELLO: dict[str, bytes] = {
    "http": b"GET / HTTP/1.1\r\nHost: tracker\r\n\r\n",
    "tls": bytes.fromhex("16030100c8010000c4"),
    "oversized": (4097).to_bytes(4, "big") + b"\x80",
    "not msgpack": b"\x00\x00\x00\x02\xc1\xc1",
    "not a map": b"\x00\x00\x00\x01\x07",
    "empty": b"\x00\x00\x00\x00",
    "a message first": wire.encode({"type": "append_entries", "term": 9}, 999),
    "another protocol": wire.encode(hello(protocol=2), 999),
    "another cluster": wire.encode(hello(cluster="other"), 999),
    "no cluster": wire.encode({k: v for k, v in hello().items() if k != "cluster"}, 999),
    "not a member": wire.encode(hello("n9"), 999),
    "this node itself": wire.encode(hello("n1"), 999),
    "no name": wire.encode(hello(node=""), 999),
    "a name of bytes": wire.encode(hello(node=b"n2"), 999),
    "no boot": wire.encode(hello(boot=None), 999),
    "a long endpoint": wire.encode(hello(endpoint="x" * 301), 999),
    "a map for a type": wire.encode(hello(type={"a": 1}), 999),
    "an array for a type": wire.encode({"type": ("append_entries",), "term": 9}, 999),
    "an extension": b"\x00\x00\x00\x06\x81\xa1a\xd4\x05\x00",
}
CAUSES = {"another cluster": "other name", "no cluster": "other name", "not a member": "no member"}


@pytest.mark.parametrize("name", NOT_HELLO)
def test_who_does_not_say_a_proper_hello_is_cut_off(
    tmp_path: Path, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: a stranger reaches the replica, or keeps its connection, or makes a traceback."""

    async def run(_: Path) -> None:
        one, two = configs(tmp_path, "n1", "n2")
        async with running(one) as (links, owner), stranger(one) as other:
            other.writer.write(NOT_HELLO[name])
            if name == "tls":  # in its own words
                assert await other.reader.readexactly(len(TLS_REFUSAL)) == TLS_REFUSAL
            if name in CAUSES:  # it is told why, and ignored until its time for a hello is over
                said = await other.hear()
                assert (said["type"], said["cause"], said["birth"]) == (
                    "refused",
                    CAUSES[name],
                    "-",
                )
                await until(lambda: "is refused" in caplog.text)
                acceptor = links._port._acceptor
                over = replace(acceptor.admission.limits, hello_s=0.0)
                with patch.object(acceptor.admission, "limits", over):
                    acceptor._overdue()
            assert await other.hung_up()
            assert owner.told == []
            async with running(two):
                await until(lambda: links.connected)

    with caplog.at_level(logging.INFO):
        story(run)(tmp_path)
    assert not [record for record in caplog.records if record.levelno > logging.INFO]
    assert any("closed: " in record.getMessage() for record in caplog.records)


@story
async def test_who_says_nothing_or_too_slowly_is_cut_off_in_time(tmp_path: Path) -> None:
    """Broken: silent connections pile up until the tracker has no descriptors left."""
    one, _ = configs(tmp_path, "n1", "n2")
    hello_s, loop = WAIT_S / 2, asyncio.get_running_loop()
    one = replace(one, limits=replace(LIMITS, hello_timeout_s=hello_s))
    async with running(one), stranger(one) as silent, stranger(one) as slow, stranger(one) as probe:
        slow.writer.write(wire.encode(hello(), 999)[:20])
        probe.say(hello(probe=True))
        assert (await probe.hear())["boot"] == "first"
        with patch.object(loop, "time", lambda now=loop.time: now() + hello_s):
            assert await silent.hung_up()
            assert await slow.hung_up()
            assert await probe.hung_up(), "who only asked hangs up, or is"


@story
async def test_a_probe_is_no_link(tmp_path: Path) -> None:
    """Broken: a connection that was never adopted speaks for a member."""
    one, _ = configs(tmp_path, "n1", "n2")
    async with running(one) as (links, owner), stranger(one) as probe:
        probe.say(hello(probe=True))
        await probe.hear()
        probe.say({"type": "append_entries", "term": 9})
        assert await probe.hung_up()
        assert (links.connected, owner.told) == ((), [])


@story
async def test_a_member_comes_in_past_a_crowd_of_strangers(tmp_path: Path) -> None:
    """Broken: whoever opens connections fast enough keeps the members out for good."""
    one, two = configs(tmp_path, "n1", "n2")
    one = replace(one, limits=replace(LIMITS, raft_pending_max=4))
    async with AsyncExitStack() as stack:
        links, _ = await stack.enter_async_context(running(one))
        crowd = [await stack.enter_async_context(stranger(one)) for _ in range(7)]
        for oldest in crowd[:4]:  # one place of four is kept for members
            assert await oldest.hung_up()
        await stack.enter_async_context(running(two))
        await until(lambda: links.connected)
        left = [one for one in crowd[4:] if not one.reader.at_eof()]
        assert len(left) >= 2, "a member that is linked takes no place from those who come"


@story
@without_pings
async def test_garbage_behind_a_hello_costs_the_link(tmp_path: Path) -> None:
    """Broken: what does not decode is skipped, and messages after it are trusted."""
    one, _ = configs(tmp_path, "n1", "n2")
    async with running(one) as (_, owner), stranger(one) as member:
        member.say(hello())
        await member.hear()
        good = wire.encode({"type": "x"}, 99)
        odd = wire.encode({"type": {}}, 99)
        member.writer.write(good + odd + b"\x00\x00\x00\x01\xc1" + good)
        assert await member.hung_up()
        await until(lambda: owner.told[-1] == ("down", "n2"))
        assert owner.told == [
            ("up", "n2", False),
            ("message", "n2", {"type": "x"}),
            ("message", "n2", {"type": {}}),
            ("down", "n2"),
        ]


@story
async def test_only_a_member_may_send_many_values(tmp_path: Path) -> None:
    """Broken: 4 KiB of a stranger allocate megabytes, or a long append breaks a member's link."""
    config, _ = configs(tmp_path, "n1", "n2")
    nested = b"\x81\xa1x" + b"\xdc\x0f\x00" * 1300
    many = {"type": "x", "values": (0,) * (2 * wire.VALUES_MAX)}
    async with running(config) as (_, owner):
        async with stranger(config) as other:
            with patch.object(msgpack, "unpackb", wraps=msgpack.unpackb) as unpack:
                other.writer.write(len(nested).to_bytes(4, "big") + nested)
                assert await other.hung_up()
            assert not unpack.called
        async with stranger(config) as member:
            member.say(hello())
            member.say(many)
            await until(lambda: ("message", "n2", many) in owner.told)


@story
@without_pings
async def test_a_message_too_large_to_send_is_refused_here(tmp_path: Path) -> None:
    """Broken: the other side closes the link for what this one should not have sent."""
    one, _ = configs(tmp_path, "n1", "n2")
    async with running(one) as (links, _), stranger(one) as member:
        member.say(hello())
        await member.hear()
        with pytest.raises(Exception, match="not sent"):
            links.send("n2", {"type": "x", "data": bytes(MIB)})
        assert links.send("n2", {"type": "y"})
        links.flush()
        assert await member.hear() == {"type": "y"}


@story
async def test_a_port_in_use_is_said_so(tmp_path: Path) -> None:
    """Broken: a tracker that cannot listen seems to run."""
    one, _ = configs(tmp_path, "n1", "n2")
    with closing(socket.create_server(("127.0.0.1", one.raft_bind.port))):
        links = links_of(one, "boot")
        links.owner = Owner()
        with pytest.raises(LocalError, match="cannot listen on raft address"):
            await links.start()
        await links.close()


@story
async def test_closing_leaves_no_connection_behind(tmp_path: Path) -> None:
    """Broken: a tracker that stops leaves sockets open; one that never said hello included."""
    one, two = configs(tmp_path, "n1", "n2")
    accepted: list[socket.socket] = []
    with closing(socket.create_server(("127.0.0.1", one.raft_bind.port))) as mute:
        mute.setblocking(False)
        async with running(two):
            loop = asyncio.get_running_loop()
            accepted.append((await loop.sock_accept(mute))[0])
            assert await loop.sock_recv(accepted[0], 4)
        with closing(accepted[0]) as connection:
            async with asyncio.timeout(WAIT_S):
                try:
                    while await loop.sock_recv(connection, 999):
                        pass
                except ConnectionError:
                    pass


@story
async def test_a_stranger_learns_no_storage_id(tmp_path: Path) -> None:
    """Broken: whoever asks is told what it must say to pose as a member."""
    one, two = configs(tmp_path, "n1", "n2")
    async with running(one) as (links, _), running(two):
        await until(lambda: links.connected)
        for said in (
            hello("zz", index=2**40),
            hello("zz", probe=True),
            hello(birth="guessed"),
        ):
            async with stranger(one) as other:
                other.say(said)
                other.writer.write_eof()  # who is refused without a word would be left waiting
                with suppress(EOFError, ConnectionError):
                    assert "birth of" not in str(await other.hear())
        assert "zz" not in {*links.refused, *links.others, *links._hellos, *links._said_addresses}
        assert links.connected == ("n2",)


def test_the_hello_is_what_the_document_shows() -> None:
    """Broken: another implementation written from the document is refused."""
    text = (Path(__file__).resolve().parents[4] / "docs/internals/tracker-protocol.md").read_text(
        "utf-8"
    )
    for word in (*hello(), "ping", "forward", "answered", "read_at", "probed", "next_node_idx"):
        assert f'"{word}"' in text, word
    assert msgpack.version >= (1, 0, 8)


@story
async def test_a_member_that_moved_is_found_by_what_it_says(tmp_path: Path) -> None:
    """Broken: another address is another member, or everybody's settings must change with it."""
    one, two = configs(tmp_path, "n1", "n2")
    async with running(two) as (links, _):
        async with running(one):
            await until(lambda: links.linked("n1"))
        await until(lambda: not links.linked("n1"))
        moved = Address("127.0.0.1", free_port())
        members = (Member("n1", moved), *(m for m in one.members if m.node != "n1"))
        async with running(replace(one, members=members, raft_bind=moved), boot="second"):
            await until(lambda: links.linked("n1"))
            assert links.identity("n1").raft == str(moved)


@story
async def test_a_member_whose_address_is_malformed_is_found_by_what_it_says(tmp_path: Path) -> None:
    """Broken: the task that dials it ends with a ``UnicodeError``, and the member is cut off until
    the others are restarted."""
    one, two = configs(tmp_path, "n1", "n2")
    malformed = Member("n1", Address("tracker..one", 7001))
    misled = replace(two, members=(malformed, two.members[1]))
    async with running(misled) as (links, _):
        with patch.object(links, "_addresses", wraps=links._addresses) as looked:
            await until(lambda: looked.call_count > 1 or links._dialling["n1"].done())
        assert not links._dialling["n1"].done(), "nobody dials it any more"
        async with running(one):
            await until(lambda: links.connected)
