"""A request session is used by those who have its secret, and a repeat is told its first place."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from patient import patient_client
from tracker_driver import WAIT_S, Client, Serving, serving

from tracker_raft.client.transport import requester
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.server import session_owners

SECRET = b"s" * 32
HASH = sha256(SECRET).digest()


def publish(name: str, session: int, seq: int, **more: Any) -> dict[str, Any]:
    numbers = {"session": session, "seq": seq, "low": seq, **more}
    file = {"content": bytes(32), "size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 14}
    return {"op": "publish", "name": name, **file, **numbers}


def told(story: Callable[[Serving], Awaitable[None]], directory: Path) -> None:
    async def tell() -> None:
        async with serving(directory) as tracker:
            await story(tracker)

    asyncio.run(asyncio.wait_for(tell(), WAIT_S))


async def opened(client: Client) -> int:
    reply = (await client.ask(op="open_session", secret_hash=HASH))["ok"]
    assert reply["guarded"] is True
    return int(reply["session"])


def test_a_session_with_a_secret_is_used_only_by_who_shows_it(tmp_path: Path) -> None:
    """Broken: who guesses a number writes in the session of another, or closes it."""

    async def story(tracker: Serving) -> None:
        owner, thief = await tracker.client(), await tracker.client()
        session = await opened(owner)
        assert "ok" in await owner.ask(**publish("a", session, 1, secret=SECRET))
        assert "ok" in await owner.ask(**publish("b", session, 2))  # shown once on a connection
        for wrong in ({}, {"secret": b"x" * 32}, {"secret": HASH}, {"secret": b""}):
            stolen = await thief.ask(**publish("evil", session, 3, **wrong))
            assert stolen["error"] == "session_expired"
        for wrong in (b"short", b"x" * 65, "s" * 32, None, 7):
            stolen = await thief.ask(**publish("evil", session, 3, secret=wrong))
            assert stolen["error"] == "bad_request"
        closing = {"op": "close_session", "target": session, "seq": 1, "low": 1}
        assert (await thief.ask(**closing, session=session))["error"] == "session_expired"
        own = await thief.session()
        assert (await thief.ask(**closing, session=own))["error"] == "bad_request"
        assert "ok" in await owner.ask(**publish("c", session, 3))
        assert (await owner.ask(op="lookup", name="evil"))["error"] == "not_found"

    told(story, tmp_path)


def test_a_wrong_secret_forgets_nothing_and_a_right_one_works_anywhere(tmp_path: Path) -> None:
    """Broken: a client that goes on over another connection loses its session."""

    async def story(tracker: Serving) -> None:
        first, second = await tracker.client(), await tracker.client()
        session = await opened(first)
        answer = await first.ask(**publish("a", session, 1, secret=SECRET))
        assert (await second.ask(**publish("a", session, 1)))["error"] == "session_expired"
        again = await second.ask(**publish("a", session, 1, secret=SECRET))
        assert {**again, "id": 0} == {**answer, "id": 0}

    told(story, tmp_path)


def test_a_tracker_that_does_not_know_the_session_finds_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a tracker that lags lets anybody in, or turns the owner away."""

    async def story(tracker: Serving) -> None:
        client = await tracker.client()
        session = await opened(client)
        real, asked = TrackerMachine.secret_hash, []

        def late(machine: TrackerMachine, number: int) -> bytes | None:
            asked.append(number)
            return None if len(asked) % 2 else real(machine, number)

        monkeypatch.setattr(TrackerMachine, "secret_hash", late)
        assert (await client.ask(**publish("a", session, 1)))["error"] == "session_expired"
        assert "ok" in await client.ask(**publish("a", session, 1, secret=SECRET))
        assert len(asked) == 4
        unknown = await client.ask(**publish("a", 10**9, 1, secret=SECRET))
        assert unknown["error"] == "session_expired"

    told(story, tmp_path)


def test_what_a_connection_remembers_is_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a client that uses many sessions makes a tracker's memory grow without end."""
    assert session_owners.PROVEN_MAX
    monkeypatch.setattr(session_owners, "PROVEN_MAX", 3)

    async def story(tracker: Serving) -> None:
        client = await tracker.client()
        for _ in range(6):
            assert "ok" in await client.ask(**publish("a", await client.session(), 1))
        (connection,) = tracker.server.connections
        assert len(connection.proven) == 3

    told(story, tmp_path)


def test_a_repeat_is_told_the_place_of_the_first_run(tmp_path: Path) -> None:
    """Broken: a client that watches from ``at`` of a repeated reply misses what came between."""

    async def story(tracker: Serving) -> None:
        client = await tracker.client()
        session = await client.session()
        names = {"names": ["m/1", "m/2"], "contents": bytes(64), "sizes": [1, 1]}
        more = {"manifest_bytes": [1, 1], "piece_bytes": [1 << 14] * 2}
        many = {"op": "publish_many", **names, **more, "session": session, "seq": 1, "low": 1}
        one = publish("a", session, 2, low=1)
        wrong = {**publish("a", session, 3, low=1), "content": b"x" * 32}  # refused, and kept
        for write in (many, one, wrong):
            first = await client.ask(**write)
            await client.session()
            again = await client.ask(**write)
            assert {**again, "id": 0} == {**first, "id": 0}

    told(story, tmp_path)


def test_a_number_that_comes_again_with_another_operation_is_not_answered_by_the_first(
    tmp_path: Path,
) -> None:
    """Broken: a client is told that its write happened, and it was the write of another."""

    async def story(tracker: Serving) -> None:
        client = await tracker.client()
        session = await client.session()
        leave = {"op": "leave", "peer": "p", "session": session, "seq": 2, "low": 1}
        assert "ok" in await client.ask(**publish("a", session, 1))
        assert "ok" in await client.ask(**leave)
        for other in (publish("b", session, 1), {**leave, "peer": "q"}, {**leave, "seq": 1}):
            assert (await client.ask(**other))["error"] == "session_expired"
        assert (await client.ask(op="lookup", name="b"))["error"] == "not_found"

    told(story, tmp_path)


def test_the_client_of_this_release_guards_its_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: the secret is offered and never asked for, or asked for and never shown."""
    monkeypatch.setattr(requester, "CLOSE_SESSION_S", WAIT_S)

    async def story(tracker: Serving) -> None:
        def work() -> int:
            with patient_client([str(tracker.config.client_bind)]) as client:
                fields = {"size": 1, "manifest_bytes": 1, "piece_bytes": 1 << 14}
                for name in "ab":
                    client.publish(name, content=bytes(32), **fields)
                session = client._requester._session
                assert session is not None
                assert session.secret
                return session.session

        number = await asyncio.to_thread(work)
        machine = tracker.replica.machine
        assert machine.secret_hash(number) is None, "it was closed, which takes the secret too"
        assert machine.counts()["files"] == 2

    told(story, tmp_path)
