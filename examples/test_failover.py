"""Break the trackers under the trainer and the server: pytest test_failover.py."""

import time

import pytest
from fastapi.testclient import TestClient
from server import app
from trainer import NAME, train

from tracker_raft import TrackerClient
from tracker_raft.testing import Chaos, ChaosCluster, hanging_disk

STEPS = 3
WAIT_S = 120


def served(web: TestClient) -> int:
    answer = web.get("/predict", params={"x": 1}).raise_for_status().json()
    assert answer["step"] == (answer["version"] - 1) % STEPS + 1
    return int(answer["version"])


def wait_for(web: TestClient, newest: int) -> None:
    until = time.monotonic() + WAIT_S
    while (version := served(web)) != newest:
        assert time.monotonic() < until, f"the server stays at v{version}"
        time.sleep(0.01)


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
            wait_for(web, newest)

    with TrackerClient() as client:
        assert client.lookup(f"{NAME}@latest").version == newest


@pytest.mark.tracker_cluster(agents=2)
def test_the_server_outlives_a_long_outage(tracker_cluster: ChaosCluster) -> None:
    """The outage is longer than every default time-out, and than the agents' leases."""
    train(STEPS)
    with TestClient(app) as web:
        with Chaos(tracker_cluster, nemeses=["kill-majority"], duration_s=65) as chaos:
            for _ in chaos.until(faults=1):
                assert served(web) == STEPS
                chaos.wait(0.1)
        with hanging_disk(tracker_cluster):
            train(STEPS)
            wait_for(web, 2 * STEPS)
