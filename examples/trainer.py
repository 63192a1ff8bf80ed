"""Train a small PyTorch model, and push a checkpoint at each step: python trainer.py STEPS."""

import sys
import tempfile
from pathlib import Path

import torch
from safetensors.torch import save_file
from torch.utils.data import DataLoader, TensorDataset

import peer

NAME = "models/line"


def train(steps: int) -> None:
    """Learn y = 2x + 1. The tag ``latest`` moves to each checkpoint once agents hold it."""
    xs = torch.randn(steps * 32, 1)
    batches = DataLoader(TensorDataset(xs, 2 * xs + 1), batch_size=32, num_workers=2)
    model = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.3)

    with peer.Peer() as host, tempfile.TemporaryDirectory() as checkpoint:
        for step, (x, y) in enumerate(batches, start=1):
            optimizer.zero_grad()
            loss = torch.nn.MSELoss()(model(x), y)
            loss.backward()
            optimizer.step()

            save_file(model.state_dict(), Path(checkpoint, "model.safetensors"))
            meta = {"step": step, "loss": loss.item()}
            pushed = host.push(checkpoint, NAME, tag="latest", meta=meta, keep=3)
            print(f"step {step}: pushed {pushed.record.versioned}", flush=True)


if __name__ == "__main__":
    train(int(sys.argv[1]) if len(sys.argv) > 1 else 20)
