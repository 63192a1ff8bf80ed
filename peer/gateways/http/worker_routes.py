"""The routes of the agent's socket through which subscribers take part in switches.

``GET /orders/REFERENCE`` streams the orders of :mod:`peer.fleet.agent.workers` for as long as the
worker lives, and ``POST /outcome`` reports on one. The socket for the server group serves nothing
else. ``POST /retire`` is for the agent's user, and the agent's TCP port serves none of them.
"""

from __future__ import annotations

import asyncio
import json
import secrets
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from contextlib import suppress
from typing import Final

from peer.fleet.agent.worker import Worker
from peer.fleet.agent.workers import Workers
from tracker_raft.errors import P2PError
from tracker_raft.support.http.connection import HttpConnection
from tracker_raft.support.http.messages import EVENTS, Request, Response, said
from tracker_raft.support.http.port import Handler
from tracker_raft.support.http.streams import event

LOOK_S: Final = 0.5
"""The interval at which a stream asks for its order, while its worker waits for a version."""
IDLE_S: Final = 60.0
"""The same at other times. A new order wakes the stream at once."""


def with_workers(
    other: Handler | None, workers: Workers, cluster: Callable[[], Collection[str]]
) -> Handler:
    """Return a handler that serves the workers of ``cluster``, and passes on all other requests.
    Without ``other``, it is that of the server group."""

    async def answer(request: Request, connection: HttpConnection) -> Response:
        match request.method, *request.path.split("/", 2)[1:]:
            case "GET", "orders", reference:
                if set(cluster()).isdisjoint(request.query.get("cluster", [""])[0].split(",")):
                    return said(404, "this agent belongs to another cluster")
                about = {
                    key: " ".join(values[0][:60].split()) for key, values in request.query.items()
                }
                return Response(200, kind=EVENTS, parts=_orders(workers, reference, about))
            case "POST", "outcome":
                return _outcome(workers, request.body)
            case "POST", "retire" if other is not None:
                return _retire(workers, request.body)
        if other is None:
            return said(404, "this socket serves only subscribers with a load function")
        return await other(request, connection)

    return answer


def _retire(workers: Workers, body: bytes) -> Response:
    try:
        workers.retire(str(json.loads(body)))
    except (P2PError, OSError, ValueError) as error:
        return said(409, str(error))
    return said(200, "retired")


def _outcome(workers: Workers, body: bytes) -> Response:
    with suppress(ValueError):
        match json.loads(body):
            case {"worker": str(id), "number": int(number), "failure": str() | None as failure}:
                workers.report(id, number, failure)
                return said(200, "noted")
    return said(400, "expected JSON with worker, number and failure")


async def _orders(
    workers: Workers, reference: str, about: Mapping[str, str]
) -> AsyncGenerator[bytes]:
    woken, loop, sent = asyncio.Event(), asyncio.get_running_loop(), None

    def wake() -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(woken.set)

    process, parent = about.get("process", "?"), about.get("parent", "")
    id, program = secrets.token_hex(8), about.get("program", "")
    worker = Worker(id, reference, process, wake, parent, "bare" in about, program)
    worker.serves = "serves" in about
    workers.join(worker)
    try:
        while True:
            woken.clear()
            if (order := workers.order_of(worker)) is not None and order != sent:
                sent = order
                yield event(json.dumps(order.to_event()).encode())
            with suppress(TimeoutError):
                async with asyncio.timeout(LOOK_S if workers.is_waiting(order) else IDLE_S):
                    await woken.wait()
    finally:
        workers.lose(worker)
