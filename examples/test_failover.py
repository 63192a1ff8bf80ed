"""Kill leaders while the trainer pushes and the server answers: pytest test_failover.py."""

import time

import pytest
from fastapi.testclient import TestClient
from server import app
from trainer import NAME, train

from tracker_raft import TrackerClient
from tracker_raft.testing import Chaos, ChaosCluster

STEPS = 3
WAIT_S = 120


@pytest.mark.tracker_cluster(agents=2)
def test_no_checkpoint_and_no_request_is_lost(
    tracker_cluster: ChaosCluster, chaos_seed: int
) -> None:
    train(STEPS)
    newest = STEPS
    with (
        TestClient(app) as web,
        Chaos(tracker_cluster, seed=chaos_seed, nemeses=["kill-leader"]) as chaos,
    ):
        for _ in chaos.until(faults=2):
            train(STEPS)
            newest += STEPS
            until = time.monotonic() + WAIT_S
            while True:
                answer = web.get("/predict", params={"x": 1}).raise_for_status().json()
                assert answer["step"] == (answer["version"] - 1) % STEPS + 1
                if answer["version"] == newest:
                    break
                assert time.monotonic() < until, f"the server stays at v{answer['version']}"
                time.sleep(0.01)

    with TrackerClient() as client:
        assert client.lookup(f"{NAME}@latest").version == newest
