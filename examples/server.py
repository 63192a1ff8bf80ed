"""Serve the newest checkpoint of the trainer that loads: uvicorn server:app --workers 2."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import torch
from fastapi import FastAPI, HTTPException
from safetensors.torch import load_file

import peer


def load(fetched: peer.Fetched) -> None:
    """Swap the model in one last assignment, so that an error leaves the old one serving."""
    model = torch.nn.Linear(1, 1)
    model.load_state_dict(load_file(fetched.path / "model.safetensors"))
    app.state.serving = model, fetched


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with peer.follow("models/line@latest", load=load) as checkpoints:
        with suppress(TimeoutError):  # uvicorn ignores SIGTERM until it has started
            await asyncio.wait_for(anext(checkpoints), 15)
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/predict")
async def predict(x: float) -> dict[str, float | int]:
    if not hasattr(app.state, "serving"):
        raise HTTPException(503, "no checkpoint has loaded yet")
    model, fetched = app.state.serving
    y = model(torch.tensor([x])).item()
    return {"y": y, "version": fetched.version, "step": int(fetched.meta["step"])}
