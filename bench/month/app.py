"""The user's application, which answers with its version. It never closes its follower.

It records each load, because a version that fails there gives no answer. As a script, it idles.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import peer
from bench.month.plan import Quality

FATAL_AFTER_S: Final = 3.0
model = (0, Quality.GOOD, 0.0)


def load(fetched: peer.Fetched) -> None:
    global model
    quality = Quality((fetched.path / "quality").read_text())
    with Path(os.environ["MONTH_LOADS"]).open("a") as loads:
        loads.write(f"{fetched.version} {os.environ['MONTH_HOST']} {os.getpid()} {time.time()}\n")
    if quality is Quality.RAISES:
        raise ValueError("bad weights")
    if quality is Quality.KILLS:
        os.kill(os.getpid(), signal.SIGKILL)
    model = fetched.version, quality, time.monotonic()


def answer() -> bytes:
    version, quality, loaded_s = model
    if quality is Quality.KILLS_LATER and time.monotonic() >= loaded_s + FATAL_AFTER_S:
        os.kill(os.getpid(), signal.SIGKILL)
    return str(version).encode()


def wsgi(_request: object, respond: Callable[..., object]) -> list[bytes]:
    respond("200 OK", [])
    return [answer()]


async def asgi(_scope: object, _receive: object, send: Callable[..., Awaitable[None]]) -> None:
    body = answer()
    headers = [(b"content-length", str(len(body)).encode())]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    await send({"type": "http.response.body", "body": body})


versions = peer.follow(os.environ["MONTH_REFERENCE"], load=load)
next(versions)

if __name__ == "__main__":
    Path(f"loaded-{os.getpid()}").touch()
    signal.pause()
