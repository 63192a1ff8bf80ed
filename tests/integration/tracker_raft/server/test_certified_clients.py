"""One tracker with identity: what is charged to whom, and what ends a connection."""

from __future__ import annotations

import asyncio
import datetime
import itertools
import ssl
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from authorities import NOW, Authorities
from tracker_driver import HELLO, WAIT_S, Serving, serving

from tracker_raft.identity.credentials import Trust, write
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.tickets import LEEWAY_MS, TICKET_MS, Tickets
from tracker_raft.protocol import wire
from tracker_raft.server import server
from tracker_raft.server.own_certificate import keep_addresses, keep_valid

Story = Callable[[Serving, Authorities, set[str]], Coroutine[Any, Any, None]]


def run(directory: Path, story: Story) -> None:
    """``story`` gets the tracker, who issues certificates, and the keys that are revoked."""

    async def whole() -> None:
        authorities, revoked = Authorities(directory / "given"), set[str]()
        credentials = authorities.credentials(AccessRole.TRACKER, "n1")
        (directory / "n1").mkdir()
        async with serving(directory / "n1", credentials, revoked.__contains__) as tracker:
            await story(tracker, authorities, revoked)

    asyncio.run(asyncio.wait_for(whole(), WAIT_S))


async def check_certificates(tracker: Serving) -> None:
    """What a tracker does every second. It passes over a connection that has used up its turn and
    waits for the next, so that wait ends first."""
    connections = tracker.server.connections
    while any(one._at_hand or one._whole for one in connections):  # noqa: ASYNC110 no event exists
        await asyncio.sleep(0.001)
    await tracker.server._close_invalid()


def test_a_revoked_key_loses_its_connections_and_gets_no_new_ones(tmp_path: Path) -> None:
    """Broken: a lost laptop keeps its access until it disconnects, or for ever."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        lost, kept = (authorities.credentials(AccessRole.READER, name) for name in ("a", "b"))
        old = await tracker.client(tls=lost.client(Trust.TRACKERS))
        other = await tracker.client(tls=kept.client(Trust.TRACKERS))
        revoked.add(lost.principal.key)
        assert (await old.reply())["error"] == "forbidden"
        assert await old.hung_up()
        new = await tracker.connect(tls=lost.client(Trust.TRACKERS))
        new.send(HELLO)
        reply = await new.reply()
        assert reply["error"] == "forbidden" and "revoked" in reply["message"]
        assert await new.hung_up()
        assert "ok" in await other.ask(op="ping")

    with patch.object(server, "RENEW_PERIOD_S", 0.01):
        run(tmp_path, story)


def test_a_revoked_key_runs_nothing_more(tmp_path: Path) -> None:
    """Broken: a revoked operator has a second to invite itself again."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        boss = authorities.credentials(AccessRole.OPERATOR, "boss")
        client = await tracker.client(tls=boss.client(Trust.TRACKERS))
        assert "ok" in await client.ask(op="tokens")
        revoked.add(boss.principal.key)
        assert (await client.ask(op="tokens"))["error"] == "forbidden"

    with patch.object(server, "RENEW_PERIOD_S", WAIT_S):
        run(tmp_path, story)


def test_a_revoked_key_learns_nothing_from_its_watches(tmp_path: Path) -> None:
    """Broken: a lost laptop is told of new names for two minutes after it was revoked."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        lost = authorities.credentials(AccessRole.READER, "lost")
        client = await tracker.client(tls=lost.client(Trust.TRACKERS))
        index, _ = (await client.ask(op="watch", index=0, wait_ms=0))["ok"]["next"]
        client.send({"id": 9, "op": "watch", "index": index, "wait_ms": 60_000})
        while not len(tracker.server.requests._watches):  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)
        revoked.add(lost.principal.key)
        await check_certificates(tracker)
        assert [(await client.reply())["error"] for _ in range(2)] == ["forbidden"] * 2
        assert await client.hung_up()

    with patch.object(server, "RENEW_PERIOD_S", WAIT_S):
        run(tmp_path, story)


def test_a_client_acts_for_its_own_peers_only(tmp_path: Path) -> None:
    """Broken: a reader sends others to another address in the place of a peer, ends what it shares,
    or takes its invitations."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        ann, eve, boss = (
            authorities.credentials(role, name)
            for role, name in (
                (AccessRole.READER, "ann"),
                (AccessRole.PUBLISHER, "eve"),
                (AccessRole.OPERATOR, "boss"),
            )
        )
        peer, content = f"p{ann.principal.peer_suffix}", bytes(32)
        replies = []
        for who in ann, eve, boss:
            client = await tracker.client(tls=who.client(Trust.TRACKERS))
            write: dict[str, Any] = {"session": await client.session(), "peer": peer}
            found = [
                await client.ask(
                    op="join", address="127.0.0.1:1", content=content, seq=1, low=1, **write
                ),
                await client.ask(op="complete", content=content, seq=2, low=2, **write),
                await client.ask(op="renew", peer=peer),
                await client.ask(op="invitations", peer=peer, wait_ms=0),
                await client.ask(op="leave", content=content, seq=3, low=3, **write),
            ]
            replies.append({reply.get("error", "ok") for reply in found})
        assert replies == [{"ok"}, {"forbidden"}, {"ok"}]

    run(tmp_path, story)


