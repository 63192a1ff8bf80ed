"""Runs tests under asyncio, and cancels their tasks at known moments."""

from __future__ import annotations

import asyncio
import functools
import random
import threading

import pytest
from patient import PATIENT
from peer_world import PIECE, QUICK
from waiting import LIMIT_S, POLL_S

from peer.async_peer import AsyncPeer
from tracker_raft import AsyncTrackerClient

DATA = random.Random(1).randbytes(512 * PIECE)


def in_loop(test):
    """Make a plain test of a coroutine function. No thread of an awaited call may outlast it."""

    @functools.wraps(test)
    def run(*arguments, **named):
        asyncio.run(asyncio.wait_for(test(*arguments, **named), 2 * LIMIT_S))
        assert "awaited" not in [thread.name for thread in threading.enumerate()]

    return run


def async_client(cluster):
    return AsyncTrackerClient(cluster.endpoints, config=PATIENT)


def async_peer(client, **options):
    return AsyncPeer(client=client.blocking, limits=QUICK, **options)


async def until(condition):
    """Wait without blocking the loop."""
    async with asyncio.timeout(LIMIT_S):
        while not condition():  # noqa: ASYNC110 threads make it true
            await asyncio.sleep(POLL_S)


async def cancelled_when(condition, call):
    """Run ``call`` as a task until ``condition`` holds, cancel it, and wait for its end."""
    task = asyncio.ensure_future(call)
    await until(lambda: task.done() or condition())
    assert task.cancel(), f"it ended by itself with {task.result()!r}"
    done, _ = await asyncio.wait([task], timeout=LIMIT_S / 2)
    assert done, "the work goes on"
    with pytest.raises(asyncio.CancelledError):
        await task


def calls_of(monkeypatch, owner, name):
    """Return a list that grows whenever a call of that function begins."""
    calls, real = [], getattr(owner, name)

    def noted(*arguments, **named):
        calls.append(arguments)
        return real(*arguments, **named)

    monkeypatch.setattr(owner, name, noted)
    return calls
