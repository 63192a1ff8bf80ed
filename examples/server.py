"""Serve the newest checkpoint of the trainer: uvicorn server:app."""

import asyncio
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import torch
from fastapi import FastAPI
from safetensors.torch import load_file

import peer


def load(fetched: peer.Fetched) -> None:
    """Swap the model and its version in one assignment, so that no request sees a mixture."""
    model = torch.nn.Linear(1, 1)
    model.load_state_dict(load_file(fetched.path / "model.safetensors"))
    app.state.serving = model, fetched


async def keep_up(checkpoints: peer.Following) -> None:
    async for fetched in checkpoints:
        load(fetched)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    with tempfile.TemporaryDirectory() as directory:
        async with (
            peer.AsyncPeer() as host,
            host.follow("models/line@latest", directory) as checkpoints,
            asyncio.TaskGroup() as tasks,
        ):
            load(await anext(checkpoints))  # take no request before the first model is there
            swapping = tasks.create_task(keep_up(checkpoints))
            yield
            swapping.cancel()


app = FastAPI(lifespan=lifespan)


@app.get("/predict")
async def predict(x: float) -> dict[str, float | int]:
    model, fetched = app.state.serving
    y = model(torch.tensor([x])).item()
    return {"y": y, "version": fetched.version, "step": int(fetched.meta["step"])}