def test_a_connection_ends_with_its_certificate(tmp_path: Path) -> None:
    """Broken: who stays connected needs no valid certificate, and disappears from the list of keys
    that can be revoked."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        ann = authorities.credentials(AccessRole.READER, "ann")
        client = await tracker.client(tls=ann.client(Trust.TRACKERS))
        end_s = ann.expires.timestamp()
        with patch.object(server.time, "time", lambda: end_s - 1):
            await check_certificates(tracker)
            assert "ok" in await client.ask(op="list")
        with patch.object(server.time, "time", lambda: end_s):
            await check_certificates(tracker)
            assert (await client.reply())["error"] == "unavailable"  # so that it connects again
            assert await client.hung_up()

    run(tmp_path, story)


@pytest.mark.parametrize("change", ["revoke a role", "close the namespace", "revoke the key"])
def test_who_loses_access_gets_no_further_ticket(tmp_path: Path, change: str) -> None:
    """Broken: pieces of a closed namespace go to everybody who ever had access, for as long as the
    certificate lasts."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        ann, bob = (authorities.credentials(AccessRole.PUBLISHER, name) for name in ("ann", "bob"))
        owner = await tracker.client(tls=ann.client(Trust.TRACKERS))
        reader = await tracker.client(tls=bob.client(Trust.TRACKERS))
        content, key, session = b"c" * 32, bob.principal.key, await owner.session()
        numbers = itertools.count(1)

        async def write(**operation: Any) -> None:
            number = next(numbers)
            reply = await owner.ask(session=session, seq=number, low=number, **operation)
            assert "ok" in reply, reply

        async def ask() -> wire.Message:
            return await reader.ask(op="peers", content=content, ticket=True)

        await write(op="create_namespace", namespace="models")
        published = {"size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 16}
        await write(op="publish", name="models/a", content=content, **published)
        await write(op="grant", namespace="models", user=key, role="reader")
        if change == "revoke a role":
            await write(op="close_namespace", namespace="models")
        while "ticket" not in (found := (await ask())["ok"]):  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)  # the tracker has yet to log its own key
        now_s = 0.0
        seeder = Tickets(ann.principal, lambda: now_s)
        seeder.learn(found["signers"], found["time_ms"], is_new=True)
        assert seeder.check(found["ticket"], content, key)
        match change:
            case "revoke a role":
                await write(op="grant", namespace="models", user=key, role="")
            case "close the namespace":
                await write(op="grant", namespace="models", user=key, role="")
                await write(op="close_namespace", namespace="models")
            case _:
                revoked.add(key)
        assert "ticket" not in (await ask()).get("ok", {})
        now_s = (TICKET_MS + 2 * LEEWAY_MS) / 1000
        assert seeder.check(found["ticket"], content, key) is None

    with patch.object(server, "RENEW_PERIOD_S", 0.01):
        run(tmp_path, story)


def test_a_connection_ends_only_when_its_requests_are_answered(tmp_path: Path) -> None:
    """Broken: a client is told that a write was not run, which is on its way to the log."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        ann = authorities.credentials(AccessRole.PUBLISHER, "ann")
        client = await tracker.client(tls=ann.client(Trust.TRACKERS))
        session, answers = await client.session(), []
        submit = tracker.replica.submit

        def hold(packed: bytes, deadline_s: float, done: Any, **more: Any) -> None:
            if more.get("own"):  # the tracker writes too, at times of its own
                submit(packed, deadline_s, done, **more)
            else:
                answers.append(done)

        with patch.object(tracker.replica, "submit", hold):
            write = {"op": "remove", "name": "a", "session": session, "seq": 1, "low": 1}
            client.send({"id": 7, **write})
            while not answers:  # noqa: ASYNC110 nobody tells
                await asyncio.sleep(0.001)
            revoked.add(ann.principal.key)
            await check_certificates(tracker)
            answers[0]({"ok": {}}, (9, 0))
            assert (await client.reply())["id"] == 7
        await check_certificates(tracker)
        assert (await client.reply())["error"] == "forbidden" and await client.hung_up()

    with patch.object(server, "RENEW_PERIOD_S", WAIT_S):
        run(tmp_path, story)


def test_a_stranger_is_told_nothing_about_the_trackers(tmp_path: Path) -> None:
    """Broken: whoever reaches the port learns the names and the addresses of all trackers."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        nobody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        nobody.check_hostname, nobody.verify_mode = False, ssl.CERT_NONE
        client = await tracker.connect(tls=nobody)
        client.send({**HELLO, "features": ["members", "wide_tags"]})
        assert await client.reply() == {"id": 0, "ok": {"protocol": 1}}
        with patch.object(tracker.server, "members_index", lambda: 77):
            await tracker.server._notify_members()
            assert await client.ask(op="ping") == {"id": 1, "ok": {}}

    run(tmp_path, story)


