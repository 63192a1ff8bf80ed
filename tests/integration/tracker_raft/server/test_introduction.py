"""A tracker that runs without identity gets one: who may connect at each step."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path
from unittest.mock import patch

import pytest
from tracker_driver import WAIT_S, Serving, serving

from tracker_raft.errors import Damaged
from tracker_raft.identity import protection
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.protection import Protection, marker_of
from tracker_raft.server import own_identity, server


def nobody() -> ssl.SSLContext:
    """To connect with TLS, and without a certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def test_each_step_lets_in_whom_it_says(tmp_path: Path) -> None:
    """Broken: clients are cut off before they could join, or a cluster that requires certificates
    serves others."""
    place = tmp_path / "identity"

    async def story(tracker: Serving) -> None:
        clear = await tracker.client()
        assert (await clear.ask(op="obtain_identity"))["error"] == "conflict"  # nobody offered it
        assert (await clear.ask(op="set_identity", mode="required"))["error"] == "conflict"
        assert await clear.ask(op="status") and not place.exists()
        assert "ok" in await clear.ask(op="set_identity", mode="offered")
        with patch.object(own_identity, "_obtain", side_effect=OSError("the disk is full")):
            assert (await clear.ask(op="obtain_identity"))["error"] == "local"
        assert "ok" in await clear.ask(op="obtain_identity")
        own = Credentials(place)
        secure = await tracker.client(tls=own.client(Trust.TRACKERS))
        stranger = await tracker.client(tls=nobody())
        other = await tracker.client()
        for client in clear, secure, other:
            assert "ok" in await client.ask(op="list")
        assert (await stranger.ask(op="list"))["error"] == "forbidden"
        said = (await secure.ask(op="status"))["ok"]
        assert (said["identity"], said["clear_clients"]) == ("offered", ("127.0.0.1",))
        assert Protection(own).accepts_clear  # also after a restart
        while not tracker.replica.machine.has_certificate("n1"):  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.01)
        assert "ok" in await secure.ask(op="set_identity", mode="required")
        assert (await clear.reply())["error"] == "forbidden" and await clear.hung_up()
        assert "ok" in await secure.ask(op="list")
        late = await tracker.connect()
        late.send({"id": 0, "op": "hello", "protocol": 1})
        assert (await late.reply())["error"] == "forbidden"
        assert (await secure.ask(op="set_identity", mode="offered"))["error"] == "conflict"
        assert not Protection(own).accepts_clear

    async def whole() -> None:
        async with serving(tmp_path) as tracker:
            await story(tracker)

    with patch.object(own_identity, "LOOK_S", 0.01), patch.object(server, "RENEW_PERIOD_S", 0.01):
        asyncio.run(asyncio.wait_for(whole(), WAIT_S))


def test_credentials_are_never_there_without_the_word_that_they_are_offered(
    tmp_path: Path,
) -> None:
    """Broken: a tracker that crashes while it gets its certificate comes back demanding one of the
    others, which have none, and never finds them again."""
    place = tmp_path / "identity"
    with patch("tracker_raft.identity.credentials.install", side_effect=Damaged("the disk")):
        links = type("Links", (), {"config": type("Config", (), {"node": "n1"})})()
        with pytest.raises(Damaged):
            own_identity._obtain(place, links, None)
    assert not place.exists() and marker_of(place).exists()
    protection.offer(place)  # it may be repeated
