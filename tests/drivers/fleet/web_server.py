"""A server that answers with the text of its model and its process id, for gunicorn and uvicorn."""

import asyncio
import os

import peer


def load(fetched):
    global model
    text = (fetched.path / "weights").read_text()
    if text == "broken":
        raise ValueError("cannot use broken")
    if text == "crash":
        os._exit(1)
    model = text


def answer():
    if model == "fatal":
        os._exit(1)
    return f"{model} {os.getpid()}".encode()


def wsgi():
    next(peer.follow("m@stable", load=load))

    def app(environment, start):
        start("200 OK", [])
        return [answer()]

    return app


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body", "body": answer()})
        return
    await receive()
    async with peer.follow("m@stable", load=lambda one: asyncio.to_thread(load, one)) as versions:
        await anext(versions)
        await send({"type": "lifespan.startup.complete"})
        await receive()
    await send({"type": "lifespan.shutdown.complete"})
