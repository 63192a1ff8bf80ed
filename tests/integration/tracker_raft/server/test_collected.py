"""What a tracker held for a connection is freed when that is closed.

The collector looks at old objects once in hours or days, and all others wait while it works. So no
reference cycle may hold them.
"""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from authorities import Authorities
from tracker_driver import WAIT_S, Serving, serving

from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.principal import AccessRole


@contextmanager
def without_collector() -> Iterator[None]:
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def left_over() -> set[str]:
    """The trackers' own classes whose objects only the collector can free."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        gc.collect()
        own = [type(one) for one in gc.garbage if type(one).__module__.startswith("tracker_raft")]
        return {one.__name__ for one in own}
    finally:
        gc.set_debug(0)
        gc.garbage.clear()


@pytest.mark.parametrize("secure", [False, True], ids=["clear", "tls"])
def test_closed_connections_leave_nothing_to_the_collector(tmp_path: Path, secure: bool) -> None:
    """Broken: a tracker keeps buffers and TLS state of closed connections for days."""
    own = client_tls = None
    if secure:
        authorities = Authorities(tmp_path / "given")
        own = authorities.credentials(AccessRole.TRACKER, "n1")
        client_tls = authorities.credentials(AccessRole.OPERATOR, "a").client(Trust.TRACKERS)

    async def connect_and_leave(tracker: Serving) -> None:
        client = await tracker.client(tls=client_tls)
        await client.session()
        client.send({"id": 9, "op": "watch", "index": 2**40, "wait_ms": 60_000})
        assert "ok" in await client.ask(op="list", level="linearizable")
        silent = await tracker.connect()
        _, stranger = await asyncio.open_connection("127.0.0.1", tracker.config.raft_bind.port)
        stranger.write(bytes(100))
        await client.close()
        await silent.close()
        stranger.transport.abort()
        tracker.clients.clear()
        while tracker.server.connections:  # noqa: ASYNC110 nobody tells
            await asyncio.sleep(0.001)

    async def story() -> set[str]:
        (tmp_path / "n1").mkdir()
        async with serving(tmp_path / "n1", own) as tracker:
            with without_collector():
                await connect_and_leave(tracker)
                return left_over()

    assert asyncio.run(asyncio.wait_for(story(), WAIT_S)) == set()
