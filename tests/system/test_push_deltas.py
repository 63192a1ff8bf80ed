"""A push over an overwritten file moves only the change to real agents."""

from __future__ import annotations

import json
import random

import pytest
from test_push import run

from tracker_raft.testing import ChaosCluster


@pytest.fixture(scope="module")
def cluster():
    with ChaosCluster.up(1, agents=1, secure=False) as cluster:
        yield cluster


@pytest.mark.full
@pytest.mark.usefixtures("own_machine")
def test_a_push_says_how_little_it_sent(cluster, tmp_path):
    data, path = random.Random(0).randbytes(600_000), tmp_path / "model.bin"

    def push(header, *options):
        path.write_bytes(header + data)
        return run(cluster, "push", path, "--name", "m", *options).stdout

    assert "had to be sent" not in push(b"")
    assert 0 < json.loads(push(b"step1", "--json").splitlines()[-1])["sent"] < 30_000
    assert " kB of it had to be sent" in push(b"step2000")