def test_resources_are_charged_to_the_key_wherever_it_connects_from(tmp_path: Path) -> None:
    """Broken: one user with two machines has twice its share, or two users behind one router
    share one."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        ann, bob = (authorities.credentials(AccessRole.READER, name) for name in ("ann", "bob"))
        for who, source in (ann, "127.0.0.1"), (ann, "127.0.0.2"), (bob, "127.0.0.2"):
            await tracker.client(source, who.client(Trust.TRACKERS))
        owners = sorted(connection.owner for connection in tracker.server.connections)
        keys = [ann.principal.key, ann.principal.key, bob.principal.key]
        assert owners == sorted(keys)
        assert len({id(one.share) for one in tracker.server.connections}) == 2

    run(tmp_path, story)


def test_a_connection_without_a_certificate_takes_no_place(tmp_path: Path) -> None:
    """Broken: strangers fill the places of clients, and keep them."""

    async def story(tracker: Serving, authorities: Authorities, revoked: set[str]) -> None:
        nobody = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        nobody.check_hostname, nobody.verify_mode = False, ssl.CERT_NONE
        client = await tracker.connect(tls=nobody)
        client.send(HELLO)
        assert "ok" in await client.reply()
        assert (await client.ask(op="status"))["error"] == "forbidden"
        admission = tracker.server._acceptor.admission
        assert (admission.greeted, admission.pending) == (0, 1)  # and there it has a time limit

    run(tmp_path, story)


@pytest.mark.parametrize("days", [-31, 20])
def test_a_certificate_that_is_due_is_renewed_while_the_tracker_runs(
    tmp_path: Path, days: int
) -> None:
    """Broken: a cluster that runs for a month falls apart, or a tracker whose clock was ahead once
    is refused by the others for weeks."""

    async def whole() -> None:
        authorities = Authorities(tmp_path)
        issued = NOW + datetime.timedelta(days=days)
        own = authorities.credentials(AccessRole.TRACKER, "n1", issued)
        key, _ = own.principal.key, own.server(Trust.CLIENTS)  # a context from before the renewal
        day, month = datetime.timedelta(days=1), datetime.timedelta(days=30)
        write(own.directory / Trust.TRACKERS.key_name, authorities.trackers.key)
        keeping = asyncio.create_task(keep_valid(own, look_s=0.001))
        while abs(own.expires - NOW - month) > day:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)
        keeping.cancel()
        assert own.principal.key == key
        ann = authorities.credentials(AccessRole.READER, "ann")
        accepted, context = asyncio.Queue[asyncio.StreamWriter](), own.server(Trust.CLIENTS)
        listener = await asyncio.start_server(
            lambda _, writer: accepted.put_nowait(writer), "127.0.0.1", 0, ssl=context
        )
        place = listener.sockets[0].getsockname()
        tls = ann.client(Trust.TRACKERS)
        _, writer = await asyncio.open_connection(*place, ssl=tls, server_hostname="")
        for end in writer, await accepted.get():
            end.close()
            await end.wait_closed()
        listener.close()

    asyncio.run(asyncio.wait_for(whole(), WAIT_S))


def test_the_addresses_of_all_trackers_are_stored(tmp_path: Path) -> None:
    """Broken: once the first tracker is down, no command on its machine reaches the cluster."""

    async def whole() -> None:
        own, trackers = Authorities(tmp_path).credentials(AccessRole.TRACKER, "n1"), ["10.0.0.1:1"]
        keeping = asyncio.create_task(keep_addresses(own, lambda: [*trackers], look_s=0.001))
        for another in "10.0.0.2:1", "10.0.0.3:1":
            trackers.append(another)
            while [*map(str, own.trackers())] != trackers:  # noqa: ASYNC110 nobody tells
                await asyncio.sleep(0.001)
        keeping.cancel()

    asyncio.run(asyncio.wait_for(whole(), WAIT_S))


def test_a_certificate_that_cannot_be_renewed_is_reported(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: a tracker drops out after a month, and nothing in its log said why."""

    async def whole() -> None:
        ended = NOW - datetime.timedelta(days=25)
        own = Authorities(tmp_path).credentials(AccessRole.TRACKER, "n1", ended)
        (own.directory / Trust.TRACKERS.key_name).unlink()
        keeping = asyncio.create_task(keep_valid(own))
        while not caplog.records:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)
        keeping.cancel()

    asyncio.run(asyncio.wait_for(whole(), WAIT_S))
    assert "was not renewed" in caplog.text and "trackers-key.pem" in caplog.text


def test_certificates_are_checked_again_only_after_a_change(tmp_path):
    async def story(tracker, authorities, revoked):
        own, asked = authorities.credentials(AccessRole.READER, "a"), []
        client = await tracker.client(tls=own.client(Trust.TRACKERS))
        tracker.server._revocations = revoked.__len__
        tracker.server._is_revoked = lambda key: asked.append(key) or key in revoked
        for _ in range(3):
            await check_certificates(tracker)
        assert len(asked) == 1
        revoked.add(own.principal.key)
        await check_certificates(tracker)
        assert (await client.reply())["error"] == "forbidden"

    with patch.object(server, "RENEW_PERIOD_S", 3600):
        run(tmp_path, story)
