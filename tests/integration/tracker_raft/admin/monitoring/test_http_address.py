"""Where the HTTP port of a tracker is, and what happens if that is in use."""

from __future__ import annotations

import asyncio
import socket
from copy import replace
from pathlib import Path

import pytest

from tracker_raft.admin.monitoring.monitor import address_of, listen
from tracker_raft.config import Address, HttpConfig, NodeConfig
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.node.options import http_config, node_config


def config(http: HttpConfig | None, insecure: bool = False) -> NodeConfig:
    """That of a tracker on loopback, without identity."""
    plain = node_config("n1", Path("n1"), "127.0.0.1:7000", None, (), None, "p2p", insecure)
    return replace(plain, http=http)


def test_the_default_follows_from_the_port_for_clients() -> None:
    """Broken: nobody finds the page, or two trackers of one machine want the same port."""
    assert http_config(None, False, 7000) == HttpConfig(Address("127.0.0.1", 7080), is_default=True)
    assert http_config(None, True, 65500) == HttpConfig(Address("127.0.0.1", 0), True, True)
    assert http_config("off", False, 7000) is None
    with pytest.raises(BadRequest):
        http_config("7080", False, 7000)


def test_strangers_see_nothing_unless_that_is_asked_for() -> None:
    """Broken: a tracker without identity shows the network which files there are."""
    everywhere = Address("0.0.0.0", 7080)
    with pytest.raises(BadRequest, match="HTTP address"):
        config(HttpConfig(everywhere))
    assert config(HttpConfig(everywhere, is_open=True)).http is not None
    assert config(HttpConfig(everywhere), insecure=True).http is not None


def test_an_address_in_use() -> None:
    """Broken: a second tracker does not start, or not where its operator wants it."""

    async def story() -> None:
        with socket.create_server(("127.0.0.1", 0)) as other:
            taken = Address("127.0.0.1", other.getsockname()[1])
            (found,) = await listen(HttpConfig(taken, is_default=True))
            with found:
                assert found.getsockname()[1] != taken.port
                assert address_of([found], "n1") == f"127.0.0.1:{found.getsockname()[1]}"
            with pytest.raises(LocalError, match="cannot listen on HTTP address"):
                await listen(HttpConfig(taken))
        assert await listen(None) == []
        assert address_of([], "n1") == ""

    asyncio.run(story())
