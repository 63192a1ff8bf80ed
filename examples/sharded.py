"""Ranks without a shared disk save one checkpoint: torchrun --nproc-per-node 3 sharded.py STEPS.

A later run resumes from it, with any number of ranks.
"""

import sys
import tempfile

import torch
import torch.distributed as dist
from torch.distributed.checkpoint.state_dict_loader import load
from torch.distributed.checkpoint.state_dict_saver import save
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.tensor import DTensor, Shard, distribute_tensor

import peer
from tracker_raft import NotFound

NAME = "checkpoints/sharded"


def resume(host: peer.Peer, weights: DTensor) -> int:
    """Load the last whole checkpoint, and return its step. Rank 0 picks the version for all."""
    chosen: list[tuple[str, int]] = [("", 0)]
    if dist.get_rank() == 0:
        try:
            record = host.client.lookup(f"{NAME}@latest")
            chosen = [(record.versioned, int(record.meta["step"]))]
        except NotFound:
            print("there is no checkpoint yet", flush=True)
    dist.broadcast_object_list(chosen)
    version, step = chosen[0]
    if version:
        load({"weights": weights}, checkpoint_id=f"p2p://{version}")
    return step


def checkpoint(host: peer.Peer, weights: DTensor, step: int) -> None:
    """Rank 0 begins the version, the others add their shards, and ``latest`` moves last."""
    with tempfile.TemporaryDirectory() as own:
        save({"weights": weights}, checkpoint_id=own)
        if dist.get_rank() == 0:
            host.push(own, NAME, tag="saving", meta={"step": step}, anew=True, keep=1)
        dist.barrier()
        if dist.get_rank() > 0:
            host.push(own, base=f"{NAME}@saving", tag="saving", meta={"step": step})
        dist.barrier()
    if dist.get_rank() == 0:
        host.client.tag(f"{NAME}@saving", "latest")


def train(steps: int) -> None:
    dist.init_process_group("gloo")
    mesh = init_device_mesh("cpu", (dist.get_world_size(),))
    weights = distribute_tensor(torch.arange(600.0), mesh, [Shard(0)])
    with peer.Peer() as host:
        done = resume(host, weights)
        for step in range(done, done + steps + 1):
            if step > done:
                weights.add_(1)  # your training step
                checkpoint(host, weights, step)
            mean = weights.full_tensor().mean()
            if dist.get_rank() == 0:
                print(f"step {step}: mean {mean}", flush=True)
    dist.destroy_process_group()


if __name__ == "__main__":
    train(int(sys.argv[1]))
